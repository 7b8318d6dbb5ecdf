//! An *incident* is a wait that failed messages share, because they probably have one cause
//! (docs/internals/guarantees.md#failed-writes). This file reads no clock: the caller passes the time.
//!
//! If a waiting message is stored, the incident was an outage, and the next one gets a full wait.
//! Otherwise later failures join its deadline, so that bad messages do not stop the flow again and
//! again. That ends when a whole limit has passed without such a failure.

use std::time::Duration;

use tokio::time::Instant;

/// More failures than this without a stored message between them begin an incident.
pub const MAX_IN_A_ROW: usize = 16;

/// The recent failures on one ground.
#[derive(Clone, Copy, Debug, Default)]
pub struct Incident {
    /// The messages that have failed since the sink last stored one.
    in_a_row: usize,
    /// An earlier process may have been in this incident, so the first failure continues it.
    is_presumed: bool,
    wait: Option<SharedWait>,
}

#[derive(Clone, Copy, Debug)]
struct SharedWait {
    began: Instant,
    last_failure: Instant,
}

impl Incident {
    /// Presumes an incident if there are too many `unsettled` messages of another process.
    pub const fn inherit(&mut self, unsettled: usize) {
        self.is_presumed |= unsettled > MAX_IN_A_ROW;
    }

    /// Notes a failure. `joined` is when the wait of its message began, if it has one already.
    pub fn note_failure(&mut self, joined: Option<Instant>, limit: Option<Duration>, now: Instant) {
        if self.prolong(joined, now) {
            return;
        }
        self.in_a_row += 1;
        if self.is_open() {
            self.join(now, limit, now);
        }
    }

    /// Notes a further failure of a message that shares this wait. Returns false for other messages.
    pub fn prolong(&mut self, joined: Option<Instant>, now: Instant) -> bool {
        let shared = self.wait.as_mut().filter(|wait| joined == Some(wait.began));
        shared.map(|wait| wait.last_failure = now).is_some()
    }

    /// Prolongs the shared wait, or makes it the one that `began` at this time.
    pub fn join(&mut self, began: Instant, limit: Option<Duration>, now: Instant) {
        self.wait = Some(SharedWait {
            began: self.began(limit, now).unwrap_or(began),
            last_failure: now,
        });
    }

    /// Notes that the sink has stored a message. `has_waited`: that message had failed on this ground.
    pub const fn note_stored(&mut self, has_waited: bool) {
        if has_waited || self.is_unconfirmed() {
            self.wait = None;
        }
        self.in_a_row = 0;
        self.is_presumed = false;
    }

    /// Whether the sink has stored nothing since the incident began or continued.
    pub const fn is_open(&self) -> bool {
        self.is_confirmed() || self.is_unconfirmed()
    }

    /// Whether this process has seen too many failures in a row.
    pub const fn is_confirmed(&self) -> bool {
        self.in_a_row > MAX_IN_A_ROW
    }

    /// Whether the incident is open only because it was presumed.
    pub const fn is_unconfirmed(&self) -> bool {
        self.is_presumed && self.in_a_row > 0 && !self.is_confirmed()
    }

    /// When the shared wait began, unless a whole `limit` has passed without a failure.
    pub fn began(&self, limit: Option<Duration>, now: Instant) -> Option<Instant> {
        let wait = self.wait?;
        let quiet = now.duration_since(wait.last_failure);
        limit
            .is_none_or(|limit| quiet <= limit)
            .then_some(wait.began)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(60);

    /// Returns when the shared wait of these new failures began, if they have opened one.
    fn fail(incident: &mut Incident, messages: usize, now: Instant) -> Option<Instant> {
        for _ in 0..messages {
            incident.note_failure(None, Some(LIMIT), now);
        }
        incident
            .began(Some(LIMIT), now)
            .filter(|_| incident.is_open())
    }

    #[test]
    fn the_seventeenth_failure_in_a_row_begins_the_wait() {
        let (mut incident, now) = (Incident::default(), Instant::now());
        assert_eq!(fail(&mut incident, 16, now), None);
        incident.note_stored(false);
        assert_eq!(fail(&mut incident, 16, now), None);
        assert_eq!(fail(&mut incident, 1, now), Some(now));
    }

    #[test]
    fn only_an_outage_or_a_quiet_time_gives_the_next_run_a_full_wait() {
        for (has_waited, pause, is_full) in [
            (false, LIMIT / 2, false),
            (true, LIMIT / 2, true),
            (false, 2 * LIMIT, true),
        ] {
            let (mut incident, began) = (Incident::default(), Instant::now());
            fail(&mut incident, 30, began);
            incident.note_stored(has_waited);
            let expected = if is_full { began + pause } else { began };
            assert_eq!(fail(&mut incident, 30, began + pause), Some(expected));
        }
    }

    #[test]
    fn a_waiting_message_prolongs_the_incident_without_counting() {
        let (mut incident, began) = (Incident::default(), Instant::now());
        fail(&mut incident, 30, began);
        incident.note_stored(false);
        let now = began + 9 * LIMIT;
        for _ in 0..30 {
            incident.note_failure(Some(began), Some(LIMIT), now);
        }
        assert!(!incident.is_open());
        assert_eq!(fail(&mut incident, 30, now), Some(began));
    }

    #[test]
    fn a_start_with_many_unsettled_messages_begins_inside_the_wait() {
        let now = Instant::now();
        for (unsettled, expected) in [(16, None), (17, Some(now))] {
            let mut incident = Incident::default();
            incident.inherit(unsettled);
            assert!(!incident.is_open());
            assert_eq!(fail(&mut incident, 1, now), expected);
            // One bad message does not shorten the wait of a later outage.
            incident.note_stored(false);
            let later = now + LIMIT / 2;
            assert_eq!(fail(&mut incident, 16, later), None);
            assert_eq!(fail(&mut incident, 1, later), Some(later));
        }
    }
}
