//! Limits how many messages are pulled, by how often the server has delivered them
//! (docs/internals/guarantees.md#suspected-crashes, adr/0016).
//!
//! A high count does not prove that a message crashes the process. The count also rises with each
//! nak, each ack wait that ends, each lost connection, and each crash that another message caused.
//! So it only decides how few other messages can be in memory at the same time. If the process
//! crashes again, their counts rise too.
//!
//! jetsink learns the count of a message only when it arrives, together with the others of the same
//! pull. So after two crashes in a row the process is on probation: it takes one message at a time,
//! also new ones, until everything that was unsettled at its start has come back.

use std::time::Duration;

use tokio::time::Instant;
use tracing::info;

use crate::disposition::{Death, LeftBehind};
use crate::runner::delivery_count::{ARRIVALS_LEFT, SUSPECT};

/// How many messages can be in memory, according to the latest deliveries.
#[derive(Debug)]
pub(super) struct Suspicion {
    cap: usize,
    ceiling: usize,
    crash_limit: u64,
    probation: Option<Probation>,
}

/// While this lasts, one message at a time is in memory.
#[derive(Debug)]
struct Probation {
    /// Probation ends when everything up to this stream sequence is settled.
    delivered: u64,
    /// All earlier ack waits have ended by this time. From then on a pull without a redelivery ends
    /// the probation, since the server sends redeliveries first.
    lapsed: Instant,
}

/// From this delivery on, at most [`FEW`] messages are in memory.
const DOUBTFUL: u64 = 3;
const FEW: usize = 32;
/// A server redelivers shortly after the ack wait has ended.
const MARGIN: Duration = Duration::from_secs(1);
/// Upper bound of the probation, since the `backoff` of a durable can have steps of hours.
const LONGEST_PROBATION: Duration = Duration::from_secs(300);

impl Suspicion {
    /// After a start or a reconnect the first pull asks for one message, since the server sends
    /// redeliveries first.
    pub(super) const fn new(ceiling: usize, crash_limit: u64) -> Self {
        Self {
            cap: 1,
            ceiling,
            crash_limit,
            probation: None,
        }
    }

    /// Notes what was unsettled when this process or its client began.
    pub(super) fn left_behind(&mut self, left: LeftBehind, now: Instant) {
        let is_doubtful = match left.death {
            Death::OfProcess { redelivered } => {
                redelivered > 0 || self.crash_limit <= ARRIVALS_LEFT
            }
            Death::OfClient { deliveries } => {
                deliveries.saturating_add(ARRIVALS_LEFT) >= self.crash_limit
            }
        };
        if is_doubtful {
            let lapsed = now + left.longest_ack_wait.min(LONGEST_PROBATION) + MARGIN;
            if self.probation.is_none() {
                info!(
                    delivered = left.delivered,
                    "earlier crashes or lost connections left messages unsettled: jetsink takes one message at a time for now"
                );
            }
            self.probation = Some(Probation {
                delivered: left.delivered,
                lapsed,
            });
            self.cap = 1;
        }
    }

    /// Whether jetsink takes one message at a time after crashes.
    pub(super) const fn is_on_probation(&self) -> bool {
        self.probation.is_some()
    }

    /// Begins again with one message.
    pub(super) const fn restart(&mut self) {
        self.cap = 1;
    }

    /// Notes the ack floor of the durable.
    pub(super) fn settled_up_to(&mut self, ack_floor: u64) {
        self.probation
            .take_if(|probation| probation.delivered <= ack_floor);
    }

    /// Notes the result of one pull: `highest` is the highest delivery count, 0 when the pull was
    /// empty. An empty pull changes nothing. While an ack wait still runs, the suspect can arrive
    /// with the next pull, which must not be larger then.
    pub(super) fn arrived(&mut self, highest: u64, now: Instant) {
        self.probation
            .take_if(|probation| highest <= 1 && probation.lapsed <= now);
        if highest == 0 || self.is_on_probation() {
            return;
        }
        self.cap = if highest >= SUSPECT {
            1
        } else if highest >= DOUBTFUL {
            self.cap.saturating_mul(2).min(FEW)
        } else {
            self.cap.saturating_mul(2).min(self.ceiling)
        };
    }

    /// How many messages can be in memory now.
    pub(super) const fn cap(&self) -> usize {
        self.cap
    }

    /// How many more messages can arrive while `in_flight` are in memory. `tried` of them were
    /// already handed to the sink, and the process still runs, so they are not to blame. They do
    /// not count, since a message that waits for its next try must not stop all others. But on
    /// probation they count until all earlier ack waits have ended: a message that crashes the
    /// process must then be alone.
    pub(super) fn room(&self, in_flight: usize, tried: usize, now: Instant) -> usize {
        let all_count = self
            .probation
            .as_ref()
            .is_some_and(|probation| now < probation.lapsed);
        self.cap.saturating_sub(if all_count {
            in_flight
        } else {
            in_flight.saturating_sub(tried)
        })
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

    fn beginning(crash_limit: u64, left: LeftBehind) -> Suspicion {
        let mut suspicion = Suspicion::new(100, crash_limit);
        suspicion.left_behind(left, Instant::now());
        suspicion
    }

    fn arrivals(suspicion: &mut Suspicion, counts: &[u64]) -> Vec<usize> {
        let now = Instant::now();
        let arrive = |count: &u64| {
            suspicion.arrived(*count, now);
            suspicion.cap()
        };
        counts.iter().map(arrive).collect()
    }

    #[test]
    fn pulls_begin_at_one_and_double_up_to_the_ceiling() {
        let mut suspicion = Suspicion::new(100, 10);
        assert_eq!(suspicion.cap(), 1);
        assert_eq!(
            arrivals(&mut suspicion, &[1; 8]),
            [2, 4, 8, 16, 32, 64, 100, 100]
        );
    }

    #[test]
    fn a_third_delivery_narrows_to_a_few_and_a_fourth_to_one() {
        let mut suspicion = Suspicion::new(2000, 10);
        arrivals(&mut suspicion, &[2; 20]);
        assert_eq!(suspicion.cap(), 2000);
        assert_eq!(arrivals(&mut suspicion, &[3, 4, 0, 1]), [32, 1, 1, 2]);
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
            let left = LeftBehind {
                death: Death::OfClient { deliveries },
                ..LEFT
            };
            beginning(crash_limit, left).is_on_probation()
        };
        assert_eq!(
            [5, 6, 7].map(|deliveries| died(10, deliveries)),
            [false, false, true]
        );
        assert_eq!([1, 2].map(|deliveries| died(5, deliveries)), [false, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn on_probation_one_comes_at_a_time_until_every_ack_wait_has_passed() {
        let mut suspicion = beginning(10, LEFT);
        assert_eq!(arrivals(&mut suspicion, &[1, 2, 1, 0, 1]), [1; 5]);
        tokio::time::advance(Duration::from_secs(3)).await;
        assert_eq!(
            arrivals(&mut suspicion, &[2, 3, 2]),
            [1; 3],
            "redeliveries still come"
        );
        assert_eq!(arrivals(&mut suspicion, &[1, 1]), [2, 4]);
    }

    #[test]
    fn probation_ends_when_all_that_was_delivered_is_settled() {
        let mut suspicion = beginning(10, LEFT);
        suspicion.settled_up_to(9);
        assert!(suspicion.is_on_probation());
        suspicion.settled_up_to(10);
        assert!(!suspicion.is_on_probation());
    }
}
