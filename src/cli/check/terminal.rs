//! The findings of `jetsink check --connect` for a terminal: problems first, and no routine facts.

use jetsink_base::terminal::{Colours, Tone, wrap};
use jetsink_base::text::on_one_line;
use jetsink_config::Settings;
use jetsink_diagnostics::{Code, Finding, Level};

/// Findings for information that often mean a mistake, or that a part was not checked.
const WORTH_A_LOOK: [Code; 12] = [
    Code::DeadLetterNotConfigured,
    Code::DurableToBeChanged,
    Code::DurableUnwatched,
    Code::IndexOfRecords,
    Code::NotSeen,
    Code::ParameterType,
    Code::PermissionMissing,
    Code::PipelineMissing,
    Code::SampleMismatch,
    Code::SampleMissing,
    Code::SinkDown,
    Code::TriggersUnseen,
];

/// The terminal of standard output.
#[derive(Clone, Copy)]
pub(super) struct Screen {
    pub(super) columns: usize,
    pub(super) colours: Colours,
}

impl Screen {
    /// The problems with their remedies, and the counts of the sample. Without problems, also what
    /// was checked. `settings` is `None` for a file that is not valid.
    pub(super) fn report(self, settings: Option<&Settings>, findings: &[Finding]) -> String {
        let deserves_line = |finding: &&Finding| {
            finding.level > Level::Info || WORTH_A_LOOK.contains(&finding.code)
        };
        let mut shown: Vec<_> = findings.iter().filter(deserves_line).collect();
        shown.sort_by_key(|finding| std::cmp::Reverse(finding.level));
        let mut text: String = shown.iter().map(|finding| self.problem(finding)).collect();
        let has_passed = shown.iter().all(|finding| {
            finding.level == Level::Info
                && ![Code::SinkDown, Code::SampleMismatch].contains(&finding.code)
        });
        for finding in findings
            .iter()
            .filter(|finding| finding.code == Code::Sample)
        {
            text.push_str(&self.paragraph(
                if has_passed {
                    Tone::Good
                } else {
                    Tone::Warning
                },
                "·",
                &finding.seen,
            ));
        }

        if let Some(settings) = settings.filter(|_| has_passed) {
            for part in parts(settings) {
                text.push_str(&self.paragraph(Tone::Good, "✓", &part));
            }
        }
        text
    }

    fn problem(self, finding: &Finding) -> String {
        let (tone, mark) = match finding.level {
            Level::Refusal => (Tone::Bad, "✗"),
            Level::Warning => (Tone::Warning, "!"),
            Level::Info => (Tone::Warning, "?"),
        };
        let seen = format!("{} ({})", finding.seen, finding.code.as_str());
        let mut text = self.paragraph(tone, mark, &seen);
        if !finding.remedy.is_empty() {
            text.push_str(&self.paragraph(tone, "  →", &finding.remedy));
        }
        text
    }

    /// Wraps a text beside its mark.
    fn paragraph(self, tone: Tone, mark: &str, text: &str) -> String {
        let indent = mark.chars().count() + 1;
        let width = self.columns.saturating_sub(indent + 1);
        let lines = text
            .lines()
            .flat_map(|line| wrap(on_one_line(line).split(' '), width));
        let separator = format!("\n{}", " ".repeat(indent));
        let text = lines.collect::<Vec<_>>().join(&separator);
        format!("{} {text}\n", self.colours.paint(tone, mark))
    }
}

fn parts(settings: &Settings) -> Vec<String> {
    let consumer = &settings.consumer;
    let mut parts = vec![format!(
        "stream {}, durable {}",
        consumer.stream, consumer.durable
    )];
    if !consumer.watches() {
        parts.push(format!("writing {}", settings.sink_facts().destination));
    }
    if settings.dead_letter.is_some() {
        parts.push("dead-letter stream".into());
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_come_first_with_their_remedies() {
        let screen = Screen {
            columns: 30,
            colours: Colours::default(),
        };
        let findings = [
            Finding::info(Code::StreamState, "7 messages"),
            Finding::info(Code::Sample, "7 kept"),
            Finding::info(Code::SampleMismatch, "no email"),
            Finding::refusal(Code::StreamMissing, "there is no stream A", "create it"),
        ];
        assert_eq!(
            screen.report(None, &findings),
            "✗ there is no stream A\n  (stream_missing)\n  → create it\n? no email (sample_mismatch)\n· 7 kept\n"
        );
    }
}
