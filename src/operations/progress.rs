//! How an operation tells its caller what it is doing. The command line draws a progress bar, and
//! the console keeps a transcript.

/// Receives the phases and notes of one operation. At most one phase runs at a time.
pub trait ProgressReporter: Send + Sync {
    /// Begins a phase, such as "reading the stream", and ends the previous phase.
    fn begin(&self, phase: &'static str, total: Option<u64>);

    /// Reports how much of the phase is done.
    fn advance(&self, done: u64);

    /// Reports what the phase is waiting for, until the next [`advance`](Self::advance).
    fn stall(&self, cause: &'static str);

    /// Ends the phase, if one is running.
    fn end(&self);

    /// Reports one line about a single message. The text can contain whatever a publisher has
    /// sent, so the receiver escapes it. The receiver may drop notes if there are many.
    fn note(&self, text: &str);

    /// Reports one line about the whole operation, which the receiver does not drop.
    fn say(&self, text: &str);

    /// As [`say`](Self::say), for a warning.
    fn warn(&self, text: &str) {
        self.say(&format!("warning: {text}"));
    }
}

/// A phase that ends when this value is dropped, also on an early return.
pub(crate) struct PhaseGuard<'a>(&'a dyn ProgressReporter);

impl<'a> PhaseGuard<'a> {
    pub(crate) fn begin(
        progress: &'a dyn ProgressReporter,
        phase: &'static str,
        total: Option<u64>,
    ) -> Self {
        progress.begin(phase, total);
        Self(progress)
    }

    /// Reports how much of the phase is done.
    pub(crate) fn advance(&self, done: u64) {
        self.0.advance(done);
    }
}

impl Drop for PhaseGuard<'_> {
    fn drop(&mut self) {
        self.0.end();
    }
}
