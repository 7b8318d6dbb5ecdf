//! The public items and the words of the crate.

use std::collections::BTreeSet;
use std::path::Path;

use crate::files::{fail_with, rust_files, text};
use crate::source::{code, module, without_comments};

const LIST: &str = "tests/tidy/public_items.txt";
const KINDS: [&str; 8] = [
    "fn", "struct", "enum", "trait", "type", "mod", "static", "const",
];

/// The kind and the name of the item that these words declare.
fn declared(words: &str) -> Option<(&'static str, &str)> {
    let words = words
        .strip_prefix("const fn ")
        .map_or(words, |_| words.trim_start_matches("const "));
    let (kind, rest) = words.trim_start_matches("async ").split_once(' ')?;
    Some((
        KINDS.into_iter().find(|known| *known == kind)?,
        first_name(rest),
    ))
}

fn first_name(text: &str) -> &str {
    text.split(|sign: char| !sign.is_alphanumeric() && sign != '_')
        .next()
        .unwrap()
}

/// Each item with `pub`, and each method of a public trait. The lint `unreachable_pub` makes sure
/// that they are public.
fn public_items(code: &str) -> Vec<String> {
    let mut items = Vec::new();
    let mut owner = String::new();
    let mut is_in_trait = false;
    for line in code.lines() {
        if let Some(rest) = line.strip_prefix("impl") {
            let rest = rest
                .strip_prefix(' ')
                .or_else(|| Some(rest.split_once("> ")?.1));
            owner = format!("{}::", first_name(rest.unwrap_or_default()));
        } else if line == "}" {
            owner.clear();
            is_in_trait = false;
        }
        let public = line.trim_start().strip_prefix("pub ");
        let method = line.strip_prefix("    ").filter(|_| is_in_trait);
        if let Some((kind, name)) = public.or(method).and_then(declared) {
            items.push(format!("{kind} {owner}{name}"));
            if kind == "trait" && line.ends_with('{') {
                owner = format!("{name}::");
                is_in_trait = true;
            }
        }
    }
    items
}

#[test]
fn the_public_items_are_those_of_the_list() {
    let mut found = BTreeSet::new();
    // The feature `testing` carries no promise.
    for path in rust_files("src")
        .iter()
        .filter(|path| !path.starts_with("src/testing"))
    {
        let top = &module(path)[0];
        found.extend(
            public_items(&code(path))
                .iter()
                .map(|item| format!("{top}: {item}")),
        );
    }
    let listed: BTreeSet<_> = text(Path::new(LIST)).lines().map(str::to_owned).collect();
    let added: Vec<_> = found.difference(&listed).cloned().collect();
    fail_with(
        &added,
        &format!("a new public item is a promise; make it pub(crate), or add it to {LIST}"),
    );
    let gone: Vec<_> = listed.difference(&found).cloned().collect();
    fail_with(
        &gone,
        "a listed item that is gone; keep its path in src/compat/old_paths.rs",
    );
}

#[test]
fn methods_of_public_traits_and_types_are_items() {
    let code = "pub trait A: Send {\n    fn b(&self);\n}\nimpl<T> C<T> {\n    pub const fn d() {}\n    fn e() {}\n}";
    assert_eq!(public_items(code), ["trait A", "fn A::b", "fn C::d"]);
}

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
    for path in rust_files("src")
        .iter()
        .filter(|path| !path.starts_with("src/compat"))
    {
        // Every second piece is a text, which can have any word.
        let code = code(path).replace("\\\"", "").replace("'\"'", "");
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
