//! The durable: how it is bound, planned, watched, and told from another one of the same name.

mod absent;
pub(super) mod bind;
pub(super) mod copies;
pub(super) mod create;
pub(super) mod cumulative;
pub(super) mod drift;
pub(super) mod fields;
pub(super) mod filter_hash;
mod filters;
pub(super) mod guard;
mod high_water_mark;
pub(super) mod limits;
pub(super) mod metadata;
pub(super) mod namesake;
pub(super) mod plan;
mod quorum;
pub(super) mod reconcile;
mod resends;
mod resume;
pub(super) mod rewind;
mod settled;
pub(super) mod sole_client;
pub(super) mod stop_notes;
pub(super) mod watch;
