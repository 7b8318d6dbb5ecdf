//! The crates that jetsink uses build with the Rust version that the manual promises.

const PLATFORM: &str = "x86_64-unknown-linux-gnu";
/// What the manual promises for the feature `iceberg`, and so for the full suite.
const RUST_FOR_ICEBERG: &str = "1.95";

fn cargo(arguments: &str) -> String {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = std::process::Command::new(cargo);
    let output = command
        .args(arguments.split(' '))
        .current_dir(crate::files::root())
        .output()
        .unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn every_crate_builds_with_the_oldest_supported_rust() {
    let metadata = cargo(&format!(
        "metadata --locked --all-features --format-version=1 --filter-platform={PLATFORM}"
    ));
    let metadata: serde_json::Value = serde_json::from_str(&metadata).unwrap();
    let without_iceberg = cargo(&format!(
        "tree --locked --package=jetsink --features=kafka --edges=no-dev --prefix=none --target={PLATFORM}"
    ));
    let version = |text: &str| {
        text.split('.')
            .map(|part| part.parse().unwrap())
            .collect::<Vec<u32>>()
    };
    let promised_for = |package: &serde_json::Value| {
        let name = package["name"].as_str().unwrap();
        let release = package["version"].as_str().unwrap();
        let line = format!("\n{name} v{release}");
        version(if without_iceberg.contains(&line) {
            env!("CARGO_PKG_RUST_VERSION")
        } else {
            RUST_FOR_ICEBERG
        })
    };
    let packages = metadata["packages"].as_array().unwrap().iter();
    let newer = packages.filter(|package| {
        package["rust_version"]
            .as_str()
            .is_some_and(|needed| version(needed)[..2] > promised_for(package)[..2])
    });
    let names: Vec<_> = newer.map(|package| package["name"].to_string()).collect();
    assert!(
        names.is_empty(),
        "crates that need a newer Rust than the manual says: {names:?}"
    );
}
