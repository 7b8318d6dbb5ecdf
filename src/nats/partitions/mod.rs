//! What partitions need from the server (docs/guides/scaling.md#partitions).
//!
//! `settings` has the keys, and the durable of each partition. `occupancy` reads whether any client
//! uses a durable, and `own_pulls` lets a daemon tell the pulls of others from its own.

pub(super) mod occupancy;
pub(super) mod own_pulls;
pub(super) mod settings;
