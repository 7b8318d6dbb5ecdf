//! Probes the server without changing anything there: fetches the state of streams and consumers,
//! and tests permissions. [`preflight`](jetsink_jetstream::preflight) assesses the results.

mod ahead;
mod exhausted;
pub(crate) mod facts;
mod filtered;
mod mqtt_sessions;
mod outside;
pub(crate) mod permissions;
