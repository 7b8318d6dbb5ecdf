//! The end of `explain`, which `run --dry-run` prints too: the verdict on a message, what follows from
//! it, and what the destination gets.

use jetsink_base::text::on_one_line;
use jetsink_config::Settings;
use jetsink_dead_letter::Format as LetterFormat;
use jetsink_message::envelope::Envelope;
use jetsink_operations::finding::{FindingOutcome, FindingReport};
use jetsink_operations::preview::{PreviewKeys, PreviewStages, Previewer};
use jetsink_sinks_contract::{SinkInput, TableRows};

use super::{input, row};

/// The result of all stages and of the sink's settings.
pub(crate) struct Verdict {
    pub(super) finding: FindingReport,
    pub(super) then: String,
    pub(super) input: SinkInput,
    pub(super) table: TableRows,
}

impl Verdict {
    pub(crate) fn of(settings: &Settings, envelope: &Envelope) -> Self {
        let opened = Previewer::for_subject(
            settings,
            &envelope.subject,
            PreviewStages::All,
            PreviewKeys::ExceptEncryption,
        );
        let (finding, input, rows) = match opened {
            Ok(previewer) => {
                let shown = previewer.show(envelope.clone());
                ((&shown.outcome).into(), shown.input, shown.rows)
            }
            Err(error) => (
                FindingReport::cannot_judge(&error),
                SinkInput::default(),
                None,
            ),
        };
        let then = if rows.as_ref().is_some_and(|found| found.rows.is_empty()) {
            "it is acknowledged without a row, since it has no items".to_owned()
        } else if input.parts.iter().any(|part| part.name == "url") {
            // The log's name of the destination hides more of the URL than the preview needs to.
            format!("the {} sink sends this request", settings.sink.name())
        } else {
            consequence(settings, finding.result)
        };
        Self {
            finding,
            then,
            input,
            table: rows.unwrap_or_default(),
        }
    }

    pub(crate) const fn is_permitted(&self) -> bool {
        matches!(
            self.finding.result,
            FindingOutcome::Passes | FindingOutcome::Warns
        )
    }

    pub(crate) fn text(&self) -> String {
        let finding = &self.finding;
        let verdict = match finding.result {
            FindingOutcome::Passes => "permitted".to_owned(),
            FindingOutcome::Warns => format!("permitted with a warning{}", finding.because()),
            FindingOutcome::Fails => format!("rejected{}", finding.because()),
            FindingOutcome::Skipped | FindingOutcome::NotReached | FindingOutcome::CannotJudge => {
                finding.on_one_line()
            }
        };
        let then = on_one_line(&self.then);
        let mut text = format!("verdict         {verdict}\nthen            {then}\n");
        // The row of a search index only repeats the index and the id.
        if !self.input.parts.iter().any(|part| part.name == "id") {
            text.push_str(&row::text(self.table.table.as_deref(), &self.table.rows));
        }
        if !self.input.parts.is_empty() {
            text.push_str(&format!("\n{}", input::text(&self.input)));
        }
        text
    }
}

/// What happens to the message after the gate.
fn consequence(settings: &Settings, result: FindingOutcome) -> String {
    match (result, &settings.dead_letter) {
        (FindingOutcome::Passes | FindingOutcome::Warns, _) => {
            format!(
                "the {} sink writes it {}",
                settings.sink.name(),
                settings.sink_facts().destination
            )
        }
        (FindingOutcome::Skipped, _) => "it is acknowledged and counted, and not stored".into(),
        (FindingOutcome::Fails, None) => {
            "it stays unacknowledged on the stream and jetsink is not ready; set dead_letter.subject to store a dead letter instead".into()
        }
        (FindingOutcome::Fails, Some(letters)) => {
            let format = match letters.record.format {
                LetterFormat::Json => "json",
                LetterFormat::Original => "original",
            };
            let stream = letters
                .stream
                .as_ref()
                .map_or_else(String::new, |stream| format!(" (stream {stream})"));
            let settled = if settings.delivery.ack_term_after_publish {
                "terminated"
            } else {
                "acknowledged"
            };
            format!(
                "its dead letter is published to {}{stream} in format {format}; then it is {settled}",
                letters.subject
            )
        }
        (FindingOutcome::NotReached | FindingOutcome::CannotJudge, _) => {
            "the daemon would not start on this machine until the error above is corrected".into()
        }
    }
}
