//! The configurations in the repository are valid. `tests/reference` generates the complete one.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::super::keys::{self, Kind};
use super::super::written::Findings;
use super::super::{document, inspect};
use super::{Environment, load};

fn repository() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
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
fn every_value_that_the_complete_file_shows_is_valid_for_its_key() {
    let path = PathBuf::from("complete.toml");
    let mut findings = Findings::default();
    let mut written = document::parse(&complete(), &path, &mut findings);
    inspect::inspect(&mut written, keys::table(), &path, &mut findings);
    // The file shows all three keys of each secret. In a real file this is a mistake.
    findings
        .problems
        .retain(|problem| !problem.what.starts_with("more than one place"));
    assert_eq!(findings.problems, []);
}
