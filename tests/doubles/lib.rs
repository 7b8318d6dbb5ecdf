//! Stand-ins for tests without a server: deliveries, gates, a clock and a scripted sink.
//!
//! All of it uses tokio's clock, so a test can pause the time. All events are written into one
//! [`Journal`] in their order. The invariants of the simulation read nothing else.

pub mod builders;
mod clock;
mod journal;
mod scripted_sink;

pub use clock::ModelClock;
pub use journal::{Entry, Journal, Step};
pub use scripted_sink::{
    Conduct, DestinationFault, RecordFault, ScriptedSink, StoredRecord, Warehouse,
};
