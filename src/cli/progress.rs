//! The progress of a long command: its phase, rate and time left, on standard error.

use indicatif::{HumanCount, ProgressBar, ProgressDrawTarget, ProgressState, ProgressStyle};
use jetsink_base::text::on_one_line;
use jetsink_operations::progress;
use parking_lot::Mutex;

use super::output::to_stderr;

const WITH_TOTAL: &str = "{prefix} {wide_bar} {human_pos} of {human_len}, {rate}/s, {eta} left";
const WITHOUT_TOTAL: &str = "{prefix} {human_pos}, {rate}/s";

/// One line that is redrawn in place. It shows nothing unless standard error is a terminal.
#[derive(Debug)]
pub(crate) struct Progress {
    bar: ProgressBar,
}

impl Progress {
    /// Begins a phase, such as "reading the stream". The line is erased when this value is dropped.
    pub(crate) fn begin(phase: &str, total: Option<u64>) -> Self {
        let template = total.map_or(WITHOUT_TOTAL, |_| WITH_TOTAL);
        let style = ProgressStyle::with_template(template)
            .unwrap_or_else(|_| ProgressStyle::default_bar())
            .with_key("rate", write_rate);
        let bar = ProgressBar::with_draw_target(total, ProgressDrawTarget::stderr())
            .with_style(style)
            .with_prefix(phase.to_owned());
        Self { bar }
    }

    /// Sets how much of the phase is done.
    pub(crate) fn set(&self, done: u64) {
        self.bar.set_position(done);
    }

    /// Changes the name of the phase, and keeps its position and rate.
    pub(crate) fn rename(&self, phase: &'static str) {
        self.bar.set_prefix(phase);
    }

    /// Hides the line while `write` prints something else.
    pub(crate) fn suspend<T>(&self, write: impl FnOnce() -> T) -> T {
        self.bar.suspend(write)
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

/// Shows the phases of an operation as such a line, and its notes above that line.
#[derive(Debug, Default)]
pub(super) struct TerminalProgress {
    phase: Mutex<Option<(&'static str, Progress)>>,
}

impl progress::ProgressReporter for TerminalProgress {
    fn begin(&self, phase: &'static str, total: Option<u64>) {
        self.end();
        *self.phase.lock() = Some((phase, Progress::begin(phase, total)));
    }

    fn advance(&self, done: u64) {
        if let Some((name, line)) = &*self.phase.lock() {
            line.rename(name);
            line.set(done);
        }
    }

    fn stall(&self, cause: &'static str) {
        if let Some((_, line)) = &*self.phase.lock() {
            line.rename(cause);
        }
    }

    fn end(&self) {
        *self.phase.lock() = None;
    }

    fn note(&self, text: &str) {
        self.say(&on_one_line(text));
    }

    fn say(&self, text: &str) {
        let write = || to_stderr(&format!("{text}\n"));
        match &*self.phase.lock() {
            Some((_, line)) => line.suspend(write),
            None => write(),
        }
    }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the cast saturates, and the rate is only shown"
)]
fn write_rate(state: &ProgressState, out: &mut dyn std::fmt::Write) {
    let _cannot_fail = write!(out, "{}", HumanCount(state.per_sec() as u64));
}
