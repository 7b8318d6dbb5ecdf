//! Limits how many messages are pulled, by how often the server has delivered them
//! (docs/internals/guarantees.md#suspected-crashes, adr/0016).
//!
//! A high count does not prove that a message crashes the process. The count also rises with each
//! nak, each ack wait that ends, each lost connection, and each crash that another message caused.
//! So it only decides how few other messages can be in memory at the same time. If the process
//! crashes again, their counts rise too.
//!
//! jetsink learns the count of a message only when it arrives, together with the others of the same
//! pull. So after two crashes in a row the process is on probation: each pull asks for one message,
//! until everything that was unsettled at its start has come back. `probation_batch.rs` forms
//! batches of them.

use std::time::Duration;

use jetsink_disposition::{Death, LeftBehind};
use tokio::time::Instant;
use tracing::info;

use crate::delivery_count::{RESERVED_DELIVERIES, can_spare_a_delivery, suspect_from};

/// How many messages can be in memory, according to the latest deliveries.
#[derive(Debug)]
pub(super) struct CrashLoopGuard {
    /// The current limit. It doubles with each pull that brings messages, up to `ceiling`.
    cap: usize,
    ceiling: usize,
    crash_limit: u64,
    probation: Option<Probation>,
}

/// While this lasts, each pull asks for one message.
#[derive(Debug)]
struct Probation {
    /// Probation ends when everything up to this stream sequence is settled.
    delivered: u64,
    /// All earlier ack waits have ended by this time. From then on a pull without a redelivery ends
    /// the probation, since the server sends redeliveries first.
    ack_waits_end: Instant,
    /// Redelivered messages are unsettled, and not in memory. If another daemon crashes on them,
    /// they come here, so the probation goes on until `latest_end`.
    has_missing: bool,
    latest_end: Instant,
}

/// The delivery count from which [`REDUCED_CAP`] applies, unless the last count before a message is
/// written alone is lower. So a message that crashes the process raises the counts of only a few
/// others.
const HIGH_DELIVERY_COUNT: u64 = 6;
const REDUCED_CAP: usize = 32;
/// A server redelivers shortly after the ack wait has ended.
const REDELIVERY_MARGIN: Duration = Duration::from_secs(1);
/// Upper bound of the probation, since the `backoff` of a durable can have steps of hours.
const MAX_PROBATION: Duration = Duration::from_secs(300);

impl CrashLoopGuard {
    /// Creates a guard that allows one message at first. The server sends redeliveries first, so
    /// the first message is the most likely to cause a crash.
    pub(super) const fn new(ceiling: usize, crash_limit: u64) -> Self {
        Self {
            cap: 1,
            ceiling,
            crash_limit,
            probation: None,
        }
    }

    /// Begins a probation if the messages that an earlier process or connection left unsettled
    /// suggest repeated crashes.
    pub(super) fn note_left_behind(&mut self, left_behind: LeftBehind, now: Instant) {
        let needs_probation = match left_behind.death {
            Death::OfProcess { redelivered } => {
                redelivered > 0 || self.crash_limit <= RESERVED_DELIVERIES
            }
            Death::OfClient { deliveries } => {
                deliveries.saturating_add(RESERVED_DELIVERIES) >= self.crash_limit
            }
        };
        if needs_probation {
            let ack_waits_end =
                now + left_behind.longest_ack_wait.min(MAX_PROBATION) + REDELIVERY_MARGIN;
            if self.probation.is_none() {
                info!(
                    delivered = left_behind.delivered,
                    "earlier crashes or lost connections left messages unsettled: jetsink pulls one message at a time for now"
                );
            }
            self.probation = Some(Probation {
                delivered: left_behind.delivered,
                ack_waits_end,
                has_missing: false,
                latest_end: now + MAX_PROBATION,
            });
            self.cap = 1;
        }
    }

    /// Returns whether jetsink pulls one message at a time after crashes.
    pub(super) const fn is_on_probation(&self) -> bool {
        self.probation.is_some()
    }

    /// Begins again with one message.
    pub(super) const fn restart(&mut self) {
        self.cap = 1;
    }

    /// Ends the probation if the ack floor has passed its messages. `has_missing` says that
    /// redelivered messages are unsettled, and are not in memory.
    pub(super) fn note_durable(&mut self, ack_floor: u64, has_missing: bool) {
        self.probation
            .take_if(|probation| probation.delivered <= ack_floor);
        if let Some(probation) = &mut self.probation {
            probation.has_missing = has_missing;
        }
    }

    /// Returns whether a message with this delivery count must be written alone.
    pub(super) fn is_suspect(&self, deliveries: u64) -> bool {
        if self.is_on_probation() {
            !can_spare_a_delivery(deliveries, self.crash_limit)
        } else {
            deliveries >= suspect_from(self.crash_limit)
        }
    }

    /// Notes the result of one pull: `highest` is the highest delivery count, 0 when the pull was
    /// empty. An empty pull changes nothing. While an ack wait still runs, the suspect can arrive
    /// with the next pull, which must not be larger then.
    pub(super) fn note_pull(&mut self, highest: u64, now: Instant) {
        self.probation
            .take_if(|probation| highest <= 1 && probation.has_expired(now));
        if highest == 0 {
            return;
        }
        self.cap = if self.is_suspect(highest) {
            1
        } else if highest >= HIGH_DELIVERY_COUNT.min(suspect_from(self.crash_limit) - 1) {
            self.cap.saturating_mul(2).min(REDUCED_CAP)
        } else {
            self.cap.saturating_mul(2).min(self.ceiling)
        };
    }

