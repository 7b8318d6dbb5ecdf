//! The circuit: when jetsink pauses after a failure, and when it tries again. Pure: the caller
//! passes the time.
//!
//! ```text
//!           open                begin_trial
//! Closed ─────────▶ Open ───────────────────▶ HalfOpen
//!    ▲               ▲ open, with a longer delay │
//!    │               └───────────────────────────┤
//!    └───────────────────────────────────────────┘ close
//! ```

use std::time::Duration;

use tokio::time::Instant;

/// The timing of one kind of pause. Its owner decides what counts as a failure and as a trial.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Circuit {
    state: CircuitState,
    /// The step of the backoff. It survives `close`, so that a flapping sink is tried ever less
    /// often.
    failures: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum CircuitState {
    #[default]
    Closed,
    /// The next trial is due at this time.
    Open { until: Instant },
    /// A trial is running.
    HalfOpen,
}

impl Circuit {
    pub(super) const fn is_closed(&self) -> bool {
        matches!(self.state, CircuitState::Closed)
    }

    pub(super) const fn is_half_open(&self) -> bool {
        matches!(self.state, CircuitState::HalfOpen)
    }

    /// Returns the time at which the next trial is due. Returns `None` unless the circuit is open.
    pub(super) const fn next_trial(&self) -> Option<Instant> {
        match self.state {
            CircuitState::Open { until } => Some(until),
            CircuitState::Closed | CircuitState::HalfOpen => None,
        }
    }

    /// The failures since the backoff was last reset.
    pub(super) const fn failures(&self) -> u32 {
        self.failures
    }

    /// Counts a failure, and pauses for the delay that `backoff` gives for the new count.
    pub(super) fn open(&mut self, now: Instant, backoff: impl FnOnce(u32) -> Duration) {
        self.failures = self.failures.saturating_add(1);
        self.open_until(now + backoff(self.failures));
    }

    /// Pauses until this time, without counting a failure.
    pub(super) const fn open_until(&mut self, until: Instant) {
        self.state = CircuitState::Open { until };
    }

    /// Begins a trial, a single attempt after the pause, and returns true if the pause is over. The
    /// caller ends the trial with `open` or `close`.
    pub(super) fn begin_trial(&mut self, now: Instant) -> bool {
        let is_due = self.next_trial().is_some_and(|due| due <= now);
        if is_due {
            self.begin_trial_now();
        }
        is_due
    }

    /// Begins a trial, whether or not a pause is running.
    pub(super) const fn begin_trial_now(&mut self) {
        self.state = CircuitState::HalfOpen;
    }

    pub(super) const fn close(&mut self) {
        self.state = CircuitState::Closed;
    }

    /// Makes the next pause the shortest.
    pub(super) const fn reset_backoff(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn linear(failures: u32) -> Duration {
        failures * SECOND
    }

    #[test]
    fn a_pause_ends_in_one_trial() {
        let now = Instant::now();
        let mut circuit = Circuit::default();
        assert!(!circuit.begin_trial(now));
        circuit.open(now, linear);
        assert!(!circuit.begin_trial(now));
        assert!(circuit.begin_trial(now + SECOND) && circuit.is_half_open());
        assert!(!circuit.begin_trial(now + SECOND));
        circuit.close();
        assert!(circuit.is_closed() && circuit.next_trial().is_none());
    }

    #[test]
    fn pauses_grow_until_the_backoff_is_reset() {
        let now = Instant::now();
        let mut circuit = Circuit::default();
        circuit.open(now, linear);
        circuit.close();
        circuit.open(now, linear);
        assert_eq!(circuit.next_trial(), Some(now + 2 * SECOND));
        circuit.reset_backoff();
        circuit.open(now, linear);
        assert_eq!(circuit.next_trial(), Some(now + SECOND));
    }
}
