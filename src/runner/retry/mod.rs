//! Retries: what follows from a failed write (docs/internals/guarantees.md#failed-writes).
//!
//! Every pause is a `circuit.rs`: closed, open until a time, or half-open during a trial. The other
//! files say what opens it and what a trial is.
//!
//! | file | opens when | a trial is |
//! |---|---|---|
//! | `hold.rs` | a probe of the sink fails | the next probe |
//! | `scheduler.rs` | a write stores nothing | the oldest waiting message and one other |
//! | `rejection_breaker.rs` | more messages are rejected than `dead_letter.breaker` allows | 16 new messages |
//!
//! `failure_attribution.rs` decides about each failed record, with the evidence in
//! `write_stats.rs`. `refusals.rs` and `refusal_breaker.rs` do so for the records that the sink
//! refuses, and `parent_waits.rs` for rows without their parents. `give_up.rs` ends waits,
//! `verdicts.rs` makes their dead letters, and `wait_report.rs` tells the operator.

mod circuit;
mod failure_attribution;
mod give_up;
mod hold;
mod parent_waits;
mod refusal_breaker;
mod refusals;
mod rejection_breaker;
mod scheduler;
mod verdicts;
mod wait_report;
mod write_stats;

pub(super) use self::failure_attribution::{AssessedWrite, FailureAssessment, FailureAttribution};
pub(super) use self::give_up::{WaitingRecords, WitnessDemand, first_deadline, lacks_witness};
pub(super) use self::hold::{Hold, HoldChange, HoldReason};
pub(super) use self::parent_waits::{ParentWaits, describe_parent_wait};
pub(super) use self::refusals::{FailedRecords, Refusals, RoundRefusals};
pub(super) use self::rejection_breaker::{RejectionBreaker, TrialResult};
pub(super) use self::scheduler::{RetryScheduler, RoundResult, trial_width};
pub(super) use self::verdicts::Exhaustion;
pub(super) use self::wait_report::{PauseEnd, WaitReport};
pub(super) use self::write_stats::LimitReached;
