//! Test builds only: an in-memory JetStream, scripted sinks, fault plans, builders.
//!
//! All of it uses tokio's clock, so a test can pause the time. All events are written into one [`Journal`] in their
//! order. The invariants of the simulation read nothing else.

pub mod builders;
mod clock;
pub mod conformance;
mod fault_plan;
mod journal;
pub mod model_stream;
mod scripted_sink;

pub use clock::ModelClock;
pub use fault_plan::{Disturbance, FaultPlan, PlannedFault};
pub use journal::{Entry, Journal, Step};
pub use scripted_sink::{
    Conduct, DestinationFault, RecordFault, ScriptedSink, StoredRecord, Warehouse,
};

/// Lets the pipeline with this health become quiet after two idle minutes.
pub fn allow_quiet(health: &crate::telemetry::Health) {
    use crate::base::activity::{QUIET_POLL_INTERVAL, QuietPace};
    health.activity().allow_quiet(QuietPace {
        poll: QUIET_POLL_INTERVAL,
        probe: QUIET_POLL_INTERVAL,
    });
}

/// Whether the pipeline with this health is quiet.
#[must_use]
pub fn is_quiet(health: &crate::telemetry::Health) -> bool {
    health.activity().is_quiet()
}

/// Continues with this binding, whose pulls have at most `pull_bytes`. It keeps no notes of stops.
pub fn bind(
    runner: &mut crate::runner::Runner,
    binding: crate::runner::Binding,
    pull_bytes: usize,
) {
    runner.bind(binding, pull_bytes, None);
}

/// Makes the runner a backfill that ends when the messages up to `last` are settled.
pub fn end_after(runner: &mut crate::runner::Runner, last: crate::message::envelope::Identity) {
    runner.end_after(last);
}

/// Whether the message has a valid header of the MQTT gateway.
#[must_use]
pub fn is_mqtt(envelope: &crate::message::envelope::Envelope) -> bool {
    envelope.mqtt().is_some()
}
