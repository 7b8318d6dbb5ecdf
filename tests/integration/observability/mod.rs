//! What an operator sees: status, readiness, metrics, alerts, traces.

mod failures;
mod nightly;
mod prometheus;
mod standstill;
mod status;
mod top;
mod traces;
