//! Decides what happens to a record after a failed write: a retry, a wait for the sink, or a dead
//! letter (docs/internals/guarantees.md#blame). This file reads no clock: the caller passes the
//! time.
//!
//! A failed batch is halved until the failing record is alone. From then on a failure *counts*
//! against the record if it has a *witness*: another message that was stored since the previous
//! try. The record is *at fault* once chance cannot explain its counted failures. It becomes a dead
//! letter at its first counted failure after its wait limit.
//!
//! A *step* is a position in the growing delays of `delivery.retry`.

use std::time::Duration;

use tokio::time::Instant;

use super::destinations::DestinationState;
use super::fault::{Fault, Refusal};
use super::give_up::WaitLimits;
use super::history::{Awaits, RetryCause, RetryHistory};

/// The longest wait that a destination can ask for.
const MAX_WAIT: Duration = Duration::from_secs(600);
/// The backoff step between tries that gather evidence. The delay stays short, since a verdict can
/// take hundreds of tries, and each try waits for another stored message anyway.
pub(super) const EVIDENCE_STEP: u32 = 2;

/// The settings that the decision follows.
#[derive(Clone, Copy, Debug)]
pub struct RetryRules {
    /// The fewest counted failures with an unclear error after which a record can be at fault.
    pub max_attempts: u32,
    /// `delivery.retry.max`.
    pub max_delay: Duration,
    /// `delivery.strict`: no message may overtake a failed message.
    pub strict: bool,
    pub limits: WaitLimits,
}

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
    /// A dead letter, since the sink refuses the record.
    Refuse(Refusal),
    /// A dead letter, since the record keeps failing while others are stored, or has reached
    /// `delivery.retry.limit`.
    Exhausted(RetryHistory),
    /// A dead letter, since the limit for waiting has ended.
    DestinationFailed,
    /// The sink cannot be reached: jetsink stops pulling, and probes.
    Hold(RetryHistory),
    /// Another try, not before `due`, and in a batch that the new history allows.
    Retry { history: RetryHistory, due: Instant },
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
    if let Fault::Refused(refusal) | Fault::RefusedSomewhere(refusal) = fault {
        return RetryDecision::Refuse(refusal.clone());
    }
    let cause = RetryCause::of(fault);
    history.awaits = Awaits::Witness;
    if cause == RetryCause::SinkDown && !observation.is_reachable {
        return RetryDecision::Hold(history);
    }
    // Give up on a record that is at fault and has waited long enough.
    history.is_at_fault = is_at_fault(&history, cause, rules);
    let grace = grace_end(&history, fault, rules);
    let deadline = match history.deadline(&rules.limits, observation.clock_start) {
        Some(deadline) if history.is_at_fault => Some(deadline.max(grace.unwrap_or(deadline))),
        Some(_) | None => None,
    };
    if observation.is_counted && deadline.is_some_and(|deadline| deadline <= observation.now) {
        return match cause {
            RetryCause::Unclear => RetryDecision::Exhausted(history),
            RetryCause::Throttled | RetryCause::SinkDown | RetryCause::PartitionDown => {
                RetryDecision::DestinationFailed
            }
        };
    }
    // A witness at the record's own destination shows that the destination is not the cause.
    match observation.destination {
        DestinationState::PastLimit if !observation.is_counted => {
            return RetryDecision::DestinationFailed;
        }
        DestinationState::Failing if !observation.is_counted => {
            history.awaits = Awaits::Destination;
            let due = observation.now;
            return RetryDecision::Retry { history, due };
        }
        DestinationState::Unsuspected | DestinationState::Failing | DestinationState::PastLimit => {
        }
    }
    // The record is retried. Choose the size of its batch and the time of the try.
    let is_split = limit_next_batch(&mut history, cause, observation.scope);
    let step = backoff_step(&mut history, cause, is_split, observation, rules);
    let mut due = observation.now + step.map(&mut delay_of).unwrap_or_default();
    if history.is_at_fault {
        due = due.max(grace.unwrap_or(due));
        let deadline = deadline.filter(|deadline| *deadline > observation.now);
        due = due.min(deadline.unwrap_or(due));
    }
    // The wait for a parent row ends with a last try, which the backoff must not postpone.
    let last_try = if rules.strict {
        history.parent_deadline().or(grace)
    } else {
        history.parent_deadline()
    };
    if let Some(last_try) = last_try.filter(|time| *time > observation.now) {
        due = due.min(last_try);
    }
    let pause = fault.retry_after().unwrap_or_default().min(MAX_WAIT);
    due = due.max(observation.now + pause);
    RetryDecision::Retry { history, due }
}

/// Decides about a record that back pressure has kept from being sent until `due`. Returns its new
/// history and the time of its next try, or `None` if the record gets a dead letter because jetsink
/// has given up on its destination.
pub const fn step_after_hold_back(
    mut history: RetryHistory,
    due: Instant,
    destination: DestinationState,
) -> Option<(RetryHistory, Instant)> {
    history.awaits = match destination {
        DestinationState::Unsuspected => Awaits::Delay,
        DestinationState::Failing => Awaits::Destination,
        DestinationState::PastLimit => return None,
    };
    Some((history, due))
}

impl RetryHistory {
    /// When the wait of this record ends if it is at fault by then. `None`: it has no limit.
    pub fn deadline(&self, limits: &WaitLimits, clock_start: Instant) -> Option<Instant> {
        let last = self.last?;
        let limit = match last.cause {
            RetryCause::Unclear => limits.at_fault,
            RetryCause::Throttled | RetryCause::SinkDown | RetryCause::PartitionDown => limits.busy,
        };
        Some(last.waiting_since.max(clock_start) + limit?)
    }

    /// Whether the record lacks its parent row, and has had no try since its grace period ended.
    pub fn is_in_grace_period(&self, rules: &RetryRules) -> bool {
        self.parent_wait.is_some()
            && self
                .last
                .is_some_and(|last| last.at < last.waiting_since + rules.max_delay)
    }
}

/// Whether chance cannot explain the record's failures of this kind.
fn is_at_fault(history: &RetryHistory, cause: RetryCause, rules: &RetryRules) -> bool {
    match cause {
        RetryCause::Unclear if history.parent_deadline().is_some() => false,
        RetryCause::Unclear => {
            history.evidence.counted() >= rules.max_attempts && history.evidence.is_conclusive()
        }
        RetryCause::Throttled | RetryCause::SinkDown | RetryCause::PartitionDown => {
            history.busy_evidence.is_conclusive()
        }
    }
}

/// Returns the end of the grace period of a record whose parent row is missing, or `None` for any
/// other fault. The parent may be on its way, so the record is not blamed before that time.
fn grace_end(history: &RetryHistory, fault: &Fault, rules: &RetryRules) -> Option<Instant> {
    let last = history.last?;
    fault
        .is_missing_reference()
        .then(|| last.waiting_since + rules.max_delay)
}

/// Limits the next batch of a record that can be the cause. Returns whether its batch is halved.
pub(super) fn limit_next_batch(
    history: &mut RetryHistory,
    cause: RetryCause,
    scope: FailureScope,
) -> bool {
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
    let needs_evidence = !history.is_at_fault && history.parent_deadline().is_none();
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
