//! Reclassifies two database failures, based on which messages are already waiting for a retry.
//!
//! A unique conflict normally refuses a message. But while an earlier message waits for a lock, or
//! in a table with `key` for a foreign key, that message may still free the value. So the later
//! message is retried.
//!
//! A foreign key with `RESTRICT` normally makes a message wait. But with `delivery.strict` the
//! message blocks all later messages, so it is refused after `delivery.retry.max`.

use std::collections::BTreeMap;
use std::time::Duration;

use jetsink_disposition::{Fault, Refusal};
use tokio::time::Instant;

use super::connection::FailureCause;

/// The most messages that are remembered. The lowest sequences are kept.
const CAPACITY: usize = 10_000;
/// A message whose retry is overdue by this time was given up, or has gone to another daemon.
const OVERDUE: Duration = Duration::from_secs(60);

/// The waiting messages of one pipeline, by their stream sequences.
#[derive(Debug)]
pub(super) struct WaitingMessages {
    /// `delivery.retry.max`.
    max_retry_delay: Duration,
    /// Without `key`, jetsink does not know that a message can free a unique value.
    has_key: bool,
    /// When each message has last met a lock.
    locked: BTreeMap<u64, Instant>,
    /// When each message has last violated a foreign key.
    referring: BTreeMap<u64, Instant>,
    /// The conflicts that wait behind `referring`, and that can free values themselves. Their own
    /// retries do not renew their times, or real duplicates would keep each other waiting.
    conflicting: BTreeMap<u64, Instant>,
    /// The message that `RESTRICT` stops under `delivery.strict`, and since when.
    restricted: Option<(u64, Instant)>,
}

impl WaitingMessages {
    pub(super) const fn new(max_retry_delay: Duration, has_key: bool) -> Self {
        Self {
            max_retry_delay,
            has_key,
            locked: BTreeMap::new(),
            referring: BTreeMap::new(),
            conflicting: BTreeMap::new(),
            restricted: None,
        }
    }

    pub(super) fn note_locked(&mut self, sequence: u64, now: Instant) {
        remember(&mut self.locked, sequence, now);
    }

    pub(super) fn note_applied(&mut self, sequence: u64, now: Instant) {
        if self.forget(sequence) {
            for (_, time) in self.conflicting.range_mut(sequence..) {
                *time = now;
            }
        }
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
        self.forget(sequence);
        let may_have_overtaken = cause == FailureCause::Conflict && !is_strict;
        if may_have_overtaken {
            self.forget_overdue(now);
        }
        let fault = if may_have_overtaken && self.locked.range(..sequence).next().is_some() {
            Fault::throttled(format!(
                "{detail}; an earlier message, which waits for a lock, may free the value"
            ))
        } else if may_have_overtaken && let Some(time) = self.foreign_key_wait_before(sequence) {
            remember(&mut self.conflicting, sequence, time);
            return Fault::MissingReference {
                detail: format!(
                    "{detail}; an earlier message, which waits for a foreign key, may free the \
                     value"
                )
                .into(),
            };
        } else if cause == FailureCause::Restrict && is_strict && self.has_waited(sequence, now) {
            // The delete of the referring row can be among the messages that this one blocks.
            Fault::Refused(Refusal::by_sink(format!(
                "{detail}; delivery.retry.max has ended the wait"
            )))
        } else {
            fault
        };
        if fault.is_throttling() {
            self.note_locked(sequence, now);
        } else if fault.is_missing_reference() && self.has_key {
            remember(&mut self.referring, sequence, now);
        }
        fault
    }

    /// Returns whether the message was waiting.
    fn forget(&mut self, sequence: u64) -> bool {
        let all = [&mut self.locked, &mut self.referring, &mut self.conflicting];
        all.map(|waiting| waiting.remove(&sequence).is_some())
            .contains(&true)
    }

    fn forget_overdue(&mut self, now: Instant) {
        let lifetime = self.max_retry_delay + OVERDUE;
        for waiting in [&mut self.locked, &mut self.referring, &mut self.conflicting] {
            waiting.retain(|_, time| now < *time + lifetime);
        }
    }

    /// Returns the latest time of the earlier messages that wait because of a foreign key.
    fn foreign_key_wait_before(&self, sequence: u64) -> Option<Instant> {
        let earlier = self
            .referring
            .range(..sequence)
            .chain(self.conflicting.range(..sequence));
        earlier.map(|(_, time)| *time).max()
    }

    /// Returns whether `RESTRICT` has stopped this message for `max_retry_delay`. The first call
    /// for a message starts its clock.
    fn has_waited(&mut self, sequence: u64, now: Instant) -> bool {
        self.restricted.take_if(|(other, _)| *other != sequence);
        let (_, since) = self.restricted.get_or_insert((sequence, now));
        now >= *since + self.max_retry_delay
    }
}

fn remember(waiting: &mut BTreeMap<u64, Instant>, sequence: u64, time: Instant) {
    waiting.insert(sequence, time);
    if waiting.len() > CAPACITY {
        waiting.pop_last();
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
        let mut waiting = WaitingMessages::new(DELAY, true);
        waiting.note_locked(5, now);
        assert!(conflict(&mut waiting, 4, now).is_refusal());
        assert!(conflict(&mut waiting, 6, now).is_throttling());
        waiting.note_applied(5, now);
        assert!(conflict(&mut waiting, 7, now).is_throttling(), "6 waits");
        assert!(conflict(&mut waiting, 6, now).is_refusal());
        assert!(conflict(&mut waiting, 8, now + DELAY + OVERDUE).is_refusal());
    }

    fn behind_foreign_key(has_key: bool, now: Instant) -> WaitingMessages {
        let mut waiting = WaitingMessages::new(DELAY, has_key);
        let fault = Fault::MissingReference { detail: "".into() };
        waiting.note_failure(5, fault, FailureCause::Other, false, now);
        waiting
    }

    #[test]
    fn a_conflict_waits_behind_a_foreign_key_only_in_a_table_with_a_key() {
        let now = Instant::now();
        assert!(conflict(&mut behind_foreign_key(false, now), 6, now).is_refusal());
        let mut waiting = behind_foreign_key(true, now);
        assert!(conflict(&mut waiting, 4, now).is_refusal());
        assert!(conflict(&mut waiting, 6, now).is_missing_reference());
        waiting.note_applied(5, now);
        assert!(
            conflict(&mut waiting, 7, now).is_missing_reference(),
            "6 waits"
        );
        assert!(conflict(&mut waiting, 6, now).is_refusal());
    }

    #[test]
    fn conflicts_keep_each_other_waiting_only_while_earlier_messages_are_applied() {
        let began = Instant::now();
        let mut waiting = behind_foreign_key(true, began);
        for sequence in 6..=8 {
            assert!(conflict(&mut waiting, sequence, began).is_missing_reference());
        }
        waiting.note_applied(5, began + OVERDUE);
        assert!(conflict(&mut waiting, 7, began + 2 * OVERDUE).is_missing_reference());
        assert!(conflict(&mut waiting, 8, began + 3 * OVERDUE).is_refusal());
    }

    #[test]
    fn only_strict_order_ends_the_wait_at_restrict() {
        let began = Instant::now();
        for is_strict in [true, false] {
            let mut waiting = WaitingMessages::new(DELAY, true);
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
