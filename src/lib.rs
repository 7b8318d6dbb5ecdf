//! jetsink moves messages from NATS JetStream into permanent storage without losing one.
//!
//! It pulls batches from a durable consumer and checks each message: authenticity → size → pre-sink policy. It writes
//! the messages that pass into a sink, and publishes a dead letter for each of the others. Only then it acknowledges
//! them.
//!
//! # Map
//! Start at [`delivery`]: the states of one delivery and the only ways between them. Then read [`runner`], which
//! moves batches through these states. Around them are [`envelope`] (a delivered message), [`checks`] (the tests
//! before the sink), [`disposition`] (what to do about a failure), [`dead_letter`] (the record of a rejected
//! message), [`nats`] (the server), [`preflight`] (finds problems at the server), [`watch`] (notices changes there),
//! [`record`] (what sinks store), [`sinks`] (the destinations), [`config`], [`telemetry`], and [`app`], which connects everything.
//!
//! # Invariants
//! - jetsink acknowledges no message before the sink has stored its record, or its dead letter is confirmed.
//! - Checks never do I/O and never read the clock. Sinks cannot settle messages.
//! - Only [`nats`] uses async-nats. Only its pull loop and the test model make deliveries.
//! - All queues on the data path are bounded. `Drop` never sends. There is no global mutable state.

pub mod app;
mod backpressure;
pub mod checks;
pub mod cli;
pub mod clock;
mod closed_set;
pub mod config;
pub mod dead_letter;
pub mod delivery;
pub mod disposition;
pub mod envelope;
#[cfg(feature = "testing")]
pub mod failpoint;
mod input;
pub mod jetstream;
pub mod json;
pub mod nats;
pub mod preflight;
pub mod reason;
pub mod record;
pub mod runner;
pub mod secret;
pub mod setting;
pub mod sinks;
pub mod subject;
pub mod telemetry;
#[cfg(feature = "testing")]
pub mod testing;
mod text;
pub mod watch;
