//! Keeps the progress and the notes of an operation, so that its page can show them.

use jetsink_operations::dead_letters::session::{LetterNote, Reporter};
use jetsink_operations::progress::ProgressReporter;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Log;

/// Notes about single dead letters. Further ones are only counted.
const MAX_NOTES: usize = 20;
const MAX_LINES: usize = 100;

/// One part of an operation, and how much of it is done.
#[derive(Clone, Copy, Debug)]
pub(super) struct Phase {
    name: &'static str,
    /// What the phase is waiting for, if it is.
    pub(super) stall: Option<&'static str>,
    pub(super) done: u64,
    pub(super) total: Option<u64>,
    pub(super) began: Instant,
}

impl Phase {
    pub(super) fn label(&self) -> &'static str {
        self.stall.unwrap_or(self.name)
    }
}

/// A warning, or a note about the dead letter with the sequence `letter`.
#[derive(Clone, Debug)]
pub(super) struct Line {
    pub(super) letter: Option<u64>,
    pub(super) text: String,
    /// The new dead letter of a message that was rejected again.
    pub(super) successor: Option<u64>,
}

impl From<&str> for Line {
    fn from(text: &str) -> Self {
        Self {
            letter: None,
            text: text.to_owned(),
            successor: None,
        }
    }
}

/// What an operation has reported so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Transcript {
    /// The last phase stays after its end, so that the meter does not jump back.
    pub(super) phase: Option<Phase>,
    pub(super) lines: Vec<Line>,
    notes: usize,
}

impl Transcript {
    fn push(&mut self, line: Line) {
        if self.lines.len() < MAX_LINES {
            self.lines.push(line);
        }
    }

    fn push_note(&mut self, line: Line) {
        self.notes += 1;
        if self.notes <= MAX_NOTES {
            self.push(line);
        } else if self.notes == MAX_NOTES + 1 {
            self.push("further dead letters are counted, but not listed".into());
        }
    }
}

/// Writes a [`Transcript`].
pub(super) struct Recorder {
    transcript: Mutex<Transcript>,
    log: Log,
}

impl Recorder {
    pub(super) fn new(log: Log) -> Self {
        Self {
            transcript: Mutex::default(),
            log,
        }
    }

    pub(super) fn transcript(&self) -> Transcript {
        self.transcript.lock().clone()
    }

    pub(super) fn clear(&self) {
        *self.transcript.lock() = Transcript::default();
    }
}

impl ProgressReporter for Recorder {
    fn begin(&self, name: &'static str, total: Option<u64>) {
        self.transcript.lock().phase = Some(Phase {
            name,
            stall: None,
            done: 0,
            total,
            began: Instant::now(),
        });
    }

    fn advance(&self, done: u64) {
        if let Some(phase) = &mut self.transcript.lock().phase {
            phase.done = done.min(phase.total.unwrap_or(u64::MAX));
            phase.stall = None;
        }
    }

    fn stall(&self, cause: &'static str) {
        if let Some(phase) = &mut self.transcript.lock().phase {
            phase.stall = Some(cause);
        }
    }

    fn end(&self) {}

    fn note(&self, text: &str) {
        self.transcript.lock().push_note(text.into());
    }

    fn say(&self, text: &str) {
        self.transcript.lock().push(text.into());
    }

    /// A page needs no label before a warning.
    fn warn(&self, text: &str) {
        self.say(text);
    }
}

impl Reporter for Recorder {
    fn note_letter(&self, note: &LetterNote) {
        self.transcript.lock().push_note(Line {
            letter: Some(note.sequence),
            text: note.text.clone(),
            successor: note.successor,
        });
    }

    fn audit_lines(&self, lines: &str) -> std::io::Result<()> {
        (self.log)(lines)
    }
}
