//! The pages that list codes and metrics have every one, and no other.

use jetsink_base::reason::ReasonCode;
use jetsink_diagnostics::{NotReady, Warning};
use jetsink_telemetry::{Health, Label, Metrics, PublishFailure, PullStatus};

use crate::read_page;

/// The first cell of each row that begins with a code.
fn listed(page: &str) -> Vec<&str> {
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `"));
    rows.filter_map(|row| row.split('`').next()).collect()
}

/// The text below a heading of a page, with its subsections.
fn section(path: &str, heading: &str) -> String {
    let page = read_page(path);
    let (_, rest) = page.split_once(&format!("\n## {heading}\n")).unwrap();
    rest.split("\n## ").next().unwrap().to_owned()
}

#[test]
fn every_reason_code_is_explained_in_order() {
    let text = section("docs/reference/codes.md", "Reason codes");
    let items = text.lines().filter_map(|line| line.strip_prefix("- `"));
    let shown: Vec<_> = items.filter_map(|item| item.split('`').next()).collect();
    let codes: Vec<_> = ReasonCode::ALL.iter().map(|code| code.as_str()).collect();
    assert_eq!(shown, codes);
}

/// The alerts send their readers to the guide for these codes.
#[test]
fn every_readiness_reason_and_warning_is_explained() {
    let guide = "docs/guides/troubleshooting.md";
    let reasons = section(guide, "It is not ready");
    for code in NotReady::ALL {
        assert!(reasons.contains(&format!("`{code}`")), "{code}");
    }
    let warnings = section(guide, "It warns");
    for code in Warning::ALL {
        assert!(warnings.contains(&format!("`{code}`")), "{code}");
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
    let page = read_page("docs/reference/metrics.md");
    let failures = PublishFailure::all()
        .into_iter()
        .flat_map(PublishFailure::values);
    for value in failures.chain(PullStatus::all().into_iter().flat_map(PullStatus::values)) {
        assert!(listed(&page).contains(&value), "{value}");
    }
}
