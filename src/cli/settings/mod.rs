//! `jetsink settings`: explains the settings in the terminal. `entries` takes them from the schema of
//! the configuration, and `text` formats them.

mod entries;
mod text;

use clap::Args;
use jetsink_base::terminal::{self, USUAL_COLUMNS};
use jetsink_base::text::{nearest, on_one_line};
use jetsink_config::{self as config, Place, Problem};
use jetsink_message::expression::function_examples;

use self::entries::SchemaEntry;
use super::{Done, fail, output};

/// Longer lines are hard to read.
const MAX_WIDTH: usize = 100;

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// A section such as delivery or http, a setting such as delivery.batch_size, or a word to search for
    /// among settings and functions;
    /// without a name, the sections are listed
    name: Option<String>,
}

pub(super) fn explain(arguments: &Arguments) -> Done {
    let schema = config::schema();
    let root = SchemaEntry::root(&schema);
    let width = terminal::columns().unwrap_or(USUAL_COLUMNS).min(MAX_WIDTH);
    let Some(name) = &arguments.name else {
        return Ok(output::to_stdout(&text::sections(&root, width)));
    };
    let name = normalized(name);
    let all = root.descendants();
    if ["function", "functions"].contains(&name.as_str()) {
        return Ok(output::to_stdout(&text::functions(&function_examples(""))));
    }
    let found = find(&all, &name);
    let functions = function_examples(&name);
    let mut text = match found.as_slice() {
        [] if !functions.is_empty() => String::new(),
        [] => {
            let similar = nearest(&name, all.iter().map(SchemaEntry::name), 2);
            let remedy = similar.map_or_else(
                || "to list the sections, run: jetsink settings".to_owned(),
                |similar| format!("did you mean {similar}?"),
            );
            return Err(fail(
                1,
                &format!("no setting matches {}; {remedy}", on_one_line(&name)),
            ));
        }
        [entry] => text::explanation(entry, &all, width),
        entries => text::matches(entries, width),
    };
    if !functions.is_empty() {
        let gap = if text.is_empty() { "" } else { "\n" };
        text += &format!("{gap}{}", text::functions(&functions));
    }
    Ok(output::to_stdout(&text))
}

/// Returns the line that points to this command, if `--set` has caused one of these problems.
pub(super) fn pointer_for(problems: &[Problem]) -> Option<String> {
    let problem = problems
        .iter()
        .find(|problem| problem.place == Place::Flag("--set"))?;
    let mut key = problem.key.as_deref().unwrap_or_default();
    while !key.is_empty() && !config::is_key(key) {
        key = key.rsplit_once('.').map_or("", |(section, _)| section);
    }
    // The user chooses the names of a map's entries, so these have no text of their own.
    let parts = key
        .split('.')
        .take(if key.starts_with("sink.") { 3 } else { 2 });
    let command = format!("jetsink settings {}", Vec::from_iter(parts).join("."));
    Some(format!(
        "For the names and values, run: {}",
        command.trim_end()
    ))
}

/// Accepts a name as errors and `--set` write it, such as `transform.rules[0].mask=…`.
fn normalized(name: &str) -> String {
    let (key, _) = name.split_once('=').unwrap_or((name, ""));
    let parts = key.trim().split('.');
    let parts: Vec<_> = parts.filter_map(|part| part.split('[').next()).collect();
    parts.join(".").to_lowercase().replace('-', "_")
}

/// Returns the entry of this name. Otherwise returns the section for which other programs have this word,
/// or the entries that have the word in their name, or else in their description.
fn find<'a>(all: &'a [SchemaEntry<'a>], name: &str) -> Vec<&'a SchemaEntry<'a>> {
    let has_path = |entry: &SchemaEntry<'_>, path: &str| {
        entry.path.strip_prefix("sink.").unwrap_or(&entry.path) == path
    };
    let is_synonym = |entry: &SchemaEntry<'_>| {
        config::synonyms_of(name).any(|word| entry.is_section() && has_path(entry, word))
    };
    let tests: [&dyn Fn(&SchemaEntry<'_>) -> bool; 5] = [
        &|entry| entry.path == name,
        &|entry| has_path(entry, name),
        &is_synonym,
        &|entry| entry.name().contains(name) || entry.path.ends_with(&format!(".{name}")),
        &|entry| entry.mentions(name),
    ];
    let mut results = tests
        .into_iter()
        .map(|test| Vec::from_iter(all.iter().filter(|entry| test(entry))));
    results.find(|found| !found.is_empty()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths(name: &str) -> Vec<String> {
        let schema = config::schema();
        let all = SchemaEntry::root(&schema).descendants();
        let found = find(&all, &normalized(name));
        found.iter().map(|entry| entry.path.clone()).collect()
    }

    #[test]
    fn a_name_wins_over_a_search() {
        for (name, path) in [
            ("nats", "nats"),
            ("file", "sink.file"),
            ("File.Partition=day", "sink.file.partition"),
            ("transform.rules[0].mask", "transform.rules.mask"),
            ("dlq", "dead_letter"),
            ("rules.protobuf", "transform.rules.protobuf"),
            ("crash-limit", "delivery.crash_limit"),
        ] {
            assert_eq!(paths(name), [path], "{name}");
        }
        assert!(paths("messagepack").contains(&"transform.rules.decode".to_owned()));
        assert_eq!(paths("no such word"), [""; 0]);
    }

    #[test]
    fn each_entry_has_an_explanation_that_fits_the_terminal() {
        let schema = config::schema();
        let all = SchemaEntry::root(&schema).descendants();
        for entry in &all {
            assert!(!entry.summary().is_empty(), "{}", entry.path);
            for line in text::explanation(entry, &all, USUAL_COLUMNS).lines() {
                let is_one_word = !line.trim().contains(' ');
                let is_code = line.contains(['=', '{']);
                assert!(
                    line.chars().count() <= USUAL_COLUMNS || is_one_word || is_code,
                    "{line}"
                );
            }
        }
    }
}
