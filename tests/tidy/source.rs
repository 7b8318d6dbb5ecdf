//! Reads Rust source as far as the rules need it. It relies on the layout that rustfmt produces.

use std::path::Path;

use crate::crates::directory_of_crate;
use crate::files::text;

/// A file without its tests. Tests may import what they like.
pub(crate) fn without_tests(path: &Path) -> String {
    let is_of_tests = |part: &str| part == "tests" || part.ends_with("tests.rs");
    if path.iter().any(|part| is_of_tests(part.to_str().unwrap())) {
        return String::new();
    }
    without_test_items(&text(path))
}

/// Removes each item that has `#[cfg(test)]`, and keeps what follows it.
fn without_test_items(source: &str) -> String {
    let mut kept = Vec::new();
    let mut lines = source.lines();
    while let Some(line) = lines.next() {
        let Some(indent) = line
            .strip_suffix("#[cfg(test)]")
            .filter(|before| before.trim().is_empty())
        else {
            kept.push(line);
            continue;
        };
        for line in lines.by_ref() {
            let is_outermost = line
                .strip_prefix(indent)
                .is_some_and(|rest| !rest.starts_with([' ', '/']));
            if is_outermost && line.ends_with([';', '}', ',']) {
                break;
            }
        }
    }
    kept.join("\n")
}

/// A file without its tests and comments, so that words in comments do not look like code.
pub(crate) fn code(path: &Path) -> String {
    without_comments(&without_tests(path))
}

pub(crate) fn without_comments(source: &str) -> String {
    let lines = source
        .lines()
        .map(|line| line.split("//").next().unwrap_or_default());
    lines.collect::<Vec<_>>().join("\n")
}

/// The path of a file's module in its crate: `src/runner/retry/mod.rs` is `retry`.
pub(crate) fn module(path: &Path) -> Vec<String> {
    let path = path.strip_prefix(directory_of_crate(path)).unwrap();
    let path = path.with_extension("");
    let parts = path.iter().map(|part| part.to_str().unwrap().to_owned());
    parts
        .filter(|part| part != "mod" && part != "lib")
        .collect()
}

/// Every path that begins with `crate::` in this code, without that prefix.
pub(crate) fn crate_paths(code: &str) -> Vec<Vec<String>> {
    let mut found = Vec::new();
    for rest in code
        .match_indices("crate::")
        .map(|(start, prefix)| code.split_at(start + prefix.len()).1)
    {
        grow(rest, &[], &mut found);
    }
    found
}

/// Every path that a file's code names from the root of the crate, `super` resolved.
pub(crate) fn imports(path: &Path) -> Vec<Vec<String>> {
    let code = code(path);
    let mut found = crate_paths(&code);
    for (start, _) in code.match_indices("super::") {
        let (before, mut rest) = code.split_at(start);
        if before.ends_with("super::") || before.ends_with("pub(in ") {
            continue;
        }
        let mut base = module(path);
        while let Some(further) = rest.strip_prefix("super::") {
            base.pop();
            rest = further;
        }
        grow(rest, &base, &mut found);
    }
    found
}

/// Reads one tree of paths (`a::{b, c::d}`) and adds each path with its prefix; gives what follows the tree.
fn grow<'a>(rest: &'a str, prefix: &[String], found: &mut Vec<Vec<String>>) -> &'a str {
    let mut rest = rest.trim_start();
    if let Some(inner) = rest.strip_prefix('{') {
        rest = inner;
        loop {
            rest = grow(rest, prefix, found).trim_start();
            match rest.strip_prefix(',') {
                Some(further) if !further.trim_start().starts_with('}') => rest = further,
                Some(further) => {
                    return further.trim_start().strip_prefix('}').unwrap_or(further);
                }
                None => return rest.strip_prefix('}').unwrap_or(rest),
            }
        }
    }
    let end = rest
        .find(|letter: char| !letter.is_alphanumeric() && letter != '_')
        .unwrap_or(rest.len());
    let (name, further) = rest.split_at(end);
    let mut path = prefix.to_vec();
    path.push(name.to_owned());
    match further.strip_prefix("::") {
        Some(deeper) if !deeper.starts_with('<') => grow(deeper, &path, found),
        _ => {
            found.push(path);
            further
        }
    }
}

#[test]
fn paths_are_read_as_the_compiler_reads_them() {
    let mut found = Vec::new();
    grow(
        "{a::{B, c::D}, e, f::g::H}; rest",
        &["x".to_owned()],
        &mut found,
    );
    let found = found.iter().map(|path| path.join("::")).collect::<Vec<_>>();
    assert_eq!(found, ["x::a::B", "x::a::c::D", "x::e", "x::f::g::H"]);
}

#[test]
fn code_after_a_test_item_is_read() {
    let source = [
        "#[cfg(test)]",
        "mod tests;",
        "use crate::first;",
        "impl A {",
        "    #[cfg(test)]",
        "    fn only_in_tests() {",
        "        crate::testing::run();",
        "    }",
        "    fn second() {}",
        "}",
        "#[cfg(test)]",
        "mod more {",
        "    use crate::testing;",
        "}",
        "use crate::third;",
    ];
    assert_eq!(
        without_test_items(&source.join("\n")),
        "use crate::first;\nimpl A {\n    fn second() {}\n}\nuse crate::third;"
    );
}
