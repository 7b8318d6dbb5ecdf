//! The breaker (`dead_letter.breaker`, adr/0015) opens when too many of the last messages were rejected. Then the
//! cause is mostly a mistake in a producer or in the policy, and not the messages.
//!
//! Such a mistake must not move the whole stream into the dead-letter stream. So jetsink stops pulling, and keeps
//! further rejected messages under their leases without a dead letter. From time to time it tries a few messages.
//! When few enough of them are rejected, it publishes the withheld dead letters and resumes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use tracing::{error, info, warn};

use super::Runner;
use super::settings::BreakerSettings;
use crate::delivery::ConsumerFacts;
use crate::disposition::{Backoff, Rng};
use crate::reason::Stage;

/// The number of messages in one trial.
pub(super) const TRIAL: usize = 16;
/// Delays between trials. A person needs minutes to repair a producer, and then jetsink must resume soon.
const DELAYS: Backoff = Backoff {
    initial: Duration::from_secs(5),
    max: Duration::from_secs(300),
    multiplier: 2.0,
    jitter: 0.5,
};

/// Counts the results of the last messages. The rounds report to it, and the loop asks it.
#[derive(Debug)]
pub(super) struct Breaker {
    settings: Option<BreakerSettings>,
    open: AtomicBool,
    verdicts: Mutex<Verdicts>,
}

#[derive(Debug, Default)]
struct Verdicts {
    /// The results of the last messages, the newest at the end: `true` = rejected.
    window: VecDeque<bool>,
    /// How many messages in `window` were rejected.
    rejected: usize,
    /// How often the breaker opened or a trial failed since the last full window with few rejections.
    trips: u32,
    trial: Option<Trial>,
}

/// Results of a trial, or of the window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Trial {
    pub(super) judged: usize,
    pub(super) rejected: usize,
}

impl Breaker {
    pub(super) fn new(settings: Option<BreakerSettings>) -> Self {
        Self {
            settings,
            open: AtomicBool::new(false),
            verdicts: Mutex::default(),
        }
    }

    /// Whether rejections are withheld.
    pub(super) fn is_open(&self) -> bool {
        self.open.load(Ordering::Acquire)
    }

    /// Notes a message that passed the checks.
    pub(super) fn note_passed(&self) {
        let Some(settings) = self.settings else {
            return;
        };
        let mut verdicts = self.lock();
        if let Some(trial) = verdicts.trial.as_mut() {
            trial.judged += 1;
        } else if !self.is_open() {
            verdicts.push(false, settings);
        }
    }

    /// Notes a rejected message. Returns whether its dead letter must be withheld. Messages that used up their
    /// attempts or deliveries do not count and are not withheld: they show no mistake in the producer or the policy.
    pub(super) fn note_rejected(&self, stage: Stage) -> bool {
        let Some(settings) = self.settings else {
            return false;
        };
        let passed_the_gate = match stage {
            Stage::Delivery => return false,
            Stage::Sink => true,
            Stage::Authenticity | Stage::Size | Stage::Policy => false,
        };
        let mut verdicts = self.lock();
        if let Some(trial) = verdicts.trial.as_mut() {
            trial.judged += usize::from(!passed_the_gate);
            trial.rejected += 1;
        } else if !self.is_open() {
            if passed_the_gate {
                verdicts.take_back();
            }
            verdicts.push(true, settings);
            if verdicts.rejected >= settings.rejected {
                verdicts.trips = verdicts.trips.saturating_add(1);
                self.open.store(true, Ordering::Release);
            }
            // The message that opens the breaker still gets its dead letter.
            return false;
        }
        true
    }

    /// How many of the last messages were rejected.
    pub(super) fn counts(&self) -> Trial {
        let verdicts = self.lock();
        Trial {
            judged: verdicts.window.len(),
            rejected: verdicts.rejected,
        }
    }

    /// How long to wait before the next trial.
    pub(super) fn delay(&self, rng: &mut Rng) -> Duration {
        DELAYS.delay(self.lock().trips.max(1), rng)
    }

    /// Begins a trial: the next results belong to it.
    pub(super) fn begin_trial(&self) {
        self.lock().trial = Some(Trial::default());
    }

    /// Ends the trial. Returns its results and whether it passed; `None` while nothing was checked. A passed trial
    /// closes the breaker.
    pub(super) fn end_trial(&self) -> Option<(Trial, bool)> {
        let settings = self.settings?;
        let mut verdicts = self.lock();
        let trial = verdicts.trial.filter(|trial| trial.judged > 0)?;
        verdicts.trial = None;
        let passed = trial.rejected.saturating_mul(settings.of)
            < settings.rejected.saturating_mul(trial.judged);
        if passed {
            verdicts.window.clear();
            verdicts.rejected = 0;
            self.open.store(false, Ordering::Release);
        } else {
            verdicts.trips = verdicts.trips.saturating_add(1);
        }
        Some((trial, passed))
    }

