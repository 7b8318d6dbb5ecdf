//! Decides how to react to a failed write: retry, wait for the sink, slow down or dead-letter.
//!
//! The decision (`next_step.rs`) does no I/O and reads no clock; the runner carries it out.
//! `backpressure` paces the requests to a destination that throttles, for example with HTTP 429.
//!
//! A sink reports each failure as a `fault`. The decision uses the record's `history`, the
//! statistical `evidence` that the record itself is the cause, and the state of the sink's
//! `destinations`. `give_up`, `missing_parents` and `retry_limit` limit the retries. `bypass`
//! frees a key that a bad message blocks, and `absence` decides when a DELETE's 404 is believed.
//! `left_behind` describes the messages that were in progress during a crash.

mod absence;
pub mod backpressure;
mod bypass;
mod destinations;
mod evidence;
mod fault;
mod give_up;
mod history;
mod left_behind;
mod missing_parents;
mod next_step;
mod retry_limit;

pub use absence::{Absence, AbsenceEvidence};
pub use bypass::BypassRule;
pub use destinations::{DestinationState, DestinationTracker, Symptom};
pub use evidence::{FirstTries, FirstTryStats};
pub use fault::{Destination, Fault, Quote, Refusal};
pub use give_up::{DEFAULT_LIMIT, Exemption, MAX_IN_A_ROW, WaitLimits};
pub use give_up::{GiveUpAfter, PartialOutages};
pub use history::{Awaits, RetryCause, RetryClass, RetryHistory};
pub use left_behind::{Death, LeftBehind};
pub use missing_parents::{MissingParents, ParentWait};
pub use next_step::{
    FailureScope, Observation, RetryDecision, RetryRules, next_step, step_after_hold_back,
};
pub use retry_limit::RetryLimit;