    /// Returns how many messages can be in memory now.
    pub(super) const fn cap(&self) -> usize {
        self.cap
    }

    /// Returns how many more messages can arrive while `in_flight` are in memory. `attempted` of
    /// them were already handed to the sink, and the process still runs, so they are not to blame.
    /// They do not count, since a message that waits for its next try must not stop all others. But
    /// on probation they count until all earlier ack waits have ended: a suspect must not wait for
    /// its next try while another one crashes the process.
    pub(super) fn room(&self, in_flight: usize, attempted: usize, now: Instant) -> usize {
        let all_count = self
            .probation
            .as_ref()
            .is_some_and(|probation| now < probation.ack_waits_end);
        let harmless = if all_count { 0 } else { attempted };
        self.cap.saturating_add(harmless).saturating_sub(in_flight)
    }
}

impl Probation {
    fn has_expired(&self, now: Instant) -> bool {
        self.ack_waits_end <= now && (!self.has_missing || self.latest_end <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEFT: LeftBehind = LeftBehind {
        delivered: 10,
        death: Death::OfProcess { redelivered: 1 },
        longest_ack_wait: Duration::from_secs(2),
    };

    fn beginning(crash_limit: u64, left_behind: LeftBehind) -> CrashLoopGuard {
        let mut guard = CrashLoopGuard::new(100, crash_limit);
        guard.note_left_behind(left_behind, Instant::now());
        guard
    }

    fn arrivals(guard: &mut CrashLoopGuard, counts: &[u64]) -> Vec<usize> {
        let now = Instant::now();
        let arrive = |count: &u64| {
            guard.note_pull(*count, now);
            guard.cap()
        };
        counts.iter().map(arrive).collect()
    }

    #[test]
    fn pulls_begin_at_one_and_double_up_to_the_ceiling() {
        let mut guard = CrashLoopGuard::new(100, 10);
        assert_eq!(guard.cap(), 1);
        assert_eq!(
            arrivals(&mut guard, &[1; 8]),
            [2, 4, 8, 16, 32, 64, 100, 100]
        );
    }

    #[test]
    fn the_cap_narrows_to_a_few_and_then_to_one_near_the_crash_limit() {
        for (crash_limit, doubtful, suspect) in [(10, 6, 7), (100, 6, 97), (8, 4, 5), (5, 3, 4)] {
            let mut guard = CrashLoopGuard::new(2000, crash_limit);
            arrivals(&mut guard, &[doubtful - 1; 20]);
            assert_eq!(guard.cap(), 2000);
            let counts = [doubtful, suspect - 1, suspect, 0, 1];
            assert_eq!(arrivals(&mut guard, &counts), [32, 32, 1, 1, 2]);
        }
    }

    #[test]
    fn on_probation_a_message_is_alone_only_if_it_cannot_spare_a_delivery() {
        for (crash_limit, first_suspect) in [(10, 7), (7, 4), (6, 3), (4, 3), (3, 2)] {
            let guard = beginning(crash_limit, LEFT);
            let found = (1..).find(|deliveries| guard.is_suspect(*deliveries));
            assert_eq!(found, Some(first_suspect), "{crash_limit}");
        }
    }

    #[test]
    fn one_crash_alone_narrows_nothing_unless_few_arrivals_are_left() {
        let once = LeftBehind {
            death: Death::OfProcess { redelivered: 0 },
            ..LEFT
        };
        assert!(!beginning(10, once).is_on_probation());
        assert!(beginning(3, once).is_on_probation());
        assert!(beginning(10, LEFT).is_on_probation());
    }

    #[test]
    fn a_client_that_dies_narrows_before_its_deliveries_come_near_the_limit() {
        let died = |crash_limit, deliveries| {
            let left_behind = LeftBehind {
                death: Death::OfClient { deliveries },
                ..LEFT
            };
            beginning(crash_limit, left_behind).is_on_probation()
        };
        assert_eq!(
            [5, 6, 7].map(|deliveries| died(10, deliveries)),
            [false, false, true]
        );
        assert_eq!([1, 2].map(|deliveries| died(5, deliveries)), [false, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn probation_lasts_until_every_ack_wait_has_passed_and_no_redelivery_comes() {
        let mut guard = beginning(10, LEFT);
        arrivals(&mut guard, &[1, 2, 1, 0, 1]);
        tokio::time::advance(Duration::from_secs(3)).await;
        arrivals(&mut guard, &[2, 3, 2]);
        assert!(guard.is_on_probation());
        arrivals(&mut guard, &[1]);
        assert!(!guard.is_on_probation());
    }

    #[tokio::test(start_paused = true)]
    async fn redeliveries_to_another_daemon_prolong_the_probation_for_a_limited_time() {
        let mut guard = beginning(10, LEFT);
        guard.note_durable(0, true);
        for is_on_probation in [true, false] {
            tokio::time::advance(MAX_PROBATION / 2).await;
            arrivals(&mut guard, &[0]);
            assert_eq!(guard.is_on_probation(), is_on_probation);
        }
    }

    #[test]
    fn probation_ends_when_all_that_was_delivered_is_settled() {
        let mut guard = beginning(10, LEFT);
        guard.note_durable(9, true);
        assert!(guard.is_on_probation());
        guard.note_durable(10, true);
        assert!(!guard.is_on_probation());
    }
}