    fn lock(&self) -> MutexGuard<'_, Verdicts> {
        self.verdicts.lock()
    }
}

impl Verdicts {
    fn push(&mut self, rejected: bool, settings: BreakerSettings) {
        if self.window.len() >= settings.of {
            self.rejected -= usize::from(self.window.pop_front() == Some(true));
        }
        self.window.push_back(rejected);
        self.rejected += usize::from(rejected);
        if self.window.len() >= settings.of && self.rejected < settings.rejected {
            self.trips = 0;
        }
    }

    /// The sink refused a message that had passed the checks, so its earlier result is removed. Any passed message of
    /// the window will do, since only the number counts.
    fn take_back(&mut self) {
        if let Some(at) = self.window.iter().rposition(|rejected| !rejected) {
            self.window.remove(at);
        }
    }
}

/// The state of the loop while the breaker is open.
#[derive(Debug)]
pub(super) struct BreakerHold {
    /// The text for readiness.
    pub(super) detail: Arc<str>,
    /// When the next trial can begin; `None` while one is under way.
    pub(super) next_trial: Option<Instant>,
    /// At the last check messages waited at the server, but the trial got none.
    pub(super) is_starved: bool,
    /// The earliest time at which more withheld messages can be dead-lettered to make room for a trial.
    pub(super) next_room: Instant,
}

impl BreakerHold {
    pub(super) const fn is_on_trial(&self) -> bool {
        self.next_trial.is_none()
    }
}

impl Runner {
    /// The breaker is open and jetsink pulls and checks nothing: no trial has begun, or its round is still running.
    pub(super) fn is_waiting_for_trial(&self) -> bool {
        self.breaker_hold
            .as_ref()
            .is_some_and(|hold| !hold.is_on_trial() || self.running > 0)
    }

    /// Begins the hold when the breaker has opened, and the next trial when it is due.
    pub(super) fn keep_breaker(&mut self) {
        if self.core.breaker.is_open() && self.breaker_hold.is_none() {
            self.begin_breaker_hold();
        }
        let now = Instant::now();
        let may_begin = self.running == 0 && self.hold.is_none() && !self.core.is_draining();
        if let Some(hold) = self.breaker_hold.as_mut()
            && may_begin
            && hold.next_trial.take_if(|due| *due <= now).is_some()
        {
            info!(
                "jetsink has stopped pulling because it rejected too many messages. Now it pulls a few, to see whether it still rejects them"
            );
            hold.is_starved = false;
            self.core.breaker.begin_trial();
            self.core.changed.notify_one();
        }
        self.core
            .metrics
            .breaker_open
            .set(i64::from(self.breaker_hold.is_some()));
    }

    fn begin_breaker_hold(&mut self) {
        let counts = self.core.breaker.counts();
        let detail = format!(
            "{} of the last {} messages were rejected (dead_letter.breaker): jetsink stops pulling and withholds \
             further dead letters. Mend the producer, then jetsink resumes by itself; or mend the policy and restart. To \
             dead-letter all of them, remove dead_letter.breaker and restart",
            counts.rejected, counts.judged
        );
        error!(
            rejected = counts.rejected,
            of = counts.judged,
            "too_many_rejections: jetsink stops pulling, and lets a few messages through from time to time. Fix the producer or the policy"
        );
        self.core.metrics.breaker_trips.increment();
        let now = Instant::now();
        self.breaker_hold = Some(BreakerHold {
            detail: detail.into(),
            next_trial: Some(now + self.core.trial_delay()),
            is_starved: false,
            next_room: now,
        });
        self.next_release = Some(now + self.ack_wait);
    }

    /// Withheld rejections can use up all permits, or the `max_ack_pending` of the durable. Then a trial gets no
    /// message, and jetsink would never notice that the producer was mended. So jetsink dead-letters the oldest
    /// withheld messages, as many as one trial needs. It does so again only after the delay of a trial.
    pub(super) fn make_room_for_trial(&mut self, facts: ConsumerFacts) {
        let gets_nothing = self.running == 0 && self.lanes.is_empty() && self.suspects.is_empty();
        let is_starved = gets_nothing && facts.pending > 0 && !facts.paused && !self.is_held();
        let Some(hold) = self.breaker_hold.as_mut().filter(|hold| hold.is_on_trial()) else {
            return;
        };
        let was_starved = std::mem::replace(&mut hold.is_starved, is_starved);
        let now = Instant::now();
        if is_starved && was_starved && hold.next_room <= now {
            hold.next_room = now + self.core.trial_delay();
            info!(
                most = TRIAL,
                "the rejected messages that the open breaker holds back fill max_ack_pending: jetsink dead-letters the oldest, at most `most`, so that it can try a few new messages"
            );
            self.core.parking.lock().released = TRIAL;
            self.core.rejected.notify_one();
        }
    }

