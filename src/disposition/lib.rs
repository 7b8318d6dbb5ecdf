//! Decides how to react to a failed write: retry, wait for the sink, slow down or dead-letter.
//!
//! Nothing here does I/O or reads a clock; the runner carries the decisions out. Begin with
//! `verdict`, which alone decides on a dead letter.
//!
//! A sink reports each failure as a `fault`. The case against a record comes from its `history`,
//! the statistical `evidence` that it is the cause, the state of the sink's `destinations`, and an
//! `incident` that it shares with others. `next_step` schedules the record's next try.
//!
//! `backpressure` paces the requests to a destination that throttles, `absence` decides when a
//! DELETE's 404 is believed, and `left_behind` describes the messages in progress during a crash.

mod absence;
pub mod backpressure;
mod destinations;
mod evidence;
mod fault;
mod give_up;
mod history;
mod incident;
mod left_behind;
mod next_step;
mod verdict;

pub use absence::{Absence, AbsenceEvidence};
pub use destinations::{DestinationState, DestinationTracker, Symptom};
pub use evidence::{FirstTries, FirstTryStats};
pub use fault::{Destination, Fault, Quote, Refusal};
pub use give_up::{DEFAULT_LIMIT, Exemption, GiveUpAfter, PartialOutages};
pub use history::{Awaits, RetryCause, RetryClass, RetryHistory};
pub use incident::{Incident, MAX_IN_A_ROW};
pub use left_behind::{Death, LeftBehind};
pub use next_step::{
    FailureScope, Observation, RetryDecision, next_step, step_after_attempt, step_after_hold_back,
};
pub use verdict::{Case, Ground, Pressure, RetryRules, Verdict};
