//! The words of the crate.

use crate::files::{fail_with, rust_files, text};
use crate::source::{code, without_comments};

#[test]
fn names_use_the_words_of_the_field() {
    let replaced = [
        "Allowance",
        "Belief",
        "Company",
        "Crew",
        "Heard",
        "Hindrance",
        "InHand",
        "Look",
        "PATIENCE",
        "Past",
        "Recollection",
        "Seen",
        "Standing",
        "TrackRecord",
        "Tried",
        "Trouble",
        "Wrong",
    ];
    let mut broken = Vec::new();
    for path in rust_files("src") {
        // Every second piece is a text, which can have any word.
        let code = code(&path).replace("\\\"", "").replace("'\"'", "");
        let pieces = code.split('"').step_by(2);
        let names = pieces.flat_map(|piece| piece.split(|sign: char| !sign.is_alphanumeric()));
        let found = names.filter(|name| replaced.contains(name));
        broken.extend(found.map(|name| format!("{}: {name}", path.display())));
    }
    fail_with(
        &broken,
        "a name that was replaced, see .github/CONTRIBUTING.md",
    );
}

#[test]
fn the_name_of_a_test_begins_with_its_subject() {
    let files = rust_files("src").into_iter().chain(rust_files("tests"));
    let files =
        files.filter(|path| without_comments(&text(path)).contains(concat!("fn wh", "at_")));
    let broken: Vec<_> = files.map(|path| path.display().to_string()).collect();
    fail_with(&broken, "a test whose name begins with \"what\"");
}
