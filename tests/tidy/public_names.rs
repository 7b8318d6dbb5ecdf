//! An item is public only if another crate uses it. The compiler reports no public item as dead code.
//!
//! The test compares names, so it misses an unused item whose name another crate has for other reasons.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use regex::Regex;

use crate::crates::{crates, directory_of_crate};
use crate::files::{fail_with, files, text};
use crate::source::{code, without_comments};

/// Fields of structs that another crate builds with `..base`, for which it must see all of them.
const NEVER_NAMED: &[&str] = &[
    "classifications",
    "failures_alone",
    "handling_caveats",
    "include_error",
    "pause_remaining",
    "priorities",
    "retention_categories",
    "unclear_since",
];

fn words(code: &str) -> impl Iterator<Item = &str> {
    code.split(|sign: char| !sign.is_alphanumeric() && sign != '_')
}

/// The text that other crates can see: signatures, public fields, and whole enums, traits
/// and declaring macros.
fn interface(code: &str) -> String {
    let mut visible = String::new();
    let mut lines = code.lines();
    while let Some(line) = lines.next() {
        let item = line.trim_start();
        let is_macro = item == line && item.ends_with("! {");
        let is_visible = is_macro || item.starts_with("pub ") || item.starts_with("type ");
        if !is_visible || item.starts_with("pub use ") {
            continue;
        }
        let indent = line.strip_suffix(item).unwrap();
        let is_whole = is_macro || item.starts_with("pub enum ") || item.starts_with("pub trait ");
        let is_last = |line: &str| {
            let is_outermost = line
                .strip_prefix(indent)
                .is_some_and(|rest| !rest.starts_with(' '));
            let ends: &[char] = if is_whole {
                &['}']
            } else {
                &['{', '}', ';', ',']
            };
            is_outermost && line.trim_end().ends_with(ends)
        };
        for line in std::iter::once(line).chain(lines.by_ref()) {
            visible.push_str(line);
            visible.push('\n');
            if is_last(line) {
                break;
            }
        }
    }
    visible
}

/// The public names of a crate that are not `is_used` elsewhere. A type is also needed if the
/// interface mentions it.
fn needless(code: &str, is_used: impl Fn(&str) -> bool) -> Vec<String> {
    let declaration = Regex::new(
        r"(?m)^ *pub (?:(?:const |async )*fn |(struct|enum|trait|type) |const |static |mod )?(\w+)",
    );
    let interface = interface(code);
    let mut mentions = HashMap::<_, usize>::new();
    for word in words(&interface) {
        *mentions.entry(word).or_default() += 1;
    }
    let mut names = Vec::new();
    for found in declaration.unwrap().captures_iter(&interface) {
        let name = &found[2];
        let is_mentioned_type = found.get(1).is_some() && mentions[name] > 1;
        if !is_mentioned_type && !is_used(name) {
            names.push(name.to_owned());
        }
    }
    names
}

#[test]
fn another_crate_uses_each_public_name() {
    let mut sources = files("src");
    sources.extend(files("tests"));
    sources.retain(|path| {
        let extension = path.extension().unwrap_or_default();
        (extension == "rs" || extension == "html") && !path.starts_with("tests/tidy")
    });
    let mut users = HashMap::<String, HashSet<&Path>>::new();
    for path in &sources {
        let user = directory_of_crate(path);
        let code = without_comments(&text(path));
        for word in HashSet::<&str>::from_iter(words(&code)) {
            users.entry(word.to_owned()).or_default().insert(user);
        }
    }
    let mut broken = Vec::new();
    for member in crates("src") {
        let code: Vec<_> = member.rust_files().iter().map(|path| code(path)).collect();
        let is_used = |name: &str| {
            NEVER_NAMED.contains(&name) || users[name].iter().any(|user| *user != member.directory)
        };
        let names = needless(&code.join("\n"), is_used).into_iter();
        broken.extend(names.map(|name| format!("{}: {name}", member.name())));
    }
    fail_with(&broken, "a public name that no other crate uses");
}

#[test]
fn a_needless_name_is_found_and_a_type_of_a_signature_is_not() {
    let code = [
        "pub struct Returned {",
        "    pub unread: u8,",
        "    private: OnlyInside,",
        "}",
        "pub struct OnlyInside;",
        "pub const fn used(",
        "    number: u8,",
        ") -> Returned {",
        "    OnlyInside",
        "}",
        "pub fn unused() {}",
        "pub(crate) fn restricted() {}",
    ];
    let names = needless(&code.join("\n"), |name| name == "used");
    assert_eq!(names, ["unread", "OnlyInside", "unused"]);
}
