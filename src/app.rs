//! Runs the daemon from another program.

pub use crate::daemon::run;
