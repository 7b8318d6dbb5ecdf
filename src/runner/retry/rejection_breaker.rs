//! The *rejection breaker* stops the flow while too many messages are rejected, and makes sure that
//! this pause ends (adr/0015).
//!
//! This is `dead_letter.breaker`; without that setting, `incidents.rs` counts refusals. While the
//! breaker is open, dead letters are withheld (`dead_letters/rejections.rs`). Their messages can
//! leave no room for newer ones, which could show that the cause is gone. Then the oldest few get
//! their dead letters.
//!
//! From time to time, a *trial* lets a few new messages through. If enough of them pass the checks,
//! the breaker closes.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::backoff::Backoff;
use tokio::time::Instant;
use tracing::{error, info, warn};

use super::circuit::Circuit;
use crate::context::RunnerContext;
use crate::dead_letters::Parking;
use crate::delays::Delays;
use crate::modes::{RejectionBreakerMode, TRIAL_SIZE};

/// Delays between trials. A person needs minutes to repair a producer, and then jetsink must resume
/// soon.
const BACKOFF: Backoff = Backoff {
    initial: Duration::from_secs(5),
    max: Duration::from_secs(300),
    multiplier: 2.0,
    jitter: 0.5,
    limit: None,
};

/// The pauses that rejected messages cause.
#[derive(Debug)]
pub(crate) struct RejectionBreaker {
    /// The pause of `dead_letter.breaker`. Its trial checks and writes a few new messages.
    rejections: Circuit,
    /// The text for readiness while that circuit is not closed.
    detail: Option<Arc<str>>,
    /// The timer that runs while newer messages find no room. Each time it expires, the oldest
    /// withheld dead letters are published.
    starvation: Circuit,
    parking: Arc<Parking>,
    context: Arc<RunnerContext>,
}

/// The result of a trial of the open breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TrialResult {
    Passed,
    Failed,
}

impl RejectionBreaker {
    pub(crate) fn new(parking: &Arc<Parking>, context: &Arc<RunnerContext>) -> Self {
        Self {
            rejections: Circuit::default(),
            detail: None,
            starvation: Circuit::default(),
            parking: Arc::clone(parking),
            context: Arc::clone(context),
        }
    }

    /// Returns whether `dead_letter.breaker` lets only its trials through.
    pub(crate) const fn is_open(&self) -> bool {
        !self.rejections.is_closed()
    }

    /// Returns the text for readiness while the breaker is open.
    pub(crate) fn detail(&self) -> Option<Arc<str>> {
        self.detail.clone()
    }

    /// Returns the time at which the next trial can begin. `None` during a trial, and while the
    /// breaker is closed.
    pub(crate) const fn next_trial(&self) -> Option<Instant> {
        self.rejections.next_trial()
    }

    /// Returns the breaker's mode, which depends on whether the output `is_writing`.
    pub(crate) const fn mode(&self, is_writing: bool) -> RejectionBreakerMode {
        if !self.is_open() {
            RejectionBreakerMode::Closed
        } else if self.next_trial().is_some() || is_writing {
            RejectionBreakerMode::Waiting
        } else {
            RejectionBreakerMode::Trial
        }
    }

    /// Stops the flow if too many messages have just been rejected. Returns whether it has.
    pub(crate) fn open_if_tripped(&mut self, now: Instant) -> bool {
        let window = &self.parking.rejections;
        if self.is_open() || !window.is_tripped() {
            return false;
        }
        if window.take_recovery() {
            self.rejections.reset_backoff();
        }
        let counts = window.counts();
        let detail = format!(
            "{} of the last {} messages were rejected (dead_letter.breaker): jetsink stops pulling and withholds further dead \
             letters. Fix the producer, and jetsink resumes by itself; or fix the policy and restart. To dead-letter all of \
             them, remove dead_letter.breaker and restart",
            counts.rejected, counts.checked
        );
        error!(
            rejected = counts.rejected,
            of = counts.checked,
            "too_many_rejections: jetsink stops pulling, and lets a few messages through from time to time. Fix the producer or the policy"
        );
        self.context.metrics.breaker_trips.increment();
        self.context.metrics.breaker_open.set(1);
        self.detail = Some(detail.into());
        self.rejections.open(now, backoff(&self.context.delays));
        true
    }

    pub(crate) fn begin_trial_if_due(&mut self, now: Instant) {
        if self.rejections.begin_trial(now) {
            info!(
                "jetsink has stopped pulling because it rejected too many messages. Now it pulls a few, to see whether it still rejects them"
            );
            self.parking.rejections.begin_trial();
            self.parking.wake_loop();
        }
    }

    /// Ends the trial after a round, and closes the breaker if it has passed. Returns `None` if
    /// there is no trial, or it has checked no message yet.
    pub(crate) fn end_trial(&mut self, now: Instant) -> Option<TrialResult> {
        if !self.rejections.is_half_open() {
            return None;
        }
        let (trial, passed) = self.parking.rejections.end_trial()?;
        if passed {
            info!(
                judged = trial.checked,
                rejected = trial.rejected,
                "enough messages pass the checks again: jetsink pulls normally and publishes the dead letters that it withheld"
            );
            self.rejections.close();
            self.starvation = Circuit::default();
            self.detail = None;
            self.context.metrics.breaker_open.set(0);
            self.parking.wake_publisher.notify_one();
            return Some(TrialResult::Passed);
        }
        self.rejections.open(now, backoff(&self.context.delays));
        warn!(
            judged = trial.checked,
            rejected = trial.rejected,
            next_trial_in = ?self.next_trial().unwrap_or(now).duration_since(now),
            "too many messages are still rejected: jetsink pulls nothing until its next try with a few messages"
        );
        Some(TrialResult::Failed)
    }

    /// Publishes the oldest withheld dead letters, at growing intervals, while a trial gets no
    /// message.
    pub(crate) fn make_room(&mut self, now: Instant) {
        if !self.rejections.is_half_open() {
            return;
        }
        if self.starvation.is_closed() {
            self.starvation.open(now, backoff(&self.context.delays));
        }
        if !self.starvation.begin_trial(now) {
            return;
        }
        self.starvation.open(now, backoff(&self.context.delays));
        info!(
            most = TRIAL_SIZE,
            "the rejected messages that the open breaker holds back fill max_ack_pending: jetsink dead-letters the oldest of \
             them, so that it can try a few new messages"
        );
        self.parking.release_withheld(TRIAL_SIZE);
    }
}

fn backoff(delays: &Delays) -> impl FnOnce(u32) -> Duration {
    |failures| delays.draw(|rng| BACKOFF.delay(failures, rng))
}

#[cfg(test)]
impl RejectionBreaker {
    /// Without a `next_trial`, a trial is running.
    pub(crate) fn pretend_open(&mut self, next_trial: Option<Instant>) {
        self.detail = Some("why".into());
        match next_trial {
            Some(until) => self.rejections.open_until(until),
            None => self.rejections.begin_trial_now(),
        }
    }
}
