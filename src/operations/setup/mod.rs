//! Sets up a pipeline: drafts its configuration, and proposes the columns of its table.

pub(crate) mod columns;
pub(crate) mod flags;
pub(crate) mod init;
pub(crate) mod tables;
