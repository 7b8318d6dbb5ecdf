//! Formats dead letters as a table or as JSON.

use jetsink_base::reason::ReasonCode;
use jetsink_base::terminal::{self, USUAL_COLUMNS, shortened};
use jetsink_base::text::{json_for_terminal, on_one_line};
use jetsink_operations::dead_letters::letter::Letter;
use serde_json::Value;

use crate::output::Format;

/// Columns that the wide table needs, with a short subject.
const WIDE_COLUMNS: usize = 148;
/// Room for the longest name that jetsink derives for a durable.
const DURABLE_WIDTH: usize = 26;
/// The narrow table shortens no durable or subject below this width.
const MIN_WIDTH: usize = 11;
/// How much of an application's reason the wide table shows.
const MAX_ERROR_CHARACTERS: usize = 80;

/// How dead letters are written. A narrow terminal gets fewer columns, since each letter would take two lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    Wide,
    Narrow { columns: usize },
    Json,
}

impl Layout {
    pub(super) fn new(format: Format) -> Self {
        match (format, terminal::columns()) {
            (Format::Json, _) => Self::Json,
            (Format::Text, Some(columns)) if columns < WIDE_COLUMNS => Self::Narrow { columns },
            (Format::Text, _) => Self::Wide,
        }
    }

    /// The heading of the table.
    pub(super) fn head(self) -> String {
        match self {
            Self::Wide => format!(
                "     SEQ  REJECTED (UTC)        STAGE         REASON                     BYTES  ORIGINAL              {:<DURABLE_WIDTH$}  SUBJECT\n",
                "DURABLE"
            ),
            Self::Narrow { columns } => {
                narrow_row(
                    ["SEQ", "REJECTED (UTC)", "REASON", "DURABLE", "SUBJECT"],
                    columns,
                ) + "\n"
            }
            Self::Json => String::new(),
        }
    }

    /// The line of a dead letter.
    pub(super) fn line(self, letter: &Letter) -> String {
        let summary = &letter.summary;
        let sequence = letter.sequence;
        let at = letter.rejected_at().rfc3339_seconds();
        let reason = on_one_line(letter.reason());
        let subject = on_one_line(&summary.subject);
        let durable = on_one_line(summary.consumer.as_deref().unwrap_or("-"));
        let mut line = match self {
            Self::Wide => {
                let stage = on_one_line(summary.stage.as_deref().unwrap_or("-"));
                let bytes = summary
                    .body_bytes
                    .map_or_else(|| "-".to_owned(), |bytes| bytes.to_string());
                let original = match (&summary.stream, summary.stream_sequence) {
                    (Some(stream), Some(sequence)) => on_one_line(&format!("{stream}/{sequence}")),
                    _ => "-".to_owned(),
                };
                format!(
                    "{sequence:>8}  {at}  {stage:<12}  {reason:<22}  {bytes:>8}  {original:<20}  {durable:<DURABLE_WIDTH$}  {subject}"
                )
            }
            Self::Narrow { columns } => {
                let minute = letter
                    .rejected_at()
                    .strftime("%Y-%m-%d %H:%M")
                    .unwrap_or(at);
                narrow_row(
                    [&sequence.to_string(), &minute, &reason, &durable, &subject],
                    columns,
                )
            }
            Self::Json => return json_line(letter.facts()),
        };
        if letter.is_incomplete() {
            line.push_str("  (a part is missing)");
        } else if !summary.has_body {
            line.push_str("  (without its payload)");
        } else if summary.is_encrypted {
            line.push_str("  (encrypted)");
        }
        let of_terms = [ReasonCode::TerminatedElsewhere, ReasonCode::MessageLost];
        if let Some(error) = &summary.error
            && self == Self::Wide
            && of_terms.iter().any(|code| code.as_str() == reason)
        {
            line.push_str("  ");
            line.extend(on_one_line(error).chars().take(MAX_ERROR_CHARACTERS));
        }
        line.push('\n');
        line
    }
}

/// Fits a row into the terminal, by shortening the durable and the subject.
fn narrow_row([sequence, at, reason, durable, subject]: [&str; 5], columns: usize) -> String {
    let width = (MIN_WIDTH + columns.saturating_sub(USUAL_COLUMNS) / 2).min(DURABLE_WIDTH);
    let durable = shortened(durable, width);
    let start = format!("{sequence:>6}  {at:<16}  {reason:<22}  {durable:<width$}  ");
    let room = columns.saturating_sub(start.chars().count());
    start + &shortened(subject, room.max(MIN_WIDTH))
}

/// One line of JSON.
pub(super) fn json_line(object: impl Into<Value>) -> String {
    format!("{}\n", json_for_terminal(&object.into().to_string()))
}
