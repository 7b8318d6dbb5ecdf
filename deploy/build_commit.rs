//! Cargo's build script: gives the compiler the commit in `JETSINK_COMMIT`, for `jetsink --version` and `jetsink_build_info`.
//!
//! Only release builds ask git, because each commit then rebuilds the crate.

#![expect(clippy::print_stdout, reason = "cargo reads the output")]

use std::path::Path;
use std::process::Command;

/// `git archive` replaces this with the hash (.gitattributes).
const ARCHIVED: &str = "$Format:%H$";

fn main() {
    println!("cargo::rerun-if-env-changed=JETSINK_COMMIT");
    let given = std::env::var("JETSINK_COMMIT")
        .ok()
        .filter(|commit| !commit.is_empty());
    let commit = given
        .or_else(of_archive)
        .or_else(of_repository)
        .unwrap_or_default();
    println!("cargo::rustc-env=JETSINK_COMMIT={commit}");
}

fn of_archive() -> Option<String> {
    (!ARCHIVED.starts_with('$')).then(|| ARCHIVED.chars().take(12).collect())
}

fn of_repository() -> Option<String> {
    if !std::env::var("PROFILE").is_ok_and(|profile| profile == "release") {
        return None;
    }
    // Without this, a copy of the sources inside another repository would show a commit of that one.
    if !Path::new(".git").exists() {
        return None;
    }
    let head_log = git(&["rev-parse", "--git-path", "logs/HEAD"])?;
    for path in ["src", "Cargo.toml", "Cargo.lock", &head_log] {
        println!("cargo::rerun-if-changed={path}");
    }
    git(&[
        "describe",
        "--always",
        "--dirty",
        "--abbrev=12",
        "--exclude=*",
    ])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    output
        .status
        .success()
        .then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
