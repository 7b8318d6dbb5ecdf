//! Operations and the console work without a terminal. `imports.rs` keeps `cli` out of both.

use crate::files::{fail_with, rust_files};
use crate::source::code;

/// What belongs to the command line.
const OF_THE_TERMINAL: [&str; 13] = [
    "clap",
    "indicatif",
    "ExitCode",
    "process::exit",
    "stdin(",
    "stdout(",
    "stderr(",
    "Input::argument",
    "print!",
    "println!",
    "eprint!",
    "eprintln!",
    "dbg!",
];

/// Whether the code has this text at the beginning of a name: `writes_to_stdout(` is not `stdout(`.
fn names(code: &str, text: &str) -> bool {
    let is_of_a_name = |sign: char| sign.is_alphanumeric() || sign == '_';
    let mut found = code.match_indices(text);
    found.any(|(start, _)| !code[..start].ends_with(is_of_a_name))
}

#[test]
fn a_name_is_found_only_at_its_beginning() {
    assert!(names("std::io::stdout().lock()", "stdout("));
    assert!(!names("sink.writes_to_stdout()", "stdout("));
}

#[test]
fn operations_use_no_flag_exit_code_or_standard_stream() {
    let files = rust_files("src/operations");
    assert!(!files.is_empty());
    let mut broken = Vec::new();
    for path in files {
        let code = code(&path);
        let used = OF_THE_TERMINAL.iter().filter(|text| names(&code, text));
        broken.extend(used.map(|text| format!("{}: {text}", path.display())));
    }
    fail_with(&broken, "an operation that uses a part of the command line");
}
