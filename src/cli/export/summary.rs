//! What an export says at its end, on standard error.

use std::time::Duration;

use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_base::subject::SubjectPattern;
use jetsink_base::terminal::{self, USUAL_COLUMNS, wrap};
use jetsink_base::text::{counted, on_one_line};
use jetsink_jetstream::api::nanoseconds;
use jetsink_nats::Removed;
use jetsink_operations::export::{ExportRange, ExportReport};

use super::output_flags::OutputFlags;

/// An export that has reached its end, with what was asked for.
pub(super) struct Summary<'a> {
    pub(super) report: &'a ExportReport,
    pub(super) range: &'a ExportRange,
    pub(super) subjects: &'a [SubjectPattern],
    pub(super) output: &'a OutputFlags,
    /// A terminal gets shorter lines, which are wrapped between words.
    pub(super) is_for_terminal: bool,
    pub(super) elapsed: Duration,
}

impl Summary<'_> {
    pub(super) fn text(&self) -> String {
        let mut lines = Vec::new();
        // As with `| head`: the counts would not say what the reader has got.
        if !self.report.written.is_pipe_closed {
            lines.push(self.counts());
            lines.extend(self.empty_range());
            lines.extend(self.missing_start());
            lines.extend(self.missing_end());
            lines.extend(self.remarks_on_values());
            lines.extend(self.json_lines());
        }
        lines.extend(self.rejections());
        lines.extend(self.removals());
        if self.is_for_terminal {
            let width = terminal::columns().unwrap_or(USUAL_COLUMNS);
            lines = lines
                .iter()
                .flat_map(|line| wrap(line.split(' '), width))
                .collect();
        }
        lines.iter().map(|line| on_one_line(line) + "\n").collect()
    }

    fn counts(&self) -> String {
        let ExportReport {
            stream,
            sequences,
            written,
            ..
        } = self.report;
        let exported = counted(written.exported, "message");
        let mut text = format!("Exported {exported} of stream {}", stream.config.name);
        if !sequences.is_empty() && !self.range.follows {
            text.push_str(&format!(
                " (sequences {}..{})",
                sequences.start(),
                sequences.end()
            ));
        }
        if !self.is_for_terminal || self.output.path().is_some() {
            text.push_str(&format!(" to {}", self.output.name()));
        }
        if !self.is_for_terminal {
            text.push_str(&format!(" in {:.1} s", self.elapsed.as_secs_f64()));
        }
        if written.skipped > 0 {
            text.push_str(&format!("; {} skipped", written.skipped));
        }
        if written.lacking_field > 0 {
            text.push_str(&format!(
                ", of which {} lacked a field of --where",
                written.lacking_field
            ));
        }
        text + "."
    }

    /// Why nothing was selected. It is usually a typing error or a time zone.
    fn empty_range(&self) -> Option<String> {
        let ExportReport {
            stream,
            sequences,
            written,
            ..
        } = self.report;
        if written.exported > 0 || written.skipped > 0 || !written.rejected.is_empty() {
            return None;
        }
        if self.range.follows || self.range.last == Some(0) {
            return None;
        }
        if stream.state.messages == 0 {
            return Some("The stream is empty.".into());
        }
        if self.range.last_per_subject && !sequences.is_empty() {
            return Some("No selected subject has a current value.".into());
        }
        if !(sequences.is_empty() || self.subjects.is_empty()) {
            let mut text = "No message of the range has a selected subject.".to_owned();
            if !stream.config.subjects.is_empty() {
                let captured = stream.config.subjects.join(", ");
                text.push_str(&format!(" The stream captures {captured}"));
            }
            return Some(text);
        }
        let mut text = "No message is selected".to_owned();
        if let Some(since) = self.range.since {
            text.push_str(&format!(" since {}", since.rfc3339_seconds()));
        }
        if let Some(until) = self.range.until {
            text.push_str(&format!(" before {}", until.rfc3339_seconds()));
        }
        Some(format!(
            "{text}. The stream has the sequences {}..{}, from {} on.",
            stream.state.first_seq,
            stream.state.last_seq,
            self.oldest().rfc3339_seconds()
        ))
    }

    /// The user has named a start, and the stream has removed messages that may have come after it.
    fn missing_start(&self) -> Option<String> {
        let state = &self.report.stream.state;
        let first_wanted = *self.range.sequences.start();
        let is_named = self.range.since.is_some() || first_wanted > 0;
        let is_earlier = first_wanted.max(1) < state.first_seq
            && self.range.since.is_none_or(|since| since < self.oldest());
        (is_named && is_earlier && state.messages > 0).then(|| {
            format!(
                "Note: the stream no longer has the messages before sequence {} ({}).",
                state.first_seq,
                self.oldest().rfc3339_seconds()
            )
        })
    }

    /// The user has named an end that the stream has not reached.
    fn missing_end(&self) -> Option<String> {
        let last = self.report.stream.state.last_seq;
        let last_wanted = *self.range.sequences.end();
        let is_later = last_wanted > last
            && self
                .range
                .until
                .is_none_or(|until| until > SystemClock.now());
        (self.range.has_end() && is_later).then(|| {
            format!(
                "Note: the stream ends at sequence {last}, before the end of the range. A later \
                 export can have more messages."
            )
        })
    }

    fn remarks_on_values(&self) -> Vec<String> {
        let written = &self.report.written;
        let mut lines = Vec::new();
        if written.escaped > 0 {
            lines.push(format!(
                "Escaped {} with a leading apostrophe, so that a spreadsheet runs no formula.",
                counted(written.escaped, "value")
            ));
        }
        if written.violations > 0 {
            let messages = counted(written.violations, "exported message");
            lines.push(format!(
                "Warning: a policy in mode warn found violations in {messages}."
            ));
        }
        lines.extend(
            written
                .unmatched_masks
                .iter()
                .map(|warning| format!("Warning: {warning}.")),
        );
        if written.exported > 0 {
            let columns = written.empty_columns.iter();
            lines.extend(
                columns.map(|name| format!("Warning: column {name} has no value in any row.")),
            );
        }
        lines
    }

    /// The extension `.json` suggests one document, and a JSON parser stops at the second line.
    fn json_lines(&self) -> Option<String> {
        let name = self.output.path()?.to_string_lossy().to_lowercase();
        let is_json = [".json", ".json.gz", ".json.zst"]
            .iter()
            .any(|extension| name.ends_with(extension));
        (is_json && self.report.written.exported > 1).then(|| {
            "Note: the file has a line of JSON for each message; jq -s makes one array.".to_owned()
        })
    }

    fn rejections(&self) -> Option<String> {
        let rejected = &self.report.written.rejected;
        let total: u64 = rejected.values().sum();
        let reasons = rejected
            .iter()
            .map(|(reason, count)| format!("{count} {reason}"));
        let reasons: Vec<_> = reasons.collect();
        (total > 0).then(|| {
            format!(
                "The export lacks {}: {}. No dead letters were made.",
                counted(total, "rejected message"),
                reasons.join(", ")
            )
        })
    }

    fn removals(&self) -> Option<String> {
        match self.report.removed {
            Removed::NoneSeen => None,
            Removed::AtLeast(count) => Some(format!(
                "The export lacks at least {} that the stream removed during the read.",
                counted(count, "message")
            )),
            Removed::Possibly => Some(
                "The export may lack messages: the stream removed or replaced messages while \
                 they were read."
                    .into(),
            ),
        }
    }

    fn oldest(&self) -> Timestamp {
        Timestamp(nanoseconds(&self.report.stream.state.first_ts))
    }
}
