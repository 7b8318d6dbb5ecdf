//! Pulling and acknowledging, with each kind of stream and durable.

mod ack_all;
mod ack_wait;
mod headers_only;
mod interest;
mod markers;
mod pinned;
mod pull_limits;
mod reset;
