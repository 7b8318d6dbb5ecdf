//! Dead letters: the way of a rejected message into the dead-letter stream.
//!
//! Until a dead letter is confirmed, jetsink keeps the message under its lease and sends no ack,
//! term or nak. So nothing is lost, and no delivery is used up.
//!
//! Any task hands rejected messages to the [`Parking`]. The [`PublishQueue`] is a task of its own
//! that takes them from there. [`DeadLetters`] is the part of the loop: it stops the flow while the
//! breaker is open, and runs its trials.

mod breaker;
mod notices;
mod parking;
mod publish_queue;

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::Instant;
use tracing::{error, info, warn};

pub(super) use self::breaker::TRIAL;
pub(super) use self::notices::Event;
pub(super) use self::parking::Parking;
pub(super) use self::publish_queue::PublishQueue;
use super::delays::Delays;
use crate::delivery::Rejected;
use crate::telemetry::{Metrics, NotReady};

/// What the loop knows about rejected messages.
#[derive(Debug)]
pub(super) struct DeadLetters {
    parking: Arc<Parking>,
    /// `None` while the breaker is closed, or the loop has not noticed yet that it is open.
    open: Option<OpenBreaker>,
    delays: Arc<Delays>,
    metrics: Arc<Metrics>,
}

#[derive(Debug)]
struct OpenBreaker {
    /// The text for readiness.
    detail: Arc<str>,
    /// When the next trial can begin; `None` during a trial.
    next_trial: Option<Instant>,
    /// At the last check messages waited at the server, but the trial got none.
    is_starved: bool,
    /// The earliest time at which more withheld messages can be dead-lettered to make room for a
    /// trial.
    next_room: Instant,
}

/// The result of a trial of the open breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TrialResult {
    Passed,
    Failed,
}

impl DeadLetters {
    pub(super) fn new(
        parking: &Arc<Parking>,
        delays: &Arc<Delays>,
        metrics: &Arc<Metrics>,
    ) -> Self {
        Self {
            parking: Arc::clone(parking),
            open: None,
            delays: Arc::clone(delays),
            metrics: Arc::clone(metrics),
        }
    }

    /// A new binding can perhaps publish, so the troubles of the last one no longer count.
    pub(super) fn note_new_binding(&self) {
        self.parking.end_all_troubles();
    }

    /// Takes the newly rejected messages, for a caller that runs no [`PublishQueue`].
    pub(super) fn take_rejected(&self) -> impl Iterator<Item = Box<Rejected>> + use<> {
        let (incoming, _released) = self.parking.take_incoming();
        incoming.into_iter().map(|incoming| incoming.rejected)
    }

    /// Why dead letters are not confirmed, for readiness.
    pub(super) fn troubles(&self) -> BTreeMap<NotReady, Arc<str>> {
        self.parking.troubles()
    }

    /// Whether rejected messages keep batch permits, since the parking limit is reached.
    pub(super) fn is_parking_full(&self) -> bool {
        self.parking.backlog().unparked > 0
    }

    /// How many rejected messages are withheld, or wait for a stream that does not confirm.
    pub(super) fn stalled(&self) -> usize {
        self.parking.backlog().stalled
    }

    /// Logs how many lines about rejected messages were left out.
    pub(super) fn log_suppressed(&self) {
        self.parking.notices.log_suppressed();
    }

    pub(super) const fn is_breaker_open(&self) -> bool {
        self.open.is_some()
    }

    /// The text for readiness while the breaker is open.
    pub(super) fn breaker_detail(&self) -> Option<Arc<str>> {
        self.open.as_ref().map(|open| Arc::clone(&open.detail))
    }

    /// When the next trial can begin. `None` during a trial, and while the breaker is closed.
    pub(super) fn next_trial(&self) -> Option<Instant> {
        self.open.as_ref()?.next_trial
    }

