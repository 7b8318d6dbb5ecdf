//! The files in `config/` and docs/reference/configuration.md say what the code does.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::super::keys::{self, Kind};
use super::super::written::Findings;
use super::super::{document, inspect};
use super::{Environment, load};

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The values at a path; `rules[].subject` has one for each rule that sets it.
fn find<'tree>(tree: &'tree Value, path: &str) -> Vec<&'tree Value> {
    path.split('.').fold(vec![tree], |trees, name| {
        let found = trees
            .into_iter()
            .filter_map(|tree| tree.get(name.trim_end_matches("[]")));
        match name.strip_suffix("[]") {
            None => found.collect(),
            Some(_) => found.filter_map(Value::as_array).flatten().collect(),
        }
    })
}

#[test]
fn every_file_in_config_loads_and_every_sink_has_a_profile() {
    let mut names = BTreeSet::new();
    for entry in std::fs::read_dir(repository().join("config")).unwrap() {
        let path = entry.unwrap().path();
        // Such a file contains test messages for the configuration of the same name.
        if path
            .file_stem()
            .unwrap()
            .to_str()
            .unwrap()
            .ends_with("-cases")
        {
            continue;
        }
        let loaded = load(&path, &Environment::with([("JETSINK_INSTANCE", "host-1")]));
        assert!(loaded.is_ok(), "{}", loaded.unwrap_err());
        names.insert(path.file_stem().unwrap().to_str().unwrap().to_owned());
    }
    let table = keys::table();
    let Kind::Table(sink) = &table["sink"].kind else {
        panic!("no table of sinks")
    };
    let Kind::Choice(sinks) = &sink["type"].kind else {
        panic!("no choice of sinks")
    };
    for name in sinks.iter().map(String::as_str).chain(["jetsink"]) {
        assert!(names.contains(name), "config/{name}.toml is missing");
    }
}

#[test]
fn the_configurations_for_kubernetes_are_valid() {
    for kind in ["statefulset", "deployment"] {
        let path = repository()
            .join("deploy/kubernetes")
            .join(kind)
            .join("jetsink.toml");
        let loaded = load(&path, &Environment::default());
        assert!(loaded.is_ok(), "{}", loaded.unwrap_err());
    }
}

/// The complete file with every key that it shows set.
fn complete() -> String {
    let text = std::fs::read_to_string(repository().join("config/jetsink.toml")).unwrap();
    let uncommented = text.lines().map(|line| match line.strip_prefix('#') {
        Some(rest)
            if rest.starts_with(|first: char| first.is_ascii_lowercase() || first == '[') =>
        {
            rest
        }
        _ => line,
    });
    uncommented.collect::<Vec<_>>().join("\n")
}

#[test]
fn the_complete_file_shows_every_key_with_its_default() {
    let path = PathBuf::from("complete.toml");
    let mut findings = Findings::default();
    let mut written = document::parse(&complete(), &path, &mut findings);
    let table = keys::table();
    inspect::inspect(&mut written, table, &path, &mut findings);
    // The file shows all three keys of each secret. In a real file this is a mistake.
    findings
        .problems
        .retain(|problem| !problem.what.starts_with("more than one place"));
    assert_eq!(findings.problems, []);
    let tree = Value::Object(written.tree);
    let all = keys::all(table);
    let missing: Vec<_> = all
        .iter()
        .map(|(path, _)| path)
        .filter(|path| find(&tree, path).is_empty())
        .collect();
    assert!(
        missing.is_empty(),
        "config/jetsink.toml does not show {missing:?}"
    );
    for (path, key) in all {
        let shown = find(&tree, &path);
        // The rules in the file are examples, not defaults.
        let is_of_rules = path.contains("[]") || keys::table_in_list(&key.kind).is_some();
        if let Some(default) = key.default.as_ref().filter(|_| !is_of_rules) {
            assert_eq!(
                shown,
                [default],
                "config/jetsink.toml shows another default of {path}"
            );
        }
    }
}

/// `[template](field-paths.md)` becomes `template`.
fn without_links(text: &str) -> String {
    let mut parts = text.split("](");
    let first = parts.next().unwrap_or_default().to_owned();
    let plain = parts.fold(first, |plain, part| {
        plain + part.split_once(')').unwrap_or(("", part)).1
    });
    plain.replace('[', "")
}

#[test]
fn the_page_lists_every_key_with_its_default_and_no_other() {
    let page =
        std::fs::read_to_string(repository().join("docs/reference/configuration.md")).unwrap();
    let rows: Vec<Vec<&str>> = page
        .lines()
        .filter(|line| line.starts_with("| `"))
        .map(|line| line.trim_matches('|').split(" | ").map(str::trim).collect())
        .collect();
    let table = keys::table();
    let known = keys::all(table);
    let mut wrong = Vec::new();
    for (path, key) in &known {
        let row = rows
            .iter()
            .find(|row| row.first() == Some(&format!("`{path}`").as_str()));
        let (kind, default, meaning) = match row.map(Vec::as_slice) {
            Some([_, kind, default, meaning]) => (*kind, *default, without_links(meaning)),
            _ => ("", "", String::new()),
        };
        let choices = if let Kind::Choice(values) = &key.kind {
            values
                .iter()
                .map(|value| format!("`\"{value}\"`"))
                .collect::<Vec<_>>()
                .join(", ")
        } else {
            kind.to_owned()
        };
        let defaults = match &key.default {
            Some(value) => vec![format!("`{value}`")],
            None => vec!["required".to_owned(), "not set".to_owned()],
        };
        let is_right = !kind.is_empty()
            && kind == choices
            && defaults.iter().any(|one| one == default)
            && meaning.trim_end_matches('.') == key.about;
        if !is_right {
            wrong.push(format!(
                "| `{path}` | {choices} | {} | {}. |",
                defaults.join(" or "),
                key.about
            ));
        }
    }
    let wrong = wrong.join("\n");
    assert_eq!(
        wrong, "",
        "docs/reference/configuration.md needs these rows; write the type into those that have none"
    );
    assert_eq!(
        rows.len(),
        known.len(),
        "docs/reference/configuration.md lists unknown keys, or one key twice"
    );
}
