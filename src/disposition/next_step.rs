//! Schedules the next try of a record after a failed write, unless `verdict.rs` gives up on it.
//! This file reads no clock: the caller passes the time.
//!
//! A failed batch is halved until the failing record is alone. From then on a failure *counts*
//! against the record if it has a *witness*: another message that was stored since the previous
//! try. The record is *at fault* once chance cannot explain its counted failures.
//!
//! A *step* is a position in the growing delays of `delivery.retry`.

use std::time::Duration;

use tokio::time::Instant;

use super::destinations::DestinationState;
use super::fault::Fault;
use super::history::{Awaits, RetryCause, RetryHistory};
use super::verdict::{Case, Ground, Pressure, RetryRules, Verdict};

/// The longest wait that a destination can ask for.
const MAX_WAIT: Duration = Duration::from_secs(600);
/// The backoff step between tries that gather evidence. The delay stays short, since a verdict can
/// take hundreds of tries, and each try waits for another stored message anyway.
pub(super) const EVIDENCE_STEP: u32 = 2;

/// The circumstances of a failure.
#[derive(Clone, Copy, Debug)]
pub struct Observation {
    pub now: Instant,
    /// The start of the process, or the end of the last total outage. No wait counts before it.
    pub clock_start: Instant,
    pub scope: FailureScope,
    /// The sink has stored something since the previous try.
    pub others_pass: bool,
    /// The sink has stored something in this write, or its probe has not failed.
    pub is_reachable: bool,
    /// Whether this failure has a witness, and so counts against the record.
    pub is_counted: bool,
    pub destination: DestinationState,
}

/// Whether other records can have had a part in a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureScope {
    /// The record was the only one in its write.
    OnlyRecord,
    /// The sink has reported the record's own result.
    OwnResult,
    /// This many records share the failure.
    Shared(usize),
}

/// The next step for a failed record.
#[derive(Clone, Debug, PartialEq)]
pub enum RetryDecision {
    DeadLetter(Verdict, RetryHistory),
    /// The sink cannot be reached: jetsink stops pulling, and probes.
    Hold(RetryHistory),
    /// Another try, not before `due`, and in a batch that the new history allows.
    Retry {
        history: RetryHistory,
        due: Instant,
    },
}

/// Decides about a record whose `history` already has this failure. `delay_of` gives the delay for
/// a step of `delivery.retry`.
pub fn next_step(
    mut history: RetryHistory,
    fault: &Fault,
    observation: &Observation,
    rules: &RetryRules,
    mut delay_of: impl FnMut(u32) -> Duration,
) -> RetryDecision {
    let cause = RetryCause::of(fault);
    let now = observation.now;
    history.awaits = Awaits::Witness;
    if cause == RetryCause::SinkDown && !observation.is_reachable {
        return RetryDecision::Hold(history);
    }
    history.is_at_fault = is_at_fault(&history, cause, rules);
    let case = history.case(observation.clock_start);
    // A witness at the record's own destination shows that the destination is not the cause.
    if observation.is_counted {
        if let Some(verdict) = case.and_then(|case| rules.judge(case, Pressure::None, now)) {
            return RetryDecision::DeadLetter(verdict, history);
        }
    } else if observation.destination != DestinationState::Unsuspected {
        return step_after_hold_back(history, now, observation.destination);
    }
    // The record is retried. Choose the size of its batch and the time of the try.
    let is_split = limit_next_batch(&mut history, cause, observation.scope);
    let step = backoff_step(&mut history, cause, is_split, observation, rules);
    let mut due = now + step.map(&mut delay_of).unwrap_or_default();
    // A wait ends with a last try, which the backoff must not postpone.
    let deadline = case
        .filter(|_| history.is_at_fault || (rules.strict && history.lacks_parent))
        .and_then(|case| rules.deadline(case.ground, case.since));
    let last_try = history.parent_deadline(rules).or(deadline);
    if let Some(last_try) = last_try.filter(|time| *time > now) {
        // Further failures of an orphan that is at fault would show nothing new.
        let skips_tries = history.is_at_fault && history.lacks_parent;
        due = if skips_tries {
            last_try.min(now + rules.max_delay)
        } else {
            due.min(last_try)
        };
    }
    let pause = fault.retry_after().unwrap_or_default().min(MAX_WAIT);
    due = due.max(now + pause);
    RetryDecision::Retry { history, due }
}

