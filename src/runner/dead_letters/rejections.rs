//! Counts how many of the last messages were rejected, for `dead_letter.breaker` (adr/0015).
//!
//! Too many rejections mostly mean a mistake in a producer or in the policy, which must not move
//! the whole stream into the dead-letter stream. So further rejected messages stay under their
//! leases without a dead letter, until a trial, a small sample of new messages, has few enough
//! rejections.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};

use jetsink_base::reason::Stage;
use parking_lot::{Mutex, MutexGuard};

use crate::settings::BreakerSettings;

/// Counts the rejections among the last messages, and trips the breaker when there are too many.
#[derive(Debug)]
pub(crate) struct RejectionWindow {
    settings: Option<BreakerSettings>,
    tripped: AtomicBool,
    results: Mutex<RecentChecks>,
}

#[derive(Debug, Default)]
struct RecentChecks {
    /// The results of the last messages, the newest at the end: `true` = rejected.
    window: VecDeque<bool>,
    /// How many messages in `window` were rejected.
    rejected: usize,
    /// A full window had few enough rejections since the breaker last opened.
    has_recovered: bool,
    /// The results of the running trial, which do not enter the window.
    trial: Option<RejectionCounts>,
}

/// Results of a trial, or of the window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RejectionCounts {
    pub(crate) checked: usize,
    pub(crate) rejected: usize,
}

impl RejectionWindow {
    pub(crate) fn new(settings: Option<BreakerSettings>) -> Self {
        Self {
            settings,
            tripped: AtomicBool::new(false),
            results: Mutex::default(),
        }
    }

    /// Returns whether the breaker is open, so that dead letters are withheld.
    pub(crate) fn is_tripped(&self) -> bool {
        self.tripped.load(Ordering::Acquire)
    }

    /// Notes a message that passed the checks.
    pub(crate) fn note_passed(&self) {
        let Some(settings) = self.settings else {
            return;
        };
        let mut results = self.lock();
        if let Some(trial) = results.trial.as_mut() {
            trial.checked += 1;
        } else if !self.is_tripped() {
            results.push(false, settings);
        }
    }

    /// Notes a rejected message. Returns whether its dead letter must be withheld. Messages that
    /// used up their attempts or deliveries do not count and are not withheld: they show no mistake
    /// in the producer or the policy.
    pub(crate) fn note_rejected(&self, stage: Stage) -> bool {
        let Some(settings) = self.settings else {
            return false;
        };
        let passed_the_gate = match stage {
            Stage::Delivery => return false,
            Stage::Sink => true,
            Stage::Authenticity | Stage::Size | Stage::Policy | Stage::Transform => false,
        };
        let mut results = self.lock();
        if let Some(trial) = results.trial.as_mut() {
            trial.checked += usize::from(!passed_the_gate);
            trial.rejected += 1;
        } else if !self.is_tripped() {
            if passed_the_gate {
                results.remove_one_pass();
            }
            results.push(true, settings);
            if results.rejected >= settings.rejected {
                self.tripped.store(true, Ordering::Release);
            }
            // The message that opens the breaker still gets its dead letter.
            return false;
        }
        true
    }

    /// Returns how many of the last messages were rejected.
    pub(crate) fn counts(&self) -> RejectionCounts {
        let results = self.lock();
        RejectionCounts {
            checked: results.window.len(),
            rejected: results.rejected,
        }
    }

    /// Returns whether a full window had few enough rejections since the last call.
    pub(crate) fn take_recovery(&self) -> bool {
        std::mem::take(&mut self.lock().has_recovered)
    }

    /// Begins a trial: the next results belong to it.
    pub(crate) fn begin_trial(&self) {
        self.lock().trial = Some(RejectionCounts::default());
    }

    /// Ends the trial. Returns its results and whether it passed; `None` while nothing was checked.
    /// A passed trial closes the breaker.
    pub(crate) fn end_trial(&self) -> Option<(RejectionCounts, bool)> {
        let settings = self.settings?;
        let mut results = self.lock();
        let trial = results.trial.filter(|trial| trial.checked > 0)?;
        results.trial = None;
        // The trial's share of rejections must be below `rejected / of`; this avoids the division.
        let passed = trial.rejected.saturating_mul(settings.of)
            < settings.rejected.saturating_mul(trial.checked);
        if passed {
            results.window.clear();
            results.rejected = 0;
            self.tripped.store(false, Ordering::Release);
        }
        Some((trial, passed))
    }

    fn lock(&self) -> MutexGuard<'_, RecentChecks> {
        self.results.lock()
    }
}

impl RecentChecks {
    fn push(&mut self, rejected: bool, settings: BreakerSettings) {
        if self.window.len() >= settings.of {
            let oldest_was_rejected = self.window.pop_front() == Some(true);
            self.rejected -= usize::from(oldest_was_rejected);
        }
        self.window.push_back(rejected);
        self.rejected += usize::from(rejected);
        if self.window.len() >= settings.of && self.rejected < settings.rejected {
            self.has_recovered = true;
        }
    }

    /// Removes a passed message from the window, because the sink has refused a message that was
    /// counted as passed. Any entry will do, since only the number counts.
    fn remove_one_pass(&mut self) {
        if let Some(index) = self.window.iter().rposition(|rejected| !rejected) {
            self.window.remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn breaker(rejected: usize, of: usize) -> RejectionWindow {
        RejectionWindow::new(Some(BreakerSettings { rejected, of }))
    }

    /// Notes verdicts written as a text: `.` passed, `x` rejected by a check, `s` refused by the
    /// sink, `d` given up after too many attempts or deliveries. Returns how many were withheld.
    fn note(breaker: &RejectionWindow, results: &str) -> usize {
        let withheld = |verdict: char| match verdict {
            '.' => {
                breaker.note_passed();
                false
            }
            'x' => breaker.note_rejected(Stage::Size),
            's' => breaker.note_rejected(Stage::Sink),
            _ => breaker.note_rejected(Stage::Delivery),
        };
        results.chars().filter(|verdict| withheld(*verdict)).count()
    }

    #[test]
    fn it_opens_at_n_of_the_last_m_and_withholds_what_comes_after() {
        for (results, open, withheld) in [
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
                (note(&breaker, results), breaker.is_tripped()),
                (withheld, open),
                "{results}"
            );
        }
    }

    #[test]
    fn without_settings_it_never_opens() {
        let breaker = RejectionWindow::new(None);
        assert_eq!(note(&breaker, &"x".repeat(1000)), 0);
        assert!(!breaker.is_tripped());
    }

    #[test]
    fn a_trial_decides_by_the_same_share() {
        for (results, passed) in [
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
            let rejected = results.chars().filter(|verdict| *verdict != '.').count();
            assert_eq!(
                note(&breaker, results),
                rejected,
                "a rejection in a trial is withheld"
            );
            assert_eq!(
                breaker.end_trial().map(|(_, passed)| passed),
                passed,
                "{results}"
            );
            assert_eq!(breaker.is_tripped(), passed != Some(true), "{results}");
        }
    }

    #[test]
    fn only_a_whole_good_window_is_a_recovery() {
        let breaker = breaker(3, 5);
        note(&breaker, "xxx");
        breaker.begin_trial();
        note(&breaker, ".");
        assert!(breaker.end_trial().is_some_and(|(_, passed)| passed));
        note(&breaker, "..x.");
        assert!(!breaker.take_recovery());
        note(&breaker, ".");
        assert!(breaker.take_recovery());
    }
}
