//! The commands, as a user types them.

mod added_columns;
mod audit;
pub(crate) mod check;
pub(crate) mod config_import;
mod config_import_fanout;
pub(crate) mod consumer;
pub(crate) mod dlq;
mod export;
mod first_steps;
pub(crate) mod folder;
mod input_files;
mod late_writes;
mod message_tools;
mod protobuf_columns;
mod restore;
pub(crate) mod run;
mod settings;
