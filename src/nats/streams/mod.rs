//! Reads, creates and locks streams without a durable.

mod bulk;
mod concurrency;
pub(super) mod follow;
pub(super) mod leaf;
pub(super) mod likely;
pub(super) mod lock;
mod newest;
mod originals;
mod outage;
pub(super) mod pages;
pub(super) mod read_ahead;
pub(super) mod replay;
pub(super) mod scan;
pub(super) mod search;
pub(super) mod setup;
pub(super) mod stored;
mod temporary;
