//! The top level of the repository.

#[test]
fn the_top_level_stays_as_it_is() {
    let known = [
        "Cargo.toml",
        "Cargo.lock",
        "src",
        "config",
        "docs",
        "adr",
        "tests",
        "deploy",
        "README.md",
        "LICENSE",
        "target",
    ];
    let entries = std::fs::read_dir(crate::files::root()).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().to_str().unwrap().to_owned());
    let strangers: Vec<_> = names
        .filter(|name| !name.starts_with('.') && !known.contains(&&**name))
        .collect();
    assert!(
        strangers.is_empty(),
        "entries on the top level that this test does not know: {strangers:?}"
    );
}