    /// Whether the open breaker lets nothing be pulled or checked: no trial has begun, or the
    /// output `is_writing` its round.
    pub(super) fn is_waiting_for_trial(&self, is_writing: bool) -> bool {
        self.is_breaker_open() && (self.next_trial().is_some() || is_writing)
    }

    /// Stops the flow if the breaker has just opened. Returns whether it has.
    pub(super) fn notice_open_breaker(&mut self) -> bool {
        if self.is_breaker_open() || !self.parking.breaker.is_open() {
            return false;
        }
        let counts = self.parking.breaker.counts();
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
        self.metrics.breaker_trips.increment();
        self.metrics.breaker_open.set(1);
        let now = Instant::now();
        self.open = Some(OpenBreaker {
            detail: detail.into(),
            next_trial: Some(now + self.delays.draw(|rng| self.parking.breaker.delay(rng))),
            is_starved: false,
            next_room: now,
        });
        true
    }

    pub(super) fn begin_trial_if_due(&mut self, now: Instant) {
        if let Some(open) = &mut self.open
            && open.next_trial.take_if(|due| *due <= now).is_some()
        {
            info!(
                "jetsink has stopped pulling because it rejected too many messages. Now it pulls a few, to see whether it still rejects them"
            );
            open.is_starved = false;
            self.parking.breaker.begin_trial();
            self.parking.wake_loop();
        }
    }

    /// Withheld rejections can use up all permits, or the `max_ack_pending` of the durable. Then a
    /// trial `is_starved` of messages, and jetsink would never notice that the producer was fixed.
    /// So it dead-letters the oldest withheld messages, as many as one trial needs, and does so
    /// again only after the delay of a trial.
    pub(super) fn make_room_for_trial(&mut self, is_starved: bool) {
        let Some(open) = self.open.as_mut().filter(|open| open.next_trial.is_none()) else {
            return;
        };
        let was_starved = std::mem::replace(&mut open.is_starved, is_starved);
        let now = Instant::now();
        if is_starved && was_starved && open.next_room <= now {
            open.next_room = now + self.delays.draw(|rng| self.parking.breaker.delay(rng));
            info!(
                most = TRIAL,
                "the rejected messages that the open breaker holds back fill max_ack_pending: jetsink dead-letters the oldest of \
                 them, so that it can try a few new messages"
            );
            self.parking.release_withheld(TRIAL);
        }
    }

    /// Ends the trial after a round, and closes the breaker if it has passed. `None`: there is no
    /// trial, or it has checked no message yet.
    pub(super) fn end_trial(&mut self) -> Option<TrialResult> {
        let open = self
            .open
            .as_mut()
            .filter(|open| open.next_trial.is_none())?;
        let (trial, passed) = self.parking.breaker.end_trial()?;
        if passed {
            info!(
                judged = trial.checked,
                rejected = trial.rejected,
                "enough messages pass the checks again: jetsink pulls normally and publishes the dead letters that it withheld"
            );
            self.open = None;
            self.metrics.breaker_open.set(0);
            self.parking.wake_publisher.notify_one();
            return Some(TrialResult::Passed);
        }
        let delay = self.delays.draw(|rng| self.parking.breaker.delay(rng));
        open.next_trial = Some(Instant::now() + delay);
        warn!(
            judged = trial.checked,
            rejected = trial.rejected,
            next_trial_in = ?delay,
            "too many messages are still rejected: jetsink pulls nothing until its next try with a few messages"
        );
        Some(TrialResult::Failed)
    }
}

#[cfg(test)]
impl DeadLetters {
    pub(super) fn pretend_breaker_open(&mut self, next_trial: Option<Instant>) {
        self.open = Some(OpenBreaker {
            detail: "why".into(),
            next_trial,
            is_starved: false,
            next_room: Instant::now(),
        });
    }

    pub(super) fn pretend_parking_full(&self) {
        self.parking.set_backlog(parking::Backlog {
            stalled: 1,
            unparked: 1,
        });
        self.parking
            .note_trouble(NotReady::DeadLetterUnavailable, "why".into());
    }
}
