//! The pages fit the code: links and references have a target, and the code writes the quoted log lines.

use std::fs;
use std::path::Path;

use crate::files::{fail_with, files, markdown_files, root, rust_files, text};

/// The anchor that a heading gets: lower case, spaces to hyphens, other signs left out.
fn anchor(heading: &str) -> String {
    let letters = heading.trim_start_matches('#').trim().to_lowercase();
    let letters = letters
        .chars()
        .filter(|letter| letter.is_alphanumeric() || " -_".contains(*letter));
    letters
        .map(|letter| if letter == ' ' { '-' } else { letter })
        .collect()
}

/// Whether a file exists and, where a part is named, has a heading of this name.
fn leads_somewhere(file: &Path, part: &str) -> bool {
    let full = root().join(file);
    let is_part = |line: &str| line.starts_with('#') && anchor(line) == part;
    full.exists()
        && (part.is_empty()
            || fs::read_to_string(&full)
                .unwrap_or_default()
                .lines()
                .any(is_part))
}

#[test]
fn links_lead_somewhere() {
    let mut broken = Vec::new();
    for path in markdown_files() {
        let text = text(&path);
        for link in text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next())
        {
            if link.contains("://") || link.starts_with("mailto:") {
                continue;
            }
            let (file, part) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() {
                path.clone()
            } else {
                path.parent().unwrap().join(file)
            };
            let known = leads_somewhere(&target, part);
            if !known {
                broken.push(format!("{}: {link}", path.display()));
            }
        }
    }
    fail_with(&broken, "a link that leads nowhere");
}

/// Comments and error texts name pages as `docs/guides/policy.md#changing-a-key`.
#[test]
fn references_to_pages_lead_somewhere() {
    let folders = ["src", "tests", "config", "deploy"]
        .iter()
        .flat_map(|folder| files(folder));
    let mut broken = Vec::new();
    let is_data =
        |path: &Path| path.starts_with("tests/fuzz") || path.starts_with("tests/stored/releases");
    for path in folders.filter(|path| !is_data(path)) {
        let text = text(&path);
        for (start, _) in text.match_indices(concat!("docs", "/")) {
            let rest = text.split_at(start).1;
            let end =
                rest.find(|sign: char| !sign.is_ascii_alphanumeric() && !"/-_.#".contains(sign));
            let reference = rest
                .split_at(end.unwrap_or(rest.len()))
                .0
                .trim_end_matches('.');
            let (file, part) = reference.split_once('#').unwrap_or((reference, ""));
            if !leads_somewhere(Path::new(file), part) {
                broken.push(format!("{}: {reference}", path.display()));
            }
        }
    }
    fail_with(
        &broken,
        "a reference to a page or heading that does not exist",
    );
}

/// The tables of the guides that explain log lines quote them; `…` stands for what differs.
#[test]
fn log_lines_that_the_guides_quote_are_in_the_code() {
    let code = rust_files("src")
        .iter()
        .map(|path| text(path))
        .collect::<String>();
    // A text that is broken over several lines is one text.
    let code = code
        .replace("\\\n", "")
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    let mut broken = Vec::new();
    for path in markdown_files() {
        let text = text(&path);
        let rows = text
            .lines()
            .skip_while(|line| !line.starts_with("| the log says |"))
            .skip(2);
        let rows = rows.take_while(|line| line.starts_with('|'));
        for quoted in rows.filter_map(|row| row.split('`').nth(1)) {
            if !quoted.split('…').all(|part| code.contains(part.trim())) {
                broken.push(format!("{}: {quoted}", path.display()));
            }
        }
    }
    fail_with(
        &broken,
        "a log line that the code does not write (any more)",
    );
}

#[test]
fn decisions_are_numbered_without_gaps() {
    let names = files("adr")
        .into_iter()
        .map(|path| path.file_name().unwrap().to_str().unwrap().to_owned());
    let numbers = names
        .filter(|name| name.ends_with(".md") && name != "README.md" && !name.starts_with("0000"));
    let numbers = numbers.map(|name| {
        name.split_at(4)
            .0
            .parse()
            .unwrap_or_else(|_| panic!("adr/{name} has no number"))
    });
    let numbers = numbers.collect::<Vec<u32>>();
    assert!(!numbers.is_empty(), "there are no decisions in adr/");
    let expected = (1..=u32::try_from(numbers.len()).unwrap()).collect::<Vec<_>>();
    assert_eq!(numbers, expected, "the numbers of the decisions in adr/");
}
