//! The fixtures whose servers need much CPU time. `tests/run.sh full` runs this module apart from
//! the other tests.

pub(crate) mod elasticsearch;
pub(crate) mod kafka;
