//! The *refusal breaker* decides whether a refused message gets its dead letter now, or first waits
//! for a repair of the sink (docs/internals/guarantees.md#the-breaker). It applies unless
//! `dead_letter.breaker` is set. Pure: the caller passes the time.
//!
//! Many refusals in a row begin an *incident*, in which refused messages wait. A message is
//! *released* once the sink has stored another message after it: its next refusal is final.

use std::time::Duration;

use jetsink_disposition::{DEFAULT_LIMIT, MAX_IN_A_ROW};
use tokio::time::Instant;

/// The refusals of a sink since it last showed that it works.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RefusalBreaker {
    /// How long an incident lets messages wait. `None`: without limit.
    pub(super) limit: Option<Duration>,
    /// The number of refusals that count against the sink.
    counted: usize,
    /// The number of refusals of released messages. They prolong an incident, but begin none.
    released: usize,
    /// The stream sequence up to which messages are released: the sink has stored another message
    /// after them, so their next refusal is final.
    released_up_to: u64,
    /// The highest stream sequence that has had to wait.
    newest_waiting: u64,
    incident: Option<Incident>,
    /// The last refusal of any message, including a redriven one.
    last_refusal: Option<Instant>,
}

/// Mass refusals that follow each other within the limit. They share one deadline.
#[derive(Clone, Copy, Debug)]
struct Incident {
    began: Instant,
    last_refusal: Instant,
}

/// A write that has stored at least one message.
#[derive(Clone, Copy, Debug)]
pub(super) struct SuccessfulWrite {
    /// When the round of the write began.
    pub(super) began: Instant,
    /// The highest stream sequence that the write has stored.
    pub(super) newest: u64,
    /// The number of newer messages that the write has refused.
    pub(super) refused_after: usize,
}

impl RefusalBreaker {
    /// Notes a write that has stored messages.
    pub(super) fn note_stored(&mut self, stored: SuccessfulWrite, now: Instant) {
        self.end_incident_if_over(now);
        // The writes that are in flight when a sink breaks store their first messages and refuse
        // the rest. They do not show that the sink works.
        let began_in_incident = self
            .incident
            .is_some_and(|incident| incident.began <= stored.began);
        if stored.refused_after <= MAX_IN_A_ROW || began_in_incident {
            self.release(stored.newest);
        }
    }

    /// Releases the waiting messages and all up to `sequence`, since the sink works.
    pub(super) fn release(&mut self, sequence: u64) {
        self.released_up_to = self.released_up_to.max(self.newest_waiting).max(sequence);
        self.counted = 0;
        self.released = 0;
    }

    /// Forgets the releases, since another durable can deliver the same sequences again.
    pub(super) const fn forget_sequences(&mut self) {
        self.released_up_to = 0;
        self.newest_waiting = 0;
    }

    /// Notes a refusal, and returns whether its message must wait. A redriven dead letter has
    /// failed before, so its refusal does not count against the sink.
    pub(super) fn note_refused(&mut self, sequence: u64, is_redriven: bool, now: Instant) -> bool {
        self.end_incident_if_over(now);
        self.last_refusal = Some(now);
        if !is_redriven {
            self.count(sequence, now);
        }
        let waits = self.must_wait(sequence, now);
        if waits {
            self.newest_waiting = self.newest_waiting.max(sequence);
        }
        waits
    }

    /// Counts a refusal, and begins or prolongs an incident if there are too many in a row.
    fn count(&mut self, sequence: u64, now: Instant) {
        if sequence <= self.released_up_to {
            self.released += 1;
        } else {
            self.counted += 1;
        }
        match self.incident.as_mut() {
            Some(incident) if self.counted + self.released > MAX_IN_A_ROW => {
                incident.last_refusal = now
            }
            None if self.counted > MAX_IN_A_ROW => {
                self.incident = Some(Incident {
                    began: now,
                    last_refusal: now,
                })
            }
            Some(_) | None => {}
        }
    }

    /// Forgets the incident once the sink works and has had no mass refusal for the length of the
    /// limit.
    fn end_incident_if_over(&mut self, now: Instant) {
        let quiet_time = self.limit.unwrap_or(DEFAULT_LIMIT);
        if !self.is_open() {
            self.incident
                .take_if(|incident| now.duration_since(incident.last_refusal) >= quiet_time);
        }
    }

    /// Returns whether the sink is suspected: it has stored nothing since a mass refusal.
    pub(super) const fn is_open(&self) -> bool {
        self.counted > MAX_IN_A_ROW
    }

