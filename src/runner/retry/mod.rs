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
//! `incidents.rs` gathers the evidence about refused records and rows without parents, and
//! `failure_attribution.rs` with `write_stats.rs` that about the others. `give_up.rs` looks after
//! the waiting records. Each of them asks `disposition/verdict.rs` whether a record gets its dead
//! letter, which `verdicts.rs` then makes. `wait_report.rs` tells the operator.

mod circuit;
mod failure_attribution;
mod give_up;
mod hold;
mod incidents;
mod rejection_breaker;
mod scheduler;
mod verdicts;
mod wait_report;
mod write_stats;

pub(super) use self::failure_attribution::{AssessedWrite, FailureAssessment, FailureAttribution};
pub(super) use self::give_up::{WaitingRecords, WitnessDemand, first_deadline, lacks_witness};
pub(super) use self::hold::{Hold, HoldChange, HoldReason};
pub(super) use self::incidents::{FailedRecords, Incidents};
pub(super) use self::rejection_breaker::{RejectionBreaker, TrialResult};
pub(super) use self::scheduler::{RetryScheduler, RoundResult, trial_width};
pub(super) use self::verdicts::Exhaustion;
pub(super) use self::wait_report::{PauseEnd, WaitReport, describe_parent_wait, describe_refusals};
pub(super) use self::write_stats::LimitReached;
