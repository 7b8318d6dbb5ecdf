//! Decides when a record that blocks its key is *bypassed*: a failed try is followed at once by the
//! key's next messages (docs/internals/guarantees.md#a-blocked-key). If one of them is stored, the
//! record was bad. This file reads no clock: the caller passes the time.

use std::time::Duration;

use tokio::time::Instant;

use super::give_up::{DEFAULT_LIMIT, GiveUpAfter};
use super::history::RetryHistory;

/// The default limit in a backfill, for whose end somebody waits.
const BACKFILL_LIMIT: Duration = Duration::from_secs(30);
/// After a bypass has found a bad message, further ones wait only for their attempts for this long.
const SHORT_WAITS: Duration = Duration::from_secs(600);
/// An outage that ends during a bypass makes dead letters of good messages. So a bypass that fails
/// is followed by a pause of this many times its duration.
const PAUSE_FACTOR: u32 = 10;

/// The settings and the state that decide when a key is bypassed.
#[derive(Clone, Copy, Debug)]
pub struct BypassRule {
    give_up_after: Option<GiveUpAfter>,
    default_limit: Duration,
    max_attempts: u32,
    /// The configuration asks for short waits at all times.
    limits_only_attempts: bool,
    last_success: Option<Instant>,
}

impl BypassRule {
    pub const fn new(
        give_up_after: Option<GiveUpAfter>,
        max_attempts: u32,
        limits_only_attempts: bool,
    ) -> Self {
        Self {
            give_up_after,
            default_limit: DEFAULT_LIMIT,
            max_attempts,
            limits_only_attempts,
            last_success: None,
        }
    }

    pub const fn note_backfill(&mut self) {
        self.default_limit = BACKFILL_LIMIT;
    }

    /// Notes that a bypass has stored a message.
    pub const fn note_success(&mut self, now: Instant) {
        self.last_success = Some(now);
    }

    /// Returns whether a bypass follows if the try that begins `now` fails.
    pub fn is_due(&self, history: &RetryHistory, now: Instant) -> bool {
        let limit = GiveUpAfter::limit_or(self.give_up_after, self.default_limit);
        let Some((since, limit)) = history.blocking_since().zip(limit) else {
            return false;
        };
        let has_short_wait = self.limits_only_attempts
            || (self.last_success).is_some_and(|success| now - success < SHORT_WAITS);
        let is_last_attempt = u32::from(history.failures_alone) + 1 >= self.max_attempts;
        let is_paused = history.next_bypass.is_some_and(|next| now < next);
        !is_paused && (now - since >= limit || (has_short_wait && is_last_attempt))
    }
}

impl RetryHistory {
    /// Returns since when the record has had only unclear errors, if it may be their cause.
    pub fn blocking_since(&self) -> Option<Instant> {
        let may_be_cause = self.has_failed_alone() && self.parent_wait.is_none();
        self.unclear_since.filter(|_| may_be_cause)
    }

    /// Notes a bypass that has stored nothing. It `began` with the record's own try.
    pub fn note_failed_bypass(&mut self, began: Instant, now: Instant) {
        self.next_bypass = Some(now + (now - began) * PAUSE_FACTOR);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RetryCause;

    const SECOND: Duration = Duration::from_secs(1);

    fn failed(times: u32, at: Instant) -> RetryHistory {
        let mut history = RetryHistory::default();
        for _ in 0..times {
            history.note_failure(RetryCause::Unclear, true, 0, at);
        }
        history
    }

    #[test]
    fn a_key_is_bypassed_after_the_limit() {
        let began = Instant::now();
        let set = Some(GiveUpAfter::Limit(100 * SECOND));
        for (setting, is_backfill, first_due) in [
            (None, false, Some(600)),
            (None, true, Some(30)),
            (set, false, Some(100)),
            (set, true, Some(100)),
            (Some(GiveUpAfter::Never), true, None),
        ] {
            let mut rule = BypassRule::new(setting, 5, false);
            if is_backfill {
                rule.note_backfill();
            }
            let history = failed(9, began);
            let found = (0..9000).find(|after| rule.is_due(&history, began + *after * SECOND));
            assert_eq!(found, first_due, "{setting:?} {is_backfill}");
        }
    }

    #[test]
    fn for_ten_minutes_after_a_success_only_the_attempts_count() {
        let began = Instant::now();
        let mut rule = BypassRule::new(None, 5, false);
        rule.note_success(began);
        assert!(!rule.is_due(&failed(3, began), began));
        assert!(rule.is_due(&failed(4, began), began));
        let later = began + SHORT_WAITS;
        assert!(!rule.is_due(&failed(4, later), later));
    }

    #[test]
    fn another_kind_of_error_begins_the_wait_again() {
        let began = Instant::now();
        let later = began + 2 * DEFAULT_LIMIT;
        let mut history = failed(9, began);
        history.note_failure(RetryCause::Throttled, true, 0, later);
        history.note_failure(RetryCause::Unclear, true, 0, later);
        assert!(!BypassRule::new(None, 5, false).is_due(&history, later));
    }

    #[test]
    fn slow_bypasses_take_a_small_part_of_the_time() {
        let began = Instant::now();
        let rule = BypassRule::new(None, 5, true);
        let mut history = failed(9, began);
        history.note_failed_bypass(began, began + SECOND);
        assert!(!rule.is_due(&history, began + 10 * SECOND));
        assert!(rule.is_due(&history, began + 11 * SECOND));
    }
}
