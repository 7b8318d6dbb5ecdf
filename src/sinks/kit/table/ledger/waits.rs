//! Reclassifies two database failures, based on which messages are already waiting for a retry.
//!
//! A unique conflict normally refuses a message. But while an earlier message waits for a lock,
//! that message may still free the value, so the later message is retried.
//!
//! A foreign key with `RESTRICT` normally makes a message wait. But with `delivery.strict` the
//! message blocks all later messages, so it is refused after `delivery.retry.max`.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::connection::FailureCause;
use crate::disposition::{Fault, Refusal};

/// The most messages that are remembered. The lowest sequences are kept.
const CAPACITY: usize = 10_000;
/// A message whose retry is overdue by this time was given up, or has gone to another daemon.
const OVERDUE: Duration = Duration::from_secs(60);

/// The waiting messages of one pipeline, by their stream sequences.
#[derive(Debug)]
pub(super) struct WaitingMessages {
    /// `delivery.retry.max`.
    max_retry_delay: Duration,
    /// When each message has last met a lock.
    locked: BTreeMap<u64, Instant>,
    /// The message that `RESTRICT` stops under `delivery.strict`, and since when.
    restricted: Option<(u64, Instant)>,
}

impl WaitingMessages {
    pub(super) const fn new(max_retry_delay: Duration) -> Self {
        Self {
            max_retry_delay,
            locked: BTreeMap::new(),
            restricted: None,
        }
    }

    pub(super) fn note_locked(&mut self, sequence: u64, now: Instant) {
        self.locked.insert(sequence, now);
        if self.locked.len() > CAPACITY {
            self.locked.pop_last();
        }
    }

    pub(super) fn note_applied(&mut self, sequence: u64) {
        self.locked.remove(&sequence);
    }

    /// Notes a failure, and returns the fault to report for it.
    pub(super) fn note_failure(
        &mut self,
        sequence: u64,
        fault: Fault,
        cause: FailureCause,
        is_strict: bool,
        now: Instant,
    ) -> Fault {
        let detail = fault.detail();
        let fault = if cause == FailureCause::Conflict
            && !is_strict
            && self.is_behind_lock(sequence, now)
        {
            Fault::throttled(format!(
                "{detail}; an earlier message, which waits for a lock, may free the value"
            ))
        } else if cause == FailureCause::Restrict && is_strict && self.has_waited(sequence, now) {
            // The delete of the referring row can be among the messages that this one blocks.
            Fault::Refused(Refusal::by_sink(format!(
                "{detail}; delivery.retry.max has ended the wait"
            )))
        } else {
            fault
        };
        self.locked.remove(&sequence);
        if fault.is_throttling() {
            self.note_locked(sequence, now);
        }
        fault
    }

    /// Returns whether a message with a lower sequence still waits for a lock. Forgets overdue
    /// messages first.
    fn is_behind_lock(&mut self, sequence: u64, now: Instant) -> bool {
        let lifetime = self.max_retry_delay + OVERDUE;
        self.locked.retain(|_, tried_at| now < *tried_at + lifetime);
        self.locked.range(..sequence).next().is_some()
    }

    /// Returns whether `RESTRICT` has stopped this message for `max_retry_delay`. The first call
    /// for a message starts its clock.
    fn has_waited(&mut self, sequence: u64, now: Instant) -> bool {
        self.restricted.take_if(|(other, _)| *other != sequence);
        let (_, since) = self.restricted.get_or_insert((sequence, now));
        now >= *since + self.max_retry_delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_secs(30);

    fn conflict(waiting: &mut WaitingMessages, sequence: u64, now: Instant) -> Fault {
        let fault = Fault::Refused(Refusal::by_sink("unique"));
        waiting.note_failure(sequence, fault, FailureCause::Conflict, false, now)
    }

    #[test]
    fn a_conflict_waits_only_while_an_earlier_message_waits_for_a_lock() {
        let now = Instant::now();
        let mut waiting = WaitingMessages::new(DELAY);
        waiting.note_locked(5, now);
        assert!(conflict(&mut waiting, 4, now).is_refusal());
        assert!(conflict(&mut waiting, 6, now).is_throttling());
        waiting.note_applied(5);
        assert!(conflict(&mut waiting, 7, now).is_throttling(), "6 waits");
        assert!(conflict(&mut waiting, 6, now).is_refusal());
        assert!(conflict(&mut waiting, 8, now + DELAY + OVERDUE).is_refusal());
    }

    #[test]
    fn only_strict_order_ends_the_wait_at_restrict() {
        let began = Instant::now();
        for is_strict in [true, false] {
            let mut waiting = WaitingMessages::new(DELAY);
            let mut fail = |sequence, now| {
                let fault = Fault::MissingReference { detail: "".into() };
                waiting.note_failure(sequence, fault, FailureCause::Restrict, is_strict, now)
            };
            assert!(fail(1, began).is_missing_reference());
            assert_eq!(fail(1, began + DELAY).is_refusal(), is_strict);
            assert!(fail(2, began + DELAY).is_missing_reference());
        }
    }
}
