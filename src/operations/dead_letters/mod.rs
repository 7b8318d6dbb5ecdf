//! The operations on a dead-letter stream, for `jetsink dlq` and the web console. A *dead letter*
//! records a message that a pipeline has rejected, which is called its *original*. To *redrive* a
//! letter is to send its original again.
//!
//! | file | what it does |
//! |---|---|
//! | `session` | the open dead-letter stream, and where an operation reports to |
//! | `pipelines` | the configured pipelines, and which of them has made a dead letter |
//! | `selection`, `previewed` | which dead letters an operation works on |
//! | `reader` | reads the chosen dead letters |
//! | `letter` | one dead letter |
//! | `cause` | its error without the variable parts |
//! | `original` | finds the complete original of a dead letter |
//! | `delete` | deletes dead letters |
//! | `durables`, `frequent` | count dead letters by durable, and by any value |
//!
//! The other modules are one operation each. Those that read create no consumer and need only read
//! permissions. `discard` returns a plan first, so that the caller can ask the operator. The redrive is
//! in `operations/redrive`.

pub mod cause;
pub(crate) mod delete;
pub mod discard;
pub mod durables;
mod error;
pub mod export;
pub mod follow;
pub mod frequent;
pub mod import;
pub mod letter;
pub mod original;
pub mod pipelines;
pub mod previewed;
pub mod provision;
pub mod reader;
pub mod selection;
pub mod session;
pub mod stats;

pub use self::error::{DlqError, KeepReason, OverlapError, separate_kept};
