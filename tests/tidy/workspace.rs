//! The layout of the workspace (adr/0002).

use std::collections::BTreeSet;
use std::path::Path;

use crate::crates::{Crate, crates, directory_of_crate};
use crate::files::{fail_with, rust_files, text};
use crate::source::without_tests;

fn members() -> Vec<Crate> {
    let mut members = crates("src");
    members.extend(crates("tests"));
    members
}

#[test]
fn the_root_package_has_only_two_files() {
    let mut files = rust_files("src");
    files.retain(|file| directory_of_crate(file) == Path::new(""));
    assert_eq!(files, [Path::new("src/lib.rs"), Path::new("src/main.rs")]);
}

/// Log filters rely on this rule.
#[test]
fn a_crate_is_named_after_its_directory() {
    for member in members() {
        let parts = member.directory.iter().skip(1);
        let parts: Vec<_> = parts.map(|part| part.to_str().unwrap()).collect();
        let name = format!("jetsink-{}", parts.join("-").replace('_', "-"));
        assert_eq!(member.name(), name);
    }
}

#[test]
fn no_crate_has_more_than_a_sixth_of_the_product() {
    let lines_of = |member: &Crate| {
        let files = member.rust_files().into_iter();
        files
            .map(|file| without_tests(&file).lines().count())
            .sum::<usize>()
    };
    let members = crates("src");
    let total: usize = members.iter().map(lines_of).sum();
    let large = members.iter().filter(|member| lines_of(member) > total / 6);
    let names: Vec<_> = large.map(|member| member.name().to_owned()).collect();
    fail_with(&names, "a crate that must be split");
}

#[test]
fn versions_and_lints_stand_only_in_the_workspace() {
    let is_inherited = |value: &toml::Value| value.get("workspace") == Some(&true.into());
    let mut broken = Vec::new();
    for member in members() {
        let manifest = &member.manifest;
        let tables = ["dependencies", "dev-dependencies"].map(|name| manifest.get(name));
        let dependencies = tables.into_iter().flatten();
        let mut values = dependencies
            .flat_map(|table| table.as_table().unwrap().values())
            .chain([&manifest["package"]["version"], &manifest["lints"]]);
        if !values.all(is_inherited) {
            broken.push(member.name().to_owned());
        }
    }
    fail_with(&broken, "a manifest without `workspace = true`");
}

#[test]
fn a_plain_cargo_test_leaves_out_only_the_optional_sinks() {
    let root: toml::Table = text(Path::new("Cargo.toml")).parse().unwrap();
    let defaults = root["workspace"]["default-members"].as_array().unwrap();
    let is_left_out = |member: &&Crate| {
        let has_tests = |file: &std::path::PathBuf| text(file).contains("#[cfg(test)]");
        !defaults.contains(&member.directory.to_str().unwrap().into())
            && member.rust_files().iter().any(has_tests)
    };
    let members = members();
    let left_out: BTreeSet<_> = members
        .iter()
        .filter(is_left_out)
        .map(Crate::name)
        .collect();
    assert_eq!(
        left_out,
        BTreeSet::from(["jetsink-sinks-iceberg", "jetsink-sinks-kafka"])
    );
}
