//! Operations work without a terminal, and the command line has one set of flags for connecting.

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
    found.any(|(start, _)| !code.split_at(start).0.ends_with(is_of_a_name))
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

/// The fields of the flags for connecting, as clap derives them.
const CONNECTION_FIELDS: [&str; 7] = [
    "server",
    "context",
    "creds",
    "nkey",
    "password_file",
    "tls_ca",
    "inbox_prefix",
];

/// The names of the fields in this code that have `#[arg(…)]`.
fn flag_fields(code: &str) -> impl Iterator<Item = &str> {
    code.split("#[arg(").skip(1).filter_map(|rest| {
        let (_, field) = rest.split_once(")]\n")?;
        field.split_once(':')?.0.split_whitespace().last()
    })
}

#[test]
fn the_flags_for_connecting_are_declared_once() {
    let mut declared = Vec::new();
    for path in rust_files("src") {
        let code = code(&path);
        let fields = flag_fields(&code).filter(|field| CONNECTION_FIELDS.contains(field));
        declared.extend(fields.map(|field| format!("{}: {field}", path.display())));
    }
    let expected = CONNECTION_FIELDS.map(|field| format!("src/cli/connection.rs: {field}"));
    assert_eq!(declared, expected);
}
