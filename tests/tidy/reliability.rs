//! The rules of .github/CONTRIBUTING.md that keep tests from failing on a busy machine.

use std::path::{Path, PathBuf};

use regex::Regex;

use crate::files::{fail_with, rust_files, text};
use crate::source::without_comments;

const HARNESS: &str = "tests/harness";

/// The tests that use real servers and the real clock, without their harness.
fn tests_with_servers() -> impl Iterator<Item = PathBuf> {
    let folders = ["tests/end_to_end", "tests/integration"].into_iter();
    folders.flat_map(rust_files)
}

/// The code of a file without its module `timing`, which is the last item.
fn outside_timing(path: &Path) -> String {
    let code = without_comments(&text(path));
    code.split("\nmod timing {").next().unwrap().to_owned()
}

/// Fails if the code of a file matches the pattern.
fn forbid(
    pattern: &str,
    files: impl Iterator<Item = PathBuf>,
    read: fn(&Path) -> String,
    rule: &str,
) {
    let pattern = Regex::new(pattern).unwrap();
    let broken = files.filter_map(|path| {
        let code = read(&path);
        let found = pattern.find(&code)?;
        Some(format!("{}: {}", path.display(), found.as_str()))
    });
    fail_with(&broken.collect::<Vec<_>>(), rule);
}

#[test]
fn only_tests_of_timing_have_upper_bounds_on_time() {
    forbid(
        r"\bwithin\([^;]*\.await|elapsed\(\)\s*<|processor_time\(",
        tests_with_servers(),
        outside_timing,
        "an upper bound on time outside a module `timing`",
    );
}

#[test]
fn only_tests_of_timing_wait_for_a_fixed_time() {
    forbid(
        r"\b(sleep|sleep_until|interval|stays)\(",
        tests_with_servers(),
        outside_timing,
        "a fixed wait; use `eventually` or `holds_until`, or `pace` for a load or a fault",
    );
}

#[test]
fn the_default_tests_need_no_idle_machine_and_nothing_of_linux() {
    forbid(
        r#"mod timing|Tmpfs|Trace::|"/proc|ServerKind|on_both|\btool\("#,
        rust_files("tests/end_to_end").into_iter(),
        text,
        "a test that belongs in tests/integration",
    );
}

#[test]
fn the_harness_does_not_block_its_runtime_on_a_program() {
    // server.rs uses a thread for blocking work, and a mount takes no time.
    let is_exempt = |path: &PathBuf| path.ends_with("server.rs") || path.ends_with("mount.rs");
    forbid(
        r"\.(output|status)\(\)\s*\.(unwrap|expect|map_err)",
        rust_files(HARNESS)
            .into_iter()
            .filter(|path| !is_exempt(path)),
        text,
        "a blocking call in the harness; use `output_of`",
    );
}

#[test]
fn an_edit_of_a_page_does_not_recompile_the_crate() {
    forbid(
        r#"include_str!\(\s*"[./]*docs"#,
        rust_files("src").into_iter(),
        text,
        "a page that is compiled into the crate; check the page in tests/reference",
    );
}

#[test]
fn property_tests_have_a_seed() {
    let seed = proptest::test_runner::Config::default().rng_seed;
    assert_ne!(
        seed,
        proptest::test_runner::RngSeed::Random,
        "see .cargo/config.toml"
    );
}

#[test]
fn only_the_builder_locates_jetsink() {
    forbid(
        "CARGO_BIN_[E]XE",
        rust_files("tests").into_iter(),
        text,
        "jetsink would inherit the developer's variables; use `Jetsink`",
    );
}