    /// After a round: if it was the trial, its result decides whether the breaker closes.
    pub(super) fn end_trial(&mut self) {
        let Some(hold) = self.breaker_hold.as_mut().filter(|hold| hold.is_on_trial()) else {
            return;
        };
        let Some((trial, passed)) = self.core.breaker.end_trial() else {
            return;
        };
        if passed {
            info!(
                judged = trial.judged,
                rejected = trial.rejected,
                "enough messages pass the checks again: jetsink pulls normally and publishes the dead letters that it withheld"
            );
            self.breaker_hold = None;
            self.core.rejected.notify_one();
        } else {
            let now = Instant::now();
            let delay = self.core.trial_delay();
            hold.next_trial = Some(now + delay);
            self.next_release = Some(now + self.ack_wait);
            warn!(
                judged = trial.judged,
                rejected = trial.rejected,
                next_trial_in = ?delay,
                "too many messages are still rejected: jetsink pulls nothing until its next try with a few messages"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn breaker(rejected: usize, of: usize) -> Breaker {
        Breaker::new(Some(BreakerSettings { rejected, of }))
    }

    /// Notes verdicts written as a text: `.` passed, `x` rejected by a check, `s` refused by the sink, `d` given up
    /// after too many attempts or deliveries. Returns how many were withheld.
    fn note(breaker: &Breaker, verdicts: &str) -> usize {
        let withheld = |verdict: char| match verdict {
            '.' => {
                breaker.note_passed();
                false
            }
            'x' => breaker.note_rejected(Stage::Size),
            's' => breaker.note_rejected(Stage::Sink),
            _ => breaker.note_rejected(Stage::Delivery),
        };
        verdicts
            .chars()
            .filter(|verdict| withheld(*verdict))
            .count()
    }

    #[test]
    fn it_opens_at_n_of_the_last_m_and_withholds_what_comes_after() {
        for (verdicts, open, withheld) in [
            ("xx", false, 0),
            ("xxx", true, 0),
            ("xxxxx", true, 2),
            ("xx...x", false, 0),
            ("x..xx", true, 0),
            ("x...xx...xx", false, 0),
            ("...sss", true, 0),
            ("..s..s", false, 0),
            ("dddddd", false, 0),
            ("xxxd.sx", true, 2),
        ] {
            let breaker = breaker(3, 5);
            assert_eq!(
                (note(&breaker, verdicts), breaker.is_open()),
                (withheld, open),
                "{verdicts}"
            );
        }
    }

    #[test]
    fn without_settings_it_never_opens() {
        let breaker = Breaker::new(None);
        assert_eq!(note(&breaker, &"x".repeat(1000)), 0);
        assert!(!breaker.is_open());
    }

    #[test]
    fn a_trial_decides_by_the_same_share() {
        for (verdicts, passed) in [
            ("", None),
            (".", Some(true)),
            ("x", Some(false)),
            ("xx.", Some(false)),
            ("x.", Some(true)),
            ("..ss", Some(false)),
        ] {
            let breaker = breaker(3, 5);
            assert_eq!(note(&breaker, "xxx"), 0);
            breaker.begin_trial();
            let rejected = verdicts.chars().filter(|verdict| *verdict != '.').count();
            assert_eq!(
                note(&breaker, verdicts),
                rejected,
                "a rejection in a trial is withheld"
            );
            assert_eq!(
                breaker.end_trial().map(|(_, passed)| passed),
                passed,
                "{verdicts}"
            );
            assert_eq!(breaker.is_open(), passed != Some(true), "{verdicts}");
        }
    }

    #[test]
    fn delays_grow_until_a_whole_window_was_good_enough() {
        let breaker = breaker(3, 5);
        let mut rng = Rng::seeded(1);
        note(&breaker, "xxx");
        assert!(breaker.delay(&mut rng) <= DELAYS.initial);
        for _ in 0..10 {
            breaker.begin_trial();
            note(&breaker, "x");
            assert_eq!(
                breaker.end_trial(),
                Some((
                    Trial {
                        judged: 1,
                        rejected: 1
                    },
                    false
                ))
            );
        }
        assert!(breaker.delay(&mut rng) >= DELAYS.max / 2);
        breaker.begin_trial();
        note(&breaker, ".");
        assert!(breaker.end_trial().is_some_and(|(_, passed)| passed));
        note(&breaker, "..x.");
        assert!(breaker.delay(&mut rng) >= DELAYS.max / 2);
        note(&breaker, ".");
        assert!(breaker.delay(&mut rng) <= DELAYS.initial);
    }
}
