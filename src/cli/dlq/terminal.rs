//! Where a command writes its result, its notes and its progress.

use std::io::{self, BufWriter, IsTerminal as _, Stdout, Write as _};
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::text::on_one_line;
use jetsink_operations::dead_letters::session::Reporter;
use jetsink_operations::progress::ProgressReporter;
use parking_lot::Mutex;
use rustix::fs::{FileType, fstat};
use tokio::time::Instant;

use crate::output::try_to_stderr;
use crate::progress::Progress as Bar;

/// A phase that takes less time shows no progress.
const PROGRESS_DELAY: Duration = Duration::from_secs(1);
const REDRAW_INTERVAL: Duration = Duration::from_millis(200);
/// Notes about single dead letters. Further ones are only counted.
const MAX_NOTES: usize = 20;

/// Writes the result to standard output, and notes and progress to standard error. Both may go to
/// one terminal, so the progress line is hidden while anything else is written.
pub(crate) struct Terminal(Mutex<Screen>);

struct Screen {
    /// Dropped first, so that the progress line is erased before the rest of the response is written.
    phase: Option<Phase>,
    stdout: BufWriter<Stdout>,
    is_stdout_terminal: bool,
    /// Standard error is a terminal that only jetsink writes to.
    shows_progress: bool,

    redrawn: Instant,
    notes: usize,
}

/// A phase with a progress line.
struct Phase {
    name: &'static str,
    total: Option<u64>,
    began: Instant,
    bar: Bar,
    done: u64,
    is_drawn: bool,
}

impl Terminal {
    pub(crate) fn shared() -> Arc<Self> {
        // Behind a pipe, a pager may use the terminal.
        let is_pipe = fstat(io::stdout())
            .is_ok_and(|stdout| FileType::from_raw_mode(stdout.st_mode) == FileType::Fifo);
        Arc::new(Self(Mutex::new(Screen {
            phase: None,
            stdout: BufWriter::new(io::stdout()),
            is_stdout_terminal: io::stdout().is_terminal(),
            shows_progress: io::stderr().is_terminal() && !is_pipe,
            redrawn: Instant::now(),
            notes: 0,
        })))
    }

    /// Writes whole lines of the response.
    pub(super) fn print(&self, text: &str) -> io::Result<()> {
        let mut screen = self.0.lock();
        let overflows = screen.stdout.buffer().len() + text.len() >= screen.stdout.capacity();
        if overflows {
            screen.write_stdout(|stdout| stdout.write_all(text.as_bytes()))
        } else {
            screen.stdout.write_all(text.as_bytes())
        }
    }

    /// Ends the phase, and makes sure that the response is written.
    pub(super) fn flush(&self) -> io::Result<()> {
        let mut screen = self.0.lock();
        screen.phase = None;
        screen.stdout.flush()
    }
}

impl Screen {
    fn write_stdout(
        &mut self,
        write: impl FnOnce(&mut BufWriter<Stdout>) -> io::Result<()>,
    ) -> io::Result<()> {
        match &self.phase {
            Some(phase) if phase.is_drawn && self.is_stdout_terminal => {
                phase.bar.suspend(|| write(&mut self.stdout))
            }
            Some(_) | None => write(&mut self.stdout),
        }
    }

    /// A failure has no other place to be reported.
    fn write_stderr(&self, text: &str) {
        drop(self.try_write_stderr(text));
    }

    fn try_write_stderr(&self, text: &str) -> io::Result<()> {
        match &self.phase {
            Some(phase) if phase.is_drawn => phase.bar.suspend(|| try_to_stderr(text)),
            Some(_) | None => try_to_stderr(text),
        }
    }

    /// `stall` is what the phase is waiting for.
    fn redraw(&mut self, stall: Option<&'static str>) {
        if self.redrawn.elapsed() < REDRAW_INTERVAL {
            return;
        }
        self.redrawn = Instant::now();
        if !self.stdout.buffer().is_empty() {
            // What cannot be written stays in the buffer, so a later write reports the error.
            drop(self.write_stdout(BufWriter::flush));
        }
        if let Some(phase) = &mut self.phase
            && phase.began.elapsed() >= PROGRESS_DELAY
        {
            phase.is_drawn = true;
            phase.bar.set(phase.done);
            phase.bar.rename(stall.unwrap_or(phase.name));
        }
    }
}

impl ProgressReporter for Terminal {
    fn begin(&self, name: &'static str, total: Option<u64>) {
        let mut screen = self.0.lock();
        screen.phase = None;
        screen.phase = screen.shows_progress.then(|| Phase {
            name,
            total,
            began: Instant::now(),
            bar: Bar::begin(name, total),
            done: 0,
            is_drawn: false,
        });
    }

    fn advance(&self, done: u64) {
        let mut screen = self.0.lock();
        if let Some(phase) = &mut screen.phase {
            phase.done = done.min(phase.total.unwrap_or(u64::MAX));
        }
        screen.redraw(None);
    }

    fn stall(&self, cause: &'static str) {
        self.0.lock().redraw(Some(cause));
    }

    fn end(&self) {
        self.0.lock().phase = None;
    }

    fn note(&self, text: &str) {
        let mut screen = self.0.lock();
        screen.notes += 1;
        if screen.notes <= MAX_NOTES {
            screen.write_stderr(&format!("{}\n", on_one_line(text)));
        } else if screen.notes == MAX_NOTES + 1 {
            screen.write_stderr("further dead letters are counted, but not listed\n");
        }
    }

    fn say(&self, text: &str) {
        self.0.lock().write_stderr(&format!("{text}\n"));
    }
}

impl Reporter for Terminal {
    fn audit_lines(&self, lines: &str) -> io::Result<()> {
        self.0.lock().try_write_stderr(lines)
    }
}