    /// Returns whether a refused message has to wait now.
    pub(super) fn must_wait(&self, sequence: u64, now: Instant) -> bool {
        self.is_open() && sequence > self.released_up_to && !self.is_past_limit(now)
    }

    /// Returns the time at which the wait of the current incident ends. Returns `None` if there is
    /// no incident, or no limit.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.incident?.began.checked_add(self.limit?)
    }

    /// Returns whether no message was refused for the length of the limit. This concerns only
    /// readiness.
    pub(super) fn have_refusals_ceased(&self, now: Instant) -> bool {
        self.last_refusal
            .zip(self.limit)
            .is_some_and(|(last, limit)| now.duration_since(last) >= limit)
    }

    pub(super) fn is_past_limit(&self, now: Instant) -> bool {
        self.deadline().is_some_and(|deadline| deadline <= now)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::RangeInclusive;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(60);

    fn with_limit() -> RefusalBreaker {
        RefusalBreaker {
            limit: Some(LIMIT),
            ..RefusalBreaker::default()
        }
    }

    /// Returns how many of the messages wait.
    fn refuse(state: &mut RefusalBreaker, sequences: RangeInclusive<u64>, now: Instant) -> usize {
        sequences
            .filter(|sequence| state.note_refused(*sequence, false, now))
            .count()
    }

    #[test]
    fn a_stored_message_releases_the_waiting_ones_and_their_retries_do_not_count() {
        let (mut state, now) = (with_limit(), Instant::now());
        assert_eq!(refuse(&mut state, 11..=110, now), 84);
        state.release(5);
        assert_eq!(refuse(&mut state, 27..=110, now), 0);
        assert!(!state.is_open());
        assert_eq!(refuse(&mut state, 111..=130, now), 4);
    }

    #[test]
    fn a_write_that_was_in_flight_when_the_sink_broke_releases_nothing() {
        let (mut state, began) = (with_limit(), Instant::now());
        let now = began + Duration::from_secs(1);
        refuse(&mut state, 1..=100, now);
        let stored = SuccessfulWrite {
            began,
            newest: 120,
            refused_after: 80,
        };
        state.note_stored(stored, now);
        assert!(state.must_wait(100, now));
        state.note_stored(
            SuccessfulWrite {
                began: now,
                ..stored
            },
            now,
        );
        assert!(!state.must_wait(100, now));
    }

    #[test]
    fn an_incident_has_one_wait() {
        let (mut state, mut now) = (with_limit(), Instant::now());
        for (run, waiting) in [(0, 14), (1, 14), (2, 0), (3, 0), (4, 0), (5, 0)] {
            let first = run * 100 + 1;
            assert_eq!(refuse(&mut state, first..=first + 29, now), waiting);
            state.release(first + 30);
            now += LIMIT / 2;
        }
        assert_eq!(refuse(&mut state, 1001..=1030, now + LIMIT / 2), 14);
    }

    #[test]
    fn only_the_limit_ends_the_wait_for_a_sink_that_stores_nothing() {
        for (mut state, waiting) in [(with_limit(), 0), (RefusalBreaker::default(), 84)] {
            let now = Instant::now();
            refuse(&mut state, 1..=30, now);
            assert_eq!(refuse(&mut state, 17..=100, now + 100 * LIMIT), waiting);
            assert!(state.is_open());
        }
    }

    #[test]
    fn a_quiet_time_ends_with_the_next_refusal_and_grants_no_new_wait() {
        let (mut state, began) = (with_limit(), Instant::now());
        refuse(&mut state, 1..=30, began);
        let now = began + LIMIT;
        assert!(!state.have_refusals_ceased(began + LIMIT / 2) && state.have_refusals_ceased(now));
        assert!(!state.note_refused(31, true, now) && !state.have_refusals_ceased(now));
    }

    #[test]
    fn redriven_messages_begin_no_wait_but_share_one() {
        let (mut state, now) = (with_limit(), Instant::now());
        assert!(!(1..=100).any(|sequence| state.note_refused(sequence, true, now)));
        assert_eq!(refuse(&mut state, 101..=117, now), 1);
        assert!(state.note_refused(118, true, now));
    }

    #[test]
    fn the_messages_of_a_new_durable_are_not_released() {
        let mut state = with_limit();
        state.release(1000);
        state.forget_sequences();
        assert_eq!(refuse(&mut state, 1..=30, Instant::now()), 14);
    }
}
