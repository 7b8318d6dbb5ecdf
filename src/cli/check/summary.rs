//! The result of `jetsink check --connect`, as text, as JSON and as an exit code.

use jetsink_base::text::{counted, on_one_line};
use jetsink_diagnostics::{Code, Finding, Level};
use serde_json::{Map, Value, json};

use crate::EXIT_CONFIG;

/// There are warnings, and no refusals.
const EXIT_WARNINGS: u8 = 2;

pub(super) struct Summary<'a> {
    pub(super) findings: &'a [Finding],
    /// The number of warnings that `check` gives without `--connect` too. They can be about a
    /// deliberate choice, so they do not change the exit code.
    pub(super) of_configuration: usize,
}

impl Summary<'_> {
    /// The last line. It must not read as "all is well" if an earlier line says otherwise.
    pub(super) fn totals(&self) -> String {
        let refusals = counted(self.count(Level::Refusal), "refusal");
        let warnings = counted(
            self.count(Level::Warning) + self.of_configuration,
            "warning",
        );
        let mut line = format!("{refusals}, {warnings}");
        if self.of_configuration > 0 {
            line += &format!(" ({} about the configuration)", self.of_configuration);
        }
        let with_code = |code| {
            self.findings
                .iter()
                .filter(|finding| finding.code == code)
                .count()
        };
        let mismatches = with_code(Code::SampleMismatch);
        if mismatches > 0 {
            line += &format!(
                "; the sample shows {} (sample_mismatch)",
                counted(mismatches, "possible mistake")
            );
        }
        if with_code(Code::SampleMissing) > 0 {
            line += "; rules and paths were not tried (sample_missing)";
        }
        line
    }

    pub(super) fn json(&self) -> Map<String, Value> {
        let list = self.findings.iter().map(|finding| {
            json!({
                "code": finding.code.as_str(),
                "level": finding.level.as_str(),
                "seen": finding.seen,
                "remedy": finding.remedy,
            })
        });
        Map::from_iter([
            ("findings".into(), list.collect()),
            ("refusals".into(), self.count(Level::Refusal).into()),
            ("warnings".into(), self.count(Level::Warning).into()),
            (
                "configuration_warnings".into(),
                self.of_configuration.into(),
            ),
        ])
    }

    fn count(&self, level: Level) -> usize {
        let findings = self.findings.iter();
        findings.filter(|finding| finding.level == level).count()
    }
}

pub(super) fn in_lines(findings: &[Finding]) -> impl Iterator<Item = String> {
    let findings = findings.iter();
    findings.map(|finding| on_one_line(&finding.to_string()) + "\n")
}

pub(super) fn exit_code(findings: &[Finding]) -> u8 {
    match findings.iter().map(|finding| finding.level).max() {
        None | Some(Level::Info) => 0,
        Some(Level::Warning) => EXIT_WARNINGS,
        Some(Level::Refusal) => EXIT_CONFIG,
    }
}
