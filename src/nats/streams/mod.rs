//! Reads and creates streams without a durable.

pub(super) mod bulk;
pub(super) mod leaf;
pub(super) mod pages;
pub(super) mod replay;
pub(super) mod setup;
pub(super) mod stored;
