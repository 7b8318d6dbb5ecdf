//! Implements `delivery.retry.limit`: a record becomes a dead letter after a fixed number of
//! failures (docs/internals/guarantees.md#a-plain-limit). Without the setting, `next_step.rs` first
//! requires evidence that the record, and not the sink, is the cause.

use std::time::Duration;

use tokio::time::Instant;

use super::fault::Fault;
use super::history::{Awaits, RetryCause, RetryHistory};
use super::next_step::{FailureScope, RetryDecision, limit_next_batch};

/// The number of times that a record may fail with an unclear error, such as a timeout.
#[derive(Clone, Copy, Debug)]
pub struct RetryLimit {
    pub attempts: u32,
    /// False while jetsink itself can be the cause of a failure, as during a stop.
    pub is_counting: bool,
}

impl RetryLimit {
    /// Returns whether the limit applies to this failure. Missing parent rows have their own wait,
    /// and so have the records of a sink that refuses nearly everything (`was_refused`).
    pub const fn covers(fault: &Fault, history: &RetryHistory) -> bool {
        fault.is_unclear() && !fault.is_missing_reference() && !history.was_refused
    }

    /// Counts a failure that the limit covers, and returns a retry or, at the limit, a dead letter.
    /// The failure of a whole batch halves the batch and does not count. `delay_of` gives the
    /// backoff delay for a step of `delivery.retry`.
    pub fn next_step(
        self,
        mut history: RetryHistory,
        scope: FailureScope,
        now: Instant,
        delay_of: impl FnOnce(u32) -> Duration,
    ) -> RetryDecision {
        history.awaits = Awaits::Delay;
        let is_split = limit_next_batch(&mut history, RetryCause::Unclear, scope);
        let is_counted = self.is_counting && !is_split;
        history.limited_attempts = history.limited_attempts.saturating_add(is_counted.into());
        history.backoff_step = history.limited_attempts.max(1);
        if is_counted && history.limited_attempts >= self.attempts {
            return RetryDecision::Exhausted(history);
        }
        let due = now + delay_of(history.backoff_step);
        RetryDecision::Retry { history, due }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The delays in seconds until the record gets its letter, for at most five failures.
    fn delays(scope: FailureScope, is_counting: bool) -> Vec<u64> {
        let limit = RetryLimit {
            attempts: 3,
            is_counting,
        };
        let now = Instant::now();
        let delay_of = |step| Duration::from_secs(1) * step;
        let mut history = RetryHistory::default();
        let fail = |_| match limit.next_step(history, scope, now, delay_of) {
            RetryDecision::Retry { history: next, due } => {
                history = next;
                Some((due - now).as_secs())
            }
            RetryDecision::Refuse(_)
            | RetryDecision::Exhausted(_)
            | RetryDecision::DestinationFailed
            | RetryDecision::Hold(_) => None,
        };
        (0..5).map_while(fail).collect()
    }

    #[test]
    fn the_third_failure_alone_makes_a_letter() {
        assert_eq!(delays(FailureScope::OnlyRecord, true), [1, 2]);
        assert_eq!(delays(FailureScope::OwnResult, true), [1, 2]);
    }

    #[test]
    fn failures_of_a_batch_or_during_a_stop_do_not_count() {
        assert_eq!(delays(FailureScope::Shared(8), true), [1; 5]);
        assert_eq!(delays(FailureScope::OnlyRecord, false), [1; 5]);
    }

    #[test]
    fn the_limit_covers_only_unclear_errors() {
        let history = RetryHistory::default();
        assert!(RetryLimit::covers(&Fault::transient("500"), &history));
        let missing_parent = Fault::MissingReference {
            detail: "23503".into(),
        };
        for fault in [
            Fault::throttled("429"),
            Fault::sink_down("401"),
            missing_parent,
        ] {
            assert!(!RetryLimit::covers(&fault, &history), "{fault:?}");
        }
    }
}
