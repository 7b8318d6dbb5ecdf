//! Probes the server without changing anything there: fetches the state of streams and consumers,
//! and tests permissions. [`preflight`](crate::jetstream::preflight) assesses the results.

mod ahead;
mod exhausted;
pub(in crate::nats) mod facts;
mod filtered;
#[cfg(feature = "mqtt")]
mod mqtt_sessions;
mod outside;
pub(in crate::nats) mod permissions;
