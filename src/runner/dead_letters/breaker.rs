//! The breaker (`dead_letter.breaker`, adr/0015) opens when too many of the last messages were
//! rejected. Then the cause is mostly a mistake in a producer or in the policy, and not the
//! messages.
//!
//! Such a mistake must not move the whole stream into the dead-letter stream. So jetsink stops
//! pulling, and keeps further rejected messages under their leases without a dead letter. From time
//! to time it tries a few messages. When few enough of them are rejected, it publishes the withheld
//! dead letters and resumes.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use crate::base::reason::Stage;
use crate::disposition::{Backoff, Rng};
use crate::runner::settings::BreakerSettings;

/// The number of messages in one trial.
pub(in crate::runner) const TRIAL: usize = 16;
/// Delays between trials. A person needs minutes to repair a producer, and then jetsink must resume
/// soon.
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
    /// How often the breaker opened or a trial failed since the last full window with few
    /// rejections.
    trips: u32,
    trial: Option<Trial>,
}

/// Results of a trial, or of the window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Trial {
    pub(super) checked: usize,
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
            trial.checked += 1;
        } else if !self.is_open() {
            verdicts.push(false, settings);
        }
    }

    /// Notes a rejected message. Returns whether its dead letter must be withheld. Messages that
    /// used up their attempts or deliveries do not count and are not withheld: they show no mistake
    /// in the producer or the policy.
    pub(super) fn note_rejected(&self, stage: Stage) -> bool {
        let Some(settings) = self.settings else {
            return false;
        };
        let passed_the_gate = match stage {
            Stage::Delivery => return false,
            Stage::Sink => true,
            Stage::Authenticity | Stage::Size | Stage::Policy | Stage::Transform => false,
        };
        let mut verdicts = self.lock();
        if let Some(trial) = verdicts.trial.as_mut() {
            trial.checked += usize::from(!passed_the_gate);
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
            checked: verdicts.window.len(),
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

    /// Ends the trial. Returns its results and whether it passed; `None` while nothing was checked.
    /// A passed trial closes the breaker.
    pub(super) fn end_trial(&self) -> Option<(Trial, bool)> {
        let settings = self.settings?;
        let mut verdicts = self.lock();
        let trial = verdicts.trial.filter(|trial| trial.checked > 0)?;
        verdicts.trial = None;
        let passed = trial.rejected.saturating_mul(settings.of)
            < settings.rejected.saturating_mul(trial.checked);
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

    /// The sink refused a message that had passed the checks, so its earlier result is removed. Any
    /// passed message of the window will do, since only the number counts.
    fn take_back(&mut self) {
        if let Some(at) = self.window.iter().rposition(|rejected| !rejected) {
            self.window.remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn breaker(rejected: usize, of: usize) -> Breaker {
        Breaker::new(Some(BreakerSettings { rejected, of }))
    }

    /// Notes verdicts written as a text: `.` passed, `x` rejected by a check, `s` refused by the
    /// sink, `d` given up after too many attempts or deliveries. Returns how many were withheld.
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
                        checked: 1,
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
