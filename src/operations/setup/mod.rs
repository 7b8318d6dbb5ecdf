//! Sets up a pipeline: drafts its configuration, and proposes the columns of its table.

pub mod columns;
pub mod flags;
pub mod init;
pub mod tables;
