//! The dead-letter stream: how it is verified, watched and published to.

mod allowance;
pub(super) mod encryption;
pub(super) mod publish;
mod repeat;
pub(super) mod stream;
mod watch;
