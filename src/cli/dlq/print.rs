//! Formats dead letters as a table or as JSON.

use std::io;

use rustix::termios::tcgetwinsize;
use serde_json::{Map, Value, json};

use super::letters::Letter;
use crate::base::clock::Timestamp;
pub(super) use crate::cli::output::on_one_line as visible;
use crate::cli::output::{Format, json_for_terminal};

/// Columns that the wide table needs, with a short subject.
const WIDE: u16 = 120;

/// How dead letters are written. A narrow terminal gets fewer columns, since each letter would take two lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    Wide,
    Narrow,
    Json,
}

impl Layout {
    pub(super) fn new(format: Format) -> Self {
        match (format, tcgetwinsize(io::stdout())) {
            (Format::Json, _) => Self::Json,
            (Format::Text, Ok(size)) if (1..WIDE).contains(&size.ws_col) => Self::Narrow,
            (Format::Text, _) => Self::Wide,
        }
    }

    /// The heading of the table.
    pub(super) const fn head(self) -> &'static str {
        match self {
            Self::Wide => {
                "     SEQ  REJECTED (UTC)       STAGE         REASON                    BYTES  ORIGINAL              SUBJECT\n"
            }
            Self::Narrow => "     SEQ  REJECTED (UTC)       REASON                  SUBJECT\n",
            Self::Json => "",
        }
    }

    /// The line of a dead letter.
    pub(super) fn line(self, letter: &Letter) -> String {
        let summary = &letter.summary;
        let sequence = letter.sequence;
        let at = seconds(summary.failed_at.unwrap_or(letter.stored_at));
        let (reason, subject) = (visible(letter.reason()), visible(&summary.subject));
        let mut line = match self {
            Self::Wide => {
                let stage = visible(summary.stage.as_deref().unwrap_or("-"));
                let bytes = summary
                    .body_bytes
                    .map_or_else(|| "-".to_owned(), |bytes| bytes.to_string());
                let original = match (&summary.stream, summary.stream_sequence) {
                    (Some(stream), Some(sequence)) => visible(&format!("{stream}/{sequence}")),
                    _ => "-".to_owned(),
                };
                format!(
                    "{sequence:>8}  {at}  {stage:<12}  {reason:<22}  {bytes:>8}  {original:<20}  {subject}"
                )
            }
            Self::Narrow => format!("{sequence:>8}  {at}  {reason:<22}  {subject}"),
            Self::Json => return json_line(object(letter)),
        };
        if letter.is_incomplete() {
            line.push_str("  (a part is missing)");
        } else if !summary.has_body {
            line.push_str("  (without its body)");
        } else if summary.is_encrypted {
            line.push_str("  (encrypted)");
        }
        line.push('\n');
        line
    }
}

/// The time in UTC, without fractions of a second.
pub(super) fn seconds(at: Timestamp) -> String {
    let mut text = at.rfc3339();
    text.truncate(19);
    text.push('Z');
    text
}

/// One line of JSON.
pub(super) fn json_line(object: impl Into<Value>) -> String {
    format!("{}\n", json_for_terminal(&object.into().to_string()))
}

/// The facts of a dead letter by their names. A missing fact is null.
pub(super) fn object(letter: &Letter) -> Map<String, Value> {
    let own = [
        ("sequence", json!(letter.sequence)),
        ("second_part_sequence", json!(letter.others.first())),
        ("incomplete", json!(letter.is_incomplete())),
        ("dead_letter_stored_at", json!(letter.stored_at.rfc3339())),
    ];
    let summary = json!(letter.summary);
    let facts = summary.as_object().cloned().unwrap_or_default();
    facts
        .into_iter()
        .chain(own.map(|(name, value)| (name.to_owned(), value)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_end_at_the_second() {
        assert_eq!(
            seconds(Timestamp(1_796_078_187_322_511_484)),
            "2026-11-30T22:36:27Z"
        );
    }
}
