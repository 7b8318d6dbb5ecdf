//! Renders docs/reference/commands.md from the help of each command.

use std::collections::{BTreeMap, HashMap};

use regex::Regex;

use crate::support::Jetsink;

const INTRODUCTION: &str = "# Commands

<!-- This page is generated from the help of the commands: see tests/reference/main.rs. -->

This is the output of `--help` for each command, without its examples. A flag that several commands share is described
only once. Every command also takes `-h` for a summary, `--help`, and `-V` or `--version`. Wherever `--format`
takes `json`, `--json` means the same.
";

/// The flags that the introduction describes.
const UNIVERSAL_FLAGS: [&str; 3] = ["--help", "--version", "--json"];

/// The width to which the help is wrapped.
const WIDTH: usize = 100;

#[derive(Default)]
struct Page {
    text: String,
    /// For the help of each flag and of each group of flags, the first command that has it.
    shown: HashMap<String, String>,
}

pub(crate) fn render() -> String {
    let mut page = Page::default();
    page.add_with_subcommands("");
    format!("{INTRODUCTION}{}", page.text)
}

impl Page {
    /// `arguments` is empty, or has a space before each word.
    fn add_with_subcommands(&mut self, arguments: &str) {
        let output = Jetsink::line(arguments).arg("--help").run_blocking();
        let help = output.assert_success().text();
        // Without the blank lines between flags, each group of flags is one paragraph.
        let help = Regex::new(r"\n *\n ").unwrap().replace_all(&help, "\n ");
        let usage = help.lines().find(|line| line.starts_with("Usage:"));
        let has_subcommands = usage.unwrap().ends_with("<COMMAND>");
        // A command such as `dlq` would only list the sections that follow it.
        if arguments.is_empty() || !has_subcommands {
            self.add_section(arguments, &help);
        }
        if !has_subcommands {
            return;
        }
        let subcommands = Regex::new(r"(?m)^  ([a-z][a-z-]*)  ").unwrap();
        for found in subcommands.captures_iter(&help) {
            if &found[1] != "help" {
                self.add_with_subcommands(&format!("{arguments} {}", &found[1]));
            }
        }
    }

    fn add_section(&mut self, arguments: &str, help: &str) {
        let paragraphs: Vec<_> = help
            .trim_end()
            .split("\n\n")
            .take_while(|paragraph| !paragraph.starts_with("Examples:"))
            .filter_map(|paragraph| self.without_repeats(paragraph, arguments.trim_start()))
            .collect();
        self.text += &format!(
            "\n## jetsink{arguments}\n\n```text\n{}\n```\n",
            paragraphs.join("\n\n")
        );
    }

    /// Replaces the flags that an earlier command has with a reference to that command. Returns
    /// `None` for a group that has only universal flags.
    fn without_repeats(&mut self, paragraph: &str, command: &str) -> Option<String> {
        let flag = Regex::new(r"\n  (?:-\w, | {4})(--[a-z0-9-]+).*(?:\n {10}.*)*").unwrap();
        if !flag.is_match(paragraph) {
            return Some(paragraph.to_owned());
        }
        let heading = flag.replace_all(paragraph, "");
        let group: String = flag
            .find_iter(paragraph)
            .map(|found| found.as_str())
            .collect();
        if let Some(first) = self.shown.get(&group) {
            return Some(format!("{heading} as in `{first}`"));
        }
        let mut text = String::new();
        let mut repeated: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for found in flag.captures_iter(paragraph) {
            let (help, [name]) = found.extract();
            if let Some(first) = self.shown.get(help) {
                repeated.entry(first.clone()).or_default().push(name);
            } else if !UNIVERSAL_FLAGS.contains(&name) {
                self.shown.insert(help.to_owned(), command.to_owned());
                text += help;
            }
        }
        for (first, names) in repeated {
            text += &reference_to(&first, &names);
        }
        if text.is_empty() {
            return None;
        }
        self.shown.insert(group, command.to_owned());
        Some(format!("{heading}{text}"))
    }
}

/// An entry in the layout of the help, which lists flags and names the command that describes them.
fn reference_to(command: &str, flags: &[&str]) -> String {
    const INDENT: &str = "     ";
    let mut text = String::new();
    let mut line = INDENT.to_owned();
    for word in flags.join(", ").split(' ') {
        if line.len() + 1 + word.len() > WIDTH {
            text += &format!("\n{line}");
            line.truncate(INDENT.len());
        }
        line += &format!(" {word}");
    }
    format!("{text}\n{line}\n          As in `{command}`")
}
