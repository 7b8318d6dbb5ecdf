//! Runs the commands that the manual shows.

mod getting_started;
pub(crate) mod nats_command;
