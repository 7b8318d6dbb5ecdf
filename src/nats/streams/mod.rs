//! Reads and creates streams without a consumer.

pub(super) mod leaf;
pub(super) mod pages;
pub(super) mod replay;
pub(super) mod setup;
pub(super) mod stored;
