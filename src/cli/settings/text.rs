//! The output of `jetsink settings`.

use jetsink_base::terminal::wrap;
use jetsink_sinks::setting_flags::RECIPES;

use super::entries::SchemaEntry;

const INDENT: &str = "    ";
const MORE: &str = "To see the whole text of a setting, add its full name to: jetsink settings\n";

pub(super) fn sections(root: &SchemaEntry<'_>, width: usize) -> String {
    let mut text = String::new();
    for section in root.children() {
        text += &listed(&section.path, &section, width);
        let sinks = section
            .children()
            .into_iter()
            .filter(|child| section.path == "sink" && child.is_section());
        let names: Vec<_> = sinks.map(|sink| sink.name().to_owned()).collect();
        if !names.is_empty() {
            text += &indented(&format!("The sinks: {}.", names.join(", ")), width);
        }
    }
    text + "\nFor the settings of a section or a sink, or to search for a word, run for example:\n  jetsink settings http\n\
            For the functions of expressions, run:\n  jetsink settings functions\n"
}

/// The whole text of a setting or a section, and a short one for each of its children.
pub(super) fn explanation(
    entry: &SchemaEntry<'_>,
    all: &[SchemaEntry<'_>],
    width: usize,
) -> String {
    let kind = entry.kind().filter(|_| !entry.is_section());
    let kind = kind.map(|kind| format!("  ({kind})")).unwrap_or_default();
    let mut text = format!("{}{kind}\n", with_default(&entry.path, entry));
    text += &indented(&entry.description(), width);
    for (value, meaning) in entry.choices() {
        let repeats_value = meaning.trim_end_matches('.') == value.trim_matches('"');
        let line = if repeats_value {
            value
        } else {
            format!("{value} {meaning}")
        };
        text += &indented(&line, width);
    }
    let children = entry.children();
    if !children.is_empty() {
        text.push('\n');
    }
    for child in &children {
        text += &listed(child.name(), child, width);
    }
    let of_sink = format!("sink.{}", entry.path);
    if all.iter().any(|other| other.path == of_sink) {
        text += &format!("\nThe sink of this name has the section {of_sink}.\n");
    }
    text += &recipes(&entry.path);
    let hints = how_to_set(entry, &children) + if children.is_empty() { "" } else { MORE };
    if hints.is_empty() {
        text
    } else {
        format!("{text}\n{hints}")
    }
}

/// The flags are not wrapped, so that they can be copied.
fn recipes(path: &str) -> String {
    let mut text = String::new();
    for (_, purpose, flags) in RECIPES.iter().filter(|(paths, ..)| paths.contains(&path)) {
        text += &format!("\n{purpose}:\n  {}\n", flags.join(" \\\n  "));
    }
    text
}

/// Examples of functions.
pub(super) fn functions(examples: &[&str]) -> String {
    let lines = examples
        .iter()
        .map(|example| format!("{INDENT}{example}\n"));
    format!(
        "Functions for expressions (docs/reference/expressions.md#functions):\n{}",
        String::from_iter(lines)
    )
}

/// The results of a search.
pub(super) fn matches(entries: &[&SchemaEntry<'_>], width: usize) -> String {
    let lines = entries
        .iter()
        .map(|entry| listed(&entry.path, entry, width));
    format!("{}\n{MORE}", String::from_iter(lines))
}

fn how_to_set(entry: &SchemaEntry<'_>, children: &[SchemaEntry<'_>]) -> String {
    let path = &entry.path;
    let rule = |section: &str, key: &str| {
        format!("For a rule without a file, add --set '{section}.rules=[{{ {key} = VALUE }}]'.\n")
    };
    if let Some((section, within_rule)) = path.split_once(".rules") {
        return match within_rule.strip_prefix('.') {
            None => rule(section, "NAME"),
            Some(key) if children.is_empty() && !key.contains('.') => rule(section, key),
            Some(_) => String::new(),
        };
    }
    let mut text = String::new();
    if entry.is_section() {
        text += &format!("Without a file, add --set {path}.NAME=VALUE.\n");
    }
    if children.iter().any(|child| child.name() == "rules") {
        text += &rule(path, "NAME");
    }
    text
}

fn listed(name: &str, entry: &SchemaEntry<'_>, width: usize) -> String {
    format!(
        "{}\n{}",
        with_default(name, entry),
        indented(&entry.summary(), width)
    )
}

fn with_default(name: &str, entry: &SchemaEntry<'_>) -> String {
    entry
        .default()
        .map_or_else(|| name.to_owned(), |value| format!("{name} = {value}"))
}

fn indented(text: &str, width: usize) -> String {
    let lines = wrap(text.split_whitespace(), width.saturating_sub(INDENT.len()));
    lines
        .iter()
        .map(|line| format!("{INDENT}{line}\n"))
        .collect()
}
