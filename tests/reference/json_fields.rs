//! The generated part of docs/reference/json-output.md: the fields that tests/stored has
//! recorded from the releases, and that it demands of today's program.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// The page describes the output of the other commands in prose.
const COMMANDS: [&str; 4] = ["check", "explain", "test", "consumer plan"];

pub(crate) fn render() -> String {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored/releases");
    // The releases before 0.10.0 have no such file.
    let facts: String = fs::read_dir(releases)
        .unwrap()
        .map(|release| release.unwrap().path().join("outputs.txt"))
        .filter(|outputs| outputs.exists())
        .map(|outputs| fs::read_to_string(outputs).unwrap())
        .collect();
    COMMANDS.map(|command| section(command, &facts)).concat()
}

fn section(command: &str, facts: &str) -> String {
    let objects = fields_by_object(command, facts);
    assert!(!objects.is_empty(), "no release has fields of {command}");
    let mut text = format!("\n### `{command}`\n\n");
    for (object, fields) in objects {
        let label = match object.strip_prefix('.') {
            Some(path) => format!("In `{path}`"),
            None => "At the top".to_owned(),
        };
        let fields: Vec<_> = fields.iter().map(|field| format!("`{field}`")).collect();
        text += &format!("- {label}: {}.\n", fields.join(", "));
    }
    text
}

/// Reads facts such as `check -c jetsink.toml --format json | .findings[].code: string`.
fn fields_by_object<'facts>(
    command: &str,
    facts: &'facts str,
) -> BTreeMap<&'facts str, BTreeSet<&'facts str>> {
    let prefix = format!("{command} -");
    let mut objects: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for line in facts.lines().filter(|line| line.starts_with(&prefix)) {
        let (_, fact) = line.split_once(" | ").unwrap();
        let path = fact.split_once(": ").map_or(fact, |(path, _)| path);
        if let Some((object, field)) = path.rsplit_once('.') {
            let field = field.trim_end_matches("[]");
            objects.entry(object).or_default().insert(field);
        }
    }
    objects
}
