//! Tests that cannot run on this machine.

use std::io::Write as _;

/// Reports that the running test, or a part of it, is skipped. tests/run.sh lists these reports at its end.
///
/// # Panics
/// With `CI=true`, where every test must run.
#[track_caller]
pub fn skipped(why: &str) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a test");
    assert!(
        std::env::var_os("CI").is_none_or(|value| value != "true"),
        "with CI=true no test is skipped: {why}"
    );
    // Cargo hides what a passing test prints, but not what it writes to standard error directly.
    drop(std::io::stderr().write_all(format!("SKIPPED {test}: {why}\n").as_bytes()));
}
