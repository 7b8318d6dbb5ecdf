//! The dead-letter stream: how it is verified, watched and published to.

pub(super) mod awaited;
mod depth;
pub(super) mod encryption;
mod eviction;
mod loop_rate_limiter;
pub(super) mod publish;
mod repeat;
pub(super) mod stream;
mod watch;
