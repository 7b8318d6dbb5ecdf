//! The build script, which gives the program its commit.

use std::fs;
use std::path::Path;
use std::process::Command;

use regex::Regex;

use crate::files::text;

/// The version alone does not tell releases apart. A debug build names no commit, so that a commit
/// does not rebuild it.
#[test]
fn a_release_build_of_a_clone_names_its_commit() {
    let clone = tempfile::tempdir().unwrap();
    let run = |script: &str| output_of(script, clone.path());
    // In an archive, the script has its commit already.
    let script = text(Path::new("deploy/build_commit.rs"));
    let archived = Regex::new("const ARCHIVED: .*").unwrap();
    let script = archived.replace(&script, r#"const ARCHIVED: &str = "$$";"#);
    fs::write(clone.path().join("script.rs"), &*script).unwrap();
    run("rustc --edition 2024 script.rs");
    run("git init --quiet");
    run("git -c user.name=test -c user.email=test@example.com commit --allow-empty -m test");
    let commit = run("git rev-parse --short=12 HEAD");

    let release = run("PROFILE=release ./script");
    assert!(
        release.ends_with(&format!("JETSINK_COMMIT={commit}")),
        "{release}"
    );
    let debug = run("PROFILE=debug ./script");
    assert!(
        debug.ends_with("JETSINK_COMMIT=\n") && !debug.contains("rerun-if-changed"),
        "{debug}"
    );
}

fn output_of(script: &str, directory: &Path) -> String {
    let output = Command::new("sh")
        .args(["-ec", script])
        .current_dir(directory)
        .env_remove("JETSINK_COMMIT")
        .output()
        .unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}