/// As [`next_step`], for a failure under `delivery.retry.limit`, which needs no witness. `limit` is
/// `None` while jetsink itself can be the cause, as during a stop. The failure of a whole batch
/// halves the batch and does not count either.
pub fn step_after_attempt(
    mut history: RetryHistory,
    scope: FailureScope,
    limit: Option<u32>,
    rules: &RetryRules,
    now: Instant,
    delay_of: impl FnOnce(u32) -> Duration,
) -> RetryDecision {
    history.awaits = Awaits::Delay;
    let is_split = limit_next_batch(&mut history, RetryCause::Unclear, scope);
    let limit = limit.filter(|_| !is_split);
    history.limited_attempts = history
        .limited_attempts
        .saturating_add(limit.is_some().into());
    history.backoff_step = history.limited_attempts.max(1);
    let case = Case {
        ground: Ground::Attempts,
        since: now,
        is_proven: limit.is_some_and(|limit| history.limited_attempts >= limit),
    };
    if let Some(verdict) = rules.judge(case, Pressure::None, now) {
        return RetryDecision::DeadLetter(verdict, history);
    }
    let due = now + delay_of(history.backoff_step);
    RetryDecision::Retry { history, due }
}

/// Decides about a record that shares the fate of its destination, for example because back
/// pressure has kept it from being sent until `due`.
pub const fn step_after_hold_back(
    mut history: RetryHistory,
    due: Instant,
    destination: DestinationState,
) -> RetryDecision {
    history.awaits = match destination {
        DestinationState::Unsuspected => Awaits::Delay,
        DestinationState::Failing => Awaits::Destination,
        DestinationState::PastLimit(verdict) => return RetryDecision::DeadLetter(verdict, history),
    };
    RetryDecision::Retry { history, due }
}

/// Whether chance cannot explain the record's failures of this kind.
fn is_at_fault(history: &RetryHistory, cause: RetryCause, rules: &RetryRules) -> bool {
    match cause {
        RetryCause::Unclear if history.parent_deadline(rules).is_some() => false,
        RetryCause::Unclear => {
            history.evidence.counted() >= rules.max_attempts && history.evidence.is_conclusive()
        }
        RetryCause::Throttled | RetryCause::SinkDown | RetryCause::PartitionDown => {
            history.busy_evidence.is_conclusive()
        }
    }
}

/// Limits the next batch of a record that can be the cause. Returns whether its batch is halved.
fn limit_next_batch(history: &mut RetryHistory, cause: RetryCause, scope: FailureScope) -> bool {
    let may_be_cause = match cause {
        RetryCause::Unclear | RetryCause::SinkDown => true,
        // Smaller batches mean more requests, which a busy destination needs least.
        RetryCause::Throttled => history.is_throttled_alone(),
        RetryCause::PartitionDown => false,
    };
    history.is_split_by_destination =
        cause == RetryCause::Throttled && matches!(scope, FailureScope::Shared(_));
    match scope {
        FailureScope::OnlyRecord if may_be_cause => history.max_batch_size = 1,
        FailureScope::Shared(records) if may_be_cause => {
            history.max_batch_size = history.max_batch_size.min(records.div_ceil(2).max(1));
            return true;
        }
        FailureScope::OnlyRecord | FailureScope::OwnResult | FailureScope::Shared(_) => {}
    }
    false
}

/// Advances the record's backoff, and returns the step for the delay before its next try. Returns
/// `None` if the record is retried at once.
fn backoff_step(
    history: &mut RetryHistory,
    cause: RetryCause,
    is_split: bool,
    observation: &Observation,
    rules: &RetryRules,
) -> Option<u32> {
    if is_split {
        // If the sink works, the search for the cause need not wait.
        return (!observation.others_pass).then_some(1);
    }
    let counted = match cause {
        RetryCause::Unclear => history.evidence.counted(),
        RetryCause::Throttled | RetryCause::SinkDown | RetryCause::PartitionDown => {
            history.busy_evidence.counted()
        }
    };
    let needs_evidence = !history.is_at_fault && history.parent_deadline(rules).is_none();
    if observation.others_pass && counted >= rules.max_attempts && needs_evidence {
        return Some(EVIDENCE_STEP);
    }
    // While nothing succeeds, the runner sends trial writes with a backoff of their own. The
    // record's delay then does not grow, so that all records are due when the outage ends. There
    // are no trials with `delivery.strict`, or for a partition that is down.
    let has_no_trials = rules.strict || cause == RetryCause::PartitionDown;
    if observation.others_pass || has_no_trials || history.backoff_step == 0 {
        history.backoff_step = history.backoff_step.saturating_add(1);
    }
    Some(history.backoff_step)
}

#[cfg(test)]
mod tests;
