//! The manual's lists of codes, as Markdown tables. Their links start at the root of the repository.

use crate::diagnostics::{Code, NotReady, Row, Warning};

/// Every code of a finding.
#[must_use]
pub fn findings() -> String {
    let rows = Code::ALL.iter().map(|code| {
        let (levels, meaning) = code.row();
        format!("| `{code}` | {levels} | {} |\n", meaning.trim())
    });
    format!(
        "| code | level | meaning |\n|---|---|---|\n{}",
        rows.collect::<String>()
    )
}

/// Every reason for not being ready.
#[must_use]
pub fn reasons() -> String {
    conditions(
        "reason",
        NotReady::ALL.iter().map(|code| (code.as_str(), code.row())),
    )
}

/// Every warning.
#[must_use]
pub fn warnings() -> String {
    conditions(
        "warning",
        Warning::ALL.iter().map(|code| (code.as_str(), code.row())),
    )
}

fn conditions(heading: &str, rows: impl Iterator<Item = (&'static str, Row)>) -> String {
    let rows = rows.map(|(code, row)| {
        // Markdown would take the placeholder in a subject for a tag.
        let remedy = format!(
            "{} {}",
            row.remedy.replace('<', "\\<").replace('$', "\\$"),
            row.more
        );
        format!("| `{code}` | {} | {} |\n", row.cause.trim(), remedy.trim())
    });
    format!(
        "| {heading} | cause | remedy |\n|---|---|---|\n{}",
        rows.collect::<String>()
    )
}
