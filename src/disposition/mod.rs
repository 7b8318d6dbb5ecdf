//! Decides what to do about a record that was not committed. It does no I/O and reads no clock. The runner carries
//! the decisions out.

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
