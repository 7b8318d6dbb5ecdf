//! Where a command reports to: the terminal, or a transcript that the browser console shows.

use std::io::{self, BufWriter, IsTerminal as _, Write};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::fs::{FileType, fstat};
use tokio::time::Instant;

use crate::cli::output::{on_one_line, to_stderr};
use crate::cli::progress::Progress;

/// A phase that takes less time shows no progress on a terminal.
const SHOWN_AFTER: Duration = Duration::from_secs(1);
const REDRAW_EVERY: Duration = Duration::from_millis(200);
/// Notes about single dead letters. Further ones are only counted.
const MAX_NOTES: usize = 20;
/// Lines that a transcript keeps.
const MAX_LINES: usize = 100;

/// One part of a command's work, and how much of it is done.
#[derive(Clone, Copy, Debug)]
pub(super) struct Phase {
    pub(super) name: &'static str,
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

/// What a command would have written to standard error.
#[derive(Clone, Debug, Default)]
pub(super) struct Transcript {
    pub(super) phase: Option<Phase>,
    pub(super) lines: Vec<String>,
}

/// Writes the result, and beside it notes and progress. Both may go to one terminal, so the
/// progress line is hidden while anything else is written.
pub(super) struct Reporter {
    answer: BufWriter<Box<dyn Write + Send + Sync>>,
    is_answer_on_terminal: bool,
    display: Display,
    phase: Option<Phase>,
    redrawn: Instant,
    notes: usize,
}

enum Display {
    /// Standard error, without progress.
    Plain,
    /// Standard error is a terminal that only jetsink writes to.
    Terminal {
        progress: Option<Progress>,
        is_drawn: bool,
    },
    Recorded(Arc<Mutex<Transcript>>),
}

impl Display {
    fn suspend<T>(&self, write: impl FnOnce() -> T) -> T {
        match self {
            Self::Terminal {
                progress: Some(progress),
                is_drawn: true,
            } => progress.suspend(write),
            Self::Plain | Self::Terminal { .. } | Self::Recorded(_) => write(),
        }
    }
}

impl Reporter {
    /// Reports on standard output and standard error.
    pub(super) fn new() -> Self {
        // Behind a pipe, a pager may use the terminal.
        let is_pipe = fstat(io::stdout())
            .is_ok_and(|stdout| FileType::from_raw_mode(stdout.st_mode) == FileType::Fifo);
        let display = if io::stderr().is_terminal() && !is_pipe {
            Display::Terminal {
                progress: None,
                is_drawn: false,
            }
        } else {
            Display::Plain
        };
        Self {
            answer: BufWriter::new(Box::new(io::stdout())),
            is_answer_on_terminal: io::stdout().is_terminal(),
            display,
            phase: None,
            redrawn: Instant::now(),
            notes: 0,
        }
    }

    /// Reports notes and progress into a transcript.
    pub(super) fn recording(transcript: Arc<Mutex<Transcript>>) -> Self {
        Self {
            answer: BufWriter::new(Box::new(io::sink())),
            is_answer_on_terminal: false,
            display: Display::Recorded(transcript),
            phase: None,
            redrawn: Instant::now(),
            notes: 0,
        }
    }

    /// Writes the answer to this file instead of standard output.
    pub(super) fn answer_to(&mut self, file: impl Write + Send + Sync + 'static) {
        self.answer = BufWriter::new(Box::new(file));
        self.is_answer_on_terminal = false;
    }

    /// Writes whole lines of the answer.
    pub(super) fn answer(&mut self, text: &str) -> io::Result<()> {
        let overflows = self.answer.buffer().len() + text.len() >= self.answer.capacity();
        let mut write = || self.answer.write_all(text.as_bytes());
        if overflows && self.is_answer_on_terminal {
            self.display.suspend(write)
        } else {
            write()
        }
    }

    /// Ends the phase, and makes sure that the answer is written.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.end_phase();
        self.answer.flush()
    }

    /// Begins a phase, such as "redriving". It ends with the next phase or [`Self::flush`].
    pub(super) fn begin(&mut self, name: &'static str, total: Option<u64>) {
        self.end_phase();
        self.phase = Some(Phase {
            name,
            stall: None,
            done: 0,
            total,
            began: Instant::now(),
        });
        match &mut self.display {
            Display::Plain => {}
            Display::Terminal { progress, .. } => *progress = Some(Progress::begin(name, total)),
            Display::Recorded(transcript) => transcript.lock().phase = self.phase,
        }
    }

    /// Reports how much of the phase is done.
    pub(super) fn so_far(&mut self, done: u64) -> io::Result<()> {
        if let Some(phase) = &mut self.phase {
            phase.done = done.min(phase.total.unwrap_or(u64::MAX));
            phase.stall = None;
        }
        self.redraw()
    }

    /// Shows why the phase does not advance, until the next [`Self::so_far`].
    pub(super) fn stalls(&mut self, why: &'static str) -> io::Result<()> {
        if let Some(phase) = &mut self.phase {
            phase.stall = Some(why);
        }
        self.redraw()
    }

    fn redraw(&mut self) -> io::Result<()> {
        if self.redrawn.elapsed() < REDRAW_EVERY {
            return Ok(());
        }
        self.redrawn = Instant::now();
        if self.is_answer_on_terminal && !self.answer.buffer().is_empty() {
            self.display.suspend(|| self.answer.flush())?;
        } else {
            self.answer.flush()?;
        }
        match (&mut self.display, self.phase) {
            (
                Display::Terminal {
                    progress: Some(progress),
                    is_drawn,
                },
                Some(phase),
            ) if phase.began.elapsed() >= SHOWN_AFTER => {
                *is_drawn = true;
                progress.set(phase.done);
                progress.rename(phase.label());
            }
            (Display::Recorded(transcript), phase) => transcript.lock().phase = phase,
            (Display::Plain | Display::Terminal { .. }, _) => {}
        }
        Ok(())
    }

    fn end_phase(&mut self) {
        self.phase = None;
        if let Display::Terminal { progress, is_drawn } = &mut self.display {
            (*progress, *is_drawn) = (None, false);
        }
    }

    /// Writes a note about one dead letter, without characters that control a terminal.
    pub(super) fn note(&mut self, text: &str) {
        self.notes += 1;
        if self.notes <= MAX_NOTES {
            self.say(&format!("{}\n", on_one_line(text)));
        } else if self.notes == MAX_NOTES + 1 {
            self.say("further ones are only counted\n");
        }
    }

    /// Writes lines for the operator.
    pub(super) fn say(&mut self, text: &str) {
        if let Display::Recorded(transcript) = &self.display {
            let lines = &mut transcript.lock().lines;
            let room = MAX_LINES.saturating_sub(lines.len());
            lines.extend(text.lines().take(room).map(str::to_owned));
        } else {
            self.log(text);
        }
    }

    /// Writes lines to standard error, also where the rest is recorded.
    pub(super) fn log(&self, text: &str) {
        self.display.suspend(|| to_stderr(text));
    }
}

/// Erases the progress line before the rest of the answer, or an error, is written.
impl Drop for Reporter {
    fn drop(&mut self) {
        self.end_phase();
    }
}
