//! When a standby steps in, and when a guest gives way. Pure.
//!
//! A wrong decision costs time, but no message and no order: the pin admits one daemon at a time.
//!
//! A partition belongs to one daemon, its *home*. Its durable is *vacant* while no daemon uses it.
//! The other daemons, the *standbys*, then step in by *rank*. The first runs the partition as a
//! *guest*, until another daemon, a *rival*, pulls too.

use std::time::Duration;

use jetsink_nats::Occupancy;
use tokio::time::Instant;

/// How long a durable is vacant before the first standby steps in. It is also vacant for a moment
/// between two pulls of an idle daemon.
const FIRST_DELAY: Duration = Duration::from_secs(1);
/// The time that each standby has to start its pipeline, before the next one steps in.
const DELAY_PER_RANK: Duration = Duration::from_millis(1500);
/// The longest time that a home gets to appear: after the start of this daemon, or after a failure
/// of the server, which forgets pins and pulls.
const MAX_GRACE: Duration = Duration::from_secs(15);

/// What a second guest needs to notice its mistake and to begin its stop.
const WITHDRAWAL_TIME: Duration = Duration::from_secs(2);
/// A rival is gone after this many reads in a row without it. A single one can miss it.
const MAX_MISSES: u32 = 3;

/// Decides when a standby steps in.
#[derive(Debug)]
pub(super) struct Vacancy {
    /// How long the durable must be vacant.
    delay: Duration,
    grace: Duration,
    /// A vacancy counts from this time at the earliest.
    not_before: Instant,
    /// When the daemon started, as long as the durable shows no sign of ever having been used.
    unused_at_start: Option<Instant>,
    vacant_since: Option<Instant>,
    /// The leader of the durable at the last read, and the time of that read.
    leader: Option<(String, Instant)>,
}

impl Vacancy {
    pub(super) fn new(rank: u32, priority_timeout: Duration, now: Instant) -> Self {
        let grace = priority_timeout.min(MAX_GRACE);
        Self {
            delay: FIRST_DELAY + DELAY_PER_RANK * rank,
            grace,
            not_before: now + grace,
            unused_at_start: Some(now),
            vacant_since: None,
            leader: None,
        }
    }

    /// Forgets what was seen before this daemon was a guest.
    pub(super) fn restart(&mut self, not_before: Instant) {
        self.not_before = not_before;
        self.vacant_since = None;
        self.leader = None;
    }

    /// Takes the result of a read that began at `read_at`; `None` if it failed. Returns whether to
    /// step in.
    pub(super) fn observe(&mut self, occupancy: Option<&Occupancy>, read_at: Instant) -> bool {
        let Some(occupancy) = occupancy else {
            self.grant_grace(read_at);
            return false;
        };
        let previous = self.leader.replace((occupancy.leader().into(), read_at));
        if let Some((leader, previous_read_at)) = previous
            && leader != occupancy.leader()
        {
            self.grant_grace(previous_read_at);
        }
        if occupancy.has_delivered() || !occupancy.is_vacant() {
            self.unused_at_start = None;
        }
        self.vacant_since = occupancy
            .is_vacant()
            .then(|| self.vacant_since.unwrap_or(read_at));
        self.is_due_within(Duration::ZERO, read_at)
    }

    /// Whether the standby steps in within this time, if the durable stays vacant.
    pub(super) fn is_due_within(&self, time: Duration, now: Instant) -> bool {
        self.vacant_since.is_some_and(|since| {
            // The daemons of a new fleet start one after another.
            let fleet_is_up = self.unused_at_start.map(|start| start + MAX_GRACE);
            let counts_from = since.max(self.not_before).max(fleet_is_up.unwrap_or(since));
            counts_from + self.delay <= now + time
        })
    }

    fn grant_grace(&mut self, from: Instant) {
        self.not_before = self.not_before.max(from + self.grace);
        self.vacant_since = None;
    }
}

/// Decides when a guest gives way.
///
/// The rival can be the home, or a second guest that stepped in at the same time. The guest without
/// the pin goes at once. The one with the pin waits until the last pull of such a guest is over.
#[derive(Debug)]
pub(super) struct Rivalry {
    tolerance: Duration,
    first_seen: Option<Instant>,
    misses: u32,
}

impl Rivalry {
    /// `expires`: how long a pull stays open.
    pub(super) const fn new(expires: Duration) -> Self {
        Self {
            tolerance: expires.saturating_add(WITHDRAWAL_TIME),
            first_seen: None,
            misses: 0,
        }
    }

    pub(super) const fn is_suspected(&self) -> bool {
        self.first_seen.is_some()
    }

    /// Takes the result of a read. Returns whether to give way.
    pub(super) fn observe(&mut self, has_rival: bool, is_pinned: bool, now: Instant) -> bool {
        if !has_rival {
            self.misses = self.misses.saturating_add(1);
            self.first_seen = self.first_seen.filter(|_| self.misses < MAX_MISSES);
            return false;
        }
        self.misses = 0;
        let Some(first_seen) = self.first_seen else {
            self.first_seen = Some(now);
            return false;
        };
        !is_pinned || now.duration_since(first_seen) >= self.tolerance
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn durable(waiting: usize, delivered: u64, leader: &str) -> Option<Occupancy> {
        let info = json!({
            "num_waiting": waiting,
            "delivered": { "consumer_seq": delivered },
            "cluster": { "leader": leader },
        });
        Some(serde_json::from_value(info).unwrap())
    }

    /// The first second at which a standby steps in, with a `priority_timeout` of 4 s.
    fn steps_in_at(rank: u32, at: impl Fn(u32) -> Option<Occupancy>) -> Option<u32> {
        let start = Instant::now();
        let mut vacancy = Vacancy::new(rank, 4 * SECOND, start);
        (0..60).find(|second| vacancy.observe(at(*second).as_ref(), start + *second * SECOND))
    }

    #[test]
    fn standbys_step_in_one_after_another_and_give_the_home_time() {
        let dies = |second| durable(usize::from(second < 20), 1, "a");
        assert_eq!(steps_in_at(0, dies), Some(21));
        assert_eq!(steps_in_at(2, dies), Some(24));
        let between_pulls = |second| durable(usize::from(second % 5 != 0), 1, "a");
        assert_eq!(steps_in_at(0, between_pulls), None);
        assert_eq!(steps_in_at(0, |_| durable(0, 1, "a")), Some(5));
        assert_eq!(steps_in_at(0, |_| durable(0, 0, "a")), Some(16));
        let new_leader = |second| match second {
            0..=20 => durable(1, 1, "a"),
            _ => durable(0, 1, "b"),
        };
        assert_eq!(steps_in_at(0, new_leader), Some(25));
    }

    #[test]
    fn of_two_guests_the_one_without_the_pin_gives_way() {
        let gives_way_at = |is_pinned, rival_until: u32| {
            let start = Instant::now();
            let mut rivalry = Rivalry::new(5 * SECOND);
            (0..60).find(|second| {
                rivalry.observe(*second < rival_until, is_pinned, start + *second * SECOND)
            })
        };
        assert_eq!(gives_way_at(false, 60), Some(1));
        assert_eq!(gives_way_at(true, 7), None);
        assert_eq!(gives_way_at(true, 60), Some(7));
    }
}
