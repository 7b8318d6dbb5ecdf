//! Writes to the terminal: dead letters as a table or as JSON, notes about single letters, and the progress of long work.

use std::io::{self, BufWriter, IsTerminal as _, Write};
use std::time::Duration;

use rustix::fs::{FileType, fstat};
use rustix::termios::tcgetwinsize;
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use super::letters::Letter;
use crate::base::clock::Timestamp;
pub(super) use crate::cli::output::on_one_line as visible;
use crate::cli::output::{Format, json_for_terminal, to_stderr};

/// Work that takes less time shows no progress.
const SOON: Duration = Duration::from_secs(1);
const EVERY: Duration = Duration::from_millis(200);
/// Notes about single dead letters. Further ones are only counted.
const NOTES: usize = 20;
/// Columns that the wide table needs, with a short subject.
const WIDE: u16 = 120;

/// Writes the answer, and below it the notes and the progress on standard error. Both may be the same terminal, so the line of
/// progress is removed before anything else is written.
pub(super) struct Console {
    answer: BufWriter<Box<dyn Write + Send + Sync>>,
    began: Instant,
    drawn: Instant,
    /// Standard error is a terminal that only jetsink writes to. If standard output is a pipe, a pager may use the terminal.
    is_watched: bool,
    shows_progress: bool,
    notes: usize,
}

impl Console {
    pub(super) fn new() -> Self {
        let now = Instant::now();
        let stdout = fstat(io::stdout());
        let is_pipe =
            stdout.is_ok_and(|own| FileType::from_raw_mode(own.st_mode) == FileType::Fifo);
        Self {
            answer: BufWriter::new(Box::new(io::stdout())),
            began: now,
            drawn: now,
            is_watched: io::stderr().is_terminal() && !is_pipe,
            shows_progress: false,
            notes: 0,
        }
    }

    /// Writes the answer to this file instead of standard output.
    pub(super) fn answer_to(&mut self, file: impl Write + Send + Sync + 'static) {
        self.answer = BufWriter::new(Box::new(file));
    }

    /// Writes whole lines of the answer.
    pub(super) fn answer(&mut self, text: &str) -> io::Result<()> {
        self.clear();
        self.answer.write_all(text.as_bytes())
    }

    /// Makes sure that the answer is written.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.clear();
        self.answer.flush()
    }

    /// Shows how much is done, when the work takes long and a person can see it. `of` is 0 where the total is not known.
    pub(super) fn so_far(&mut self, done: u64, of: u64) -> io::Result<()> {
        let now = Instant::now();
        if now.duration_since(self.drawn) < EVERY {
            return Ok(());
        }
        self.drawn = now;
        self.answer.flush()?;
        if self.is_watched && now.duration_since(self.began) >= SOON {
            self.shows_progress = true;
            let total = if of > 0 {
                format!(" of {of}")
            } else {
                String::new()
            };
            to_stderr(&format!("\r{done}{total}\x1b[K"));
        }
        Ok(())
    }

    /// Writes a note about one dead letter, without characters that control a terminal.
    pub(super) fn note(&mut self, text: &str) {
        self.notes += 1;
        if self.notes <= NOTES {
            self.say(&format!("{}\n", visible(text)));
        } else if self.notes == NOTES + 1 {
            self.say("further ones are only counted\n");
        }
    }

    /// Writes lines to standard error.
    pub(super) fn say(&mut self, text: &str) {
        self.clear();
        to_stderr(text);
    }

    /// Removes the line of progress.
    fn clear(&mut self) {
        if std::mem::take(&mut self.shows_progress) {
            to_stderr("\r\x1b[K");
        }
    }
}

/// Removes the progress, so that an error has a line of its own.
impl Drop for Console {
    fn drop(&mut self) {
        self.clear();
    }
}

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
