//! Reads facts for `preflight` and tests permissions, without changing anything at the server.

mod exhausted;
mod filtered;
pub(in crate::nats) mod read;
pub(in crate::nats) mod trials;
