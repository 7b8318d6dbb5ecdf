//! Renders docs/reference/commands.md from the help.

use regex::Regex;

use crate::help::{self, CommandHelp, Flag, FlagGroup};
use crate::links::with_links;

const INTRODUCTION: &str = "# Commands

<!-- This page is generated from the help of the commands: see tests/reference/main.rs. -->

If several commands share a flag, the first of them explains it, and the others link there. Wherever `--format` takes `json`,
`--json` means the same. `jetsink COMMAND --help` also shows examples, and `jetsink --version` prints the version.

| command | what it does |
|---|---|
";

/// The introduction covers these flags.
const UNIVERSAL_FLAGS: [&str; 3] = ["--help", "--version", "--json"];

/// The names of a smaller group are easier to read again than to look up.
const MIN_FLAGS_FOR_A_LINK: usize = 10;

pub(crate) fn render() -> String {
    let commands = help::read("");
    let mut page = INTRODUCTION.to_owned();
    for command in &commands {
        let summary = command.description.split("\n\n").next().unwrap();
        page += &format!("| {} | {} |\n", link(command), sentence(summary));
    }
    for (position, command) in commands.iter().enumerate() {
        page += &format!("\n## jetsink {}\n", command.name);
        for paragraph in command.description.split("\n\n") {
            page += &format!("\n{}\n", sentence(paragraph));
        }
        for group in &command.groups {
            page += &render_group(group, &commands[..position]);
        }
    }
    page
}

/// A table of the new flags, and links for the flags that earlier commands have explained.
fn render_group(group: &FlagGroup, earlier: &[CommandHelp]) -> String {
    let heading = markdown(&group.heading);
    let has_same_flags = |other: &FlagGroup| other.flags == group.flags;
    if group.flags.len() >= MIN_FLAGS_FOR_A_LINK
        && let Some(first) = earlier
            .iter()
            .find(|other| other.groups.iter().any(has_same_flags))
    {
        return format!("\n{heading}: as in {}.\n", link(first));
    }
    let mut flags: Vec<_> = group.flags.iter().collect();
    flags.retain(|flag| !UNIVERSAL_FLAGS.contains(&flag.name()));
    let mut references = Vec::new();
    for other in earlier {
        let is_shared =
            |flag: &mut &Flag| other.groups.iter().any(|group| group.flags.contains(flag));
        let names: Vec<_> = flags.extract_if(.., is_shared).map(Flag::name).collect();
        if !names.is_empty() {
            references.push((format!("`{}`", names.join("`, `")), link(other)));
        }
    }
    let mut rows = String::new();
    for flag in flags {
        rows += &row(&format!("`{}`", flag.usage), &explanation(flag));
    }
    for (names, command) in references {
        rows += &row(&names, &format!("As in {command}."));
    }
    if rows.is_empty() {
        return rows;
    }
    format!("\n| {heading} | meaning |\n|---|---|\n{rows}")
}

fn row(flags: &str, meaning: &str) -> String {
    let [flags, meaning] = [flags, meaning].map(|cell| cell.replace('|', r"\|"));
    format!("| {flags} | {meaning} |\n")
}

fn link(command: &CommandHelp) -> String {
    let name = &command.name;
    format!("[`{name}`](#jetsink-{})", name.replace(' ', "-"))
}

/// The explanation of a flag in one line, with its values, default and aliases.
fn explanation(flag: &Flag) -> String {
    let text = flag.explanation.trim();
    assert!(!text.is_empty(), "{} has no explanation", flag.usage);
    let sentences: Vec<_> = text.split("\n\n").map(paragraph).collect();
    sentences.join(" ")
}

fn paragraph(text: &str) -> String {
    if let Some(values) = text.strip_prefix("Possible values:\n- ") {
        let describe = |value: &str| match value.split_once(':') {
            Some((name, meaning)) => format!("`{name}`: {}", sentence(meaning)),
            None => format!("`{value}`."),
        };
        return values
            .split("\n- ")
            .map(describe)
            .collect::<Vec<_>>()
            .join(" ");
    }
    if !text.starts_with('[') {
        return sentence(text);
    }
    // Notes such as `[default: 3]`.
    let note = Regex::new(r"\[(\w)([\w ]+): ([^\]]+)\]").unwrap();
    let as_sentence = |found: &regex::Captures<'_>| {
        let (_, [initial, rest, values]) = found.extract();
        format!(
            "{}{rest}: `{}`.",
            initial.to_uppercase(),
            values.replace(", ", "`, `")
        )
    };
    note.replace_all(&text.replace('\n', " "), as_sentence)
        .into_owned()
}

fn sentence(text: &str) -> String {
    let line = text.trim().replace('\n', " ");
    let full_stop = if line.ends_with('.') { "" } else { "." };
    with_links(&format!("{}{full_stop}", markdown(&line)))
}

/// Sets flags, and words that Markdown would change, as code.
fn markdown(text: &str) -> String {
    let code =
        Regex::new(r"`([^`]+)`|(\B'[^']+'\B|--[a-z][a-z-]*|\w+://…|\b_\w+|[^\s(]*[*<][^\s,;)]*)");
    code.unwrap().replace_all(text, "`$1$2`").into_owned()
}
