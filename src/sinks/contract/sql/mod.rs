//! What the daemon and the commands can ask of an SQL sink. Start at [`sink`].

pub mod catalog;
pub mod checked;
pub mod connection_limits;
pub mod failure;
pub mod features;
pub(crate) mod fill;
pub mod repair;
pub mod sink;
