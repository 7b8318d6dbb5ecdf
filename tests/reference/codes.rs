//! The pages that list codes and metrics have every one, and no other.

use jetsink::base::reason::ReasonCode;
use jetsink::telemetry::{Health, Label, Metrics, PublishFailure, PullStatus};

use jetsink::testing::code_tables;

use crate::read_page;
use crate::tests::compare_or_update;

/// The first cell of each row that begins with a code.
fn listed(page: &str) -> Vec<&str> {
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `"));
    rows.filter_map(|row| row.split('`').next()).collect()
}

#[test]
fn every_reason_code_is_explained_in_order() {
    let page = read_page("docs/reference/reason-codes.md");
    let sections: Vec<_> = page.split("\n## `").skip(1).collect();
    let headings: Vec<_> = sections
        .iter()
        .filter_map(|section| section.split('`').next())
        .collect();
    let codes: Vec<_> = ReasonCode::ALL.iter().map(|code| code.as_str()).collect();
    assert_eq!(headings, codes);
    for section in sections {
        for part in [
            "**Stage**: ",
            "**Cause**: ",
            "**Example**: ",
            "**What to do**: ",
        ] {
            assert!(section.contains(part), "{part} is missing in\n{section}");
        }
    }
}

/// The row of a metric, from its lines in the text format: help, type, and the first sample.
fn row(family: &str) -> String {
    let mut lines = family.lines();
    let (name, help) = lines.next().unwrap().split_once(' ').unwrap();
    let (_, kind) = lines.next().unwrap().rsplit_once(' ').unwrap();
    let labels = lines.next().unwrap().split(['{', ',']);
    let labels = labels.filter_map(|label| Some(label.split_once("=\"")?.0));
    let labels: Vec<_> = labels
        .filter(|label| *label != "le")
        .map(|label| format!("`{label}`"))
        .collect();
    format!("| `{name}` | {kind} | {} | {help} |", labels.join(", "))
}

#[test]
fn every_metric_is_listed_in_order() {
    let exposed = Metrics::new().unwrap().encode(&Health::new()).unwrap();
    let rows: Vec<_> = exposed.split("# HELP ").skip(1).map(row).collect();
    let page = read_page("docs/reference/metrics.md");
    let is_metric =
        |line: &&str| line.starts_with("| `jetsink_") || line.starts_with("| `process_");
    let shown: Vec<_> = page.lines().filter(is_metric).collect();
    assert_eq!(
        shown,
        rows,
        "the page should have these rows:\n{}",
        rows.join("\n")
    );
}

#[test]
fn the_label_values_of_failures_are_explained() {
    let pages =
        read_page("docs/reference/metrics.md") + &read_page("docs/guides/troubleshooting.md");
    let failures = PublishFailure::all()
        .into_iter()
        .flat_map(PublishFailure::values);
    for value in failures.chain(PullStatus::all().into_iter().flat_map(PullStatus::values)) {
        assert!(listed(&pages).contains(&value), "{value}");
    }
}

#[test]
fn the_tables_of_findings_reasons_and_warnings_are_current() {
    for (page, table) in [
        ("docs/reference/findings.md", code_tables::findings()),
        ("docs/guides/troubleshooting.md", code_tables::reasons()),
        ("docs/guides/troubleshooting.md", code_tables::warnings()),
    ] {
        let table = table.replace(concat!("](docs", "/"), "](../");
        compare_or_update(page, |current| {
            let (before, rest) = current.split_once(table.lines().next().unwrap()).unwrap();
            let after = rest
                .split_once("\n\n")
                .map(|(_, after)| format!("\n{after}"));
            format!("{before}{table}{}", after.unwrap_or_default())
        });
    }
}
