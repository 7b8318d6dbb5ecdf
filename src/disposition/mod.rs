//! Decides how to react to a failed write: retry, wait for the sink, slow down or dead-letter.
//!
//! [`decide`] does no I/O and reads no clock; the runner carries its decisions out. `backpressure`
//! paces the requests to a destination that throttles, for example with HTTP 429.

pub(crate) mod backpressure;
mod decide;
mod evidence;
mod fault;
mod left_behind;
mod retry;

pub use decide::{Disposition, Failure, Witness, decide};
pub(crate) use evidence::{Case, Evidence, FirstTries};
pub use fault::{Destination, Fault, Quote, Refusal};
pub use left_behind::{Death, LeftBehind};
pub use retry::{Backoff, Rng};
