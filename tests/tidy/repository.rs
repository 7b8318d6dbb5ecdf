//! Rules about the repository as a whole: its top level, and the crates that it uses.

#[test]
fn every_crate_builds_with_the_oldest_supported_rust() {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = std::process::Command::new(cargo);
    command.args([
        "metadata",
        "--locked",
        "--format-version=1",
        "--filter-platform=x86_64-unknown-linux-gnu",
    ]);
    let answer = command.output().unwrap();
    assert!(
        answer.status.success(),
        "{}",
        String::from_utf8_lossy(&answer.stderr)
    );
    let metadata: serde_json::Value = serde_json::from_slice(&answer.stdout).unwrap();
    let version = |text: &str| {
        text.split('.')
            .map(|part| part.parse().unwrap())
            .collect::<Vec<u32>>()
    };
    let ours = version(env!("CARGO_PKG_RUST_VERSION"));
    let newer = metadata["packages"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|package| {
            package["rust_version"]
                .as_str()
                .is_some_and(|needed| version(needed)[..2] > ours[..2])
        });
    let names: Vec<_> = newer.map(|package| package["name"].to_string()).collect();
    assert!(
        names.is_empty(),
        "crates that need a newer Rust than Cargo.toml says: {names:?}"
    );
}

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
    let entries = std::fs::read_dir(env!("CARGO_MANIFEST_DIR")).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().to_str().unwrap().to_owned());
    let strangers: Vec<_> = names
        .filter(|name| !name.starts_with('.') && !known.contains(&&**name))
        .collect();
    assert!(
        strangers.is_empty(),
        "entries on the top level that this test does not know: {strangers:?}"
    );
}
