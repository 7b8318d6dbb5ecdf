//! The commands that work on files: `config import`, `sign`, `explain` and their like.

pub(crate) mod config_import;
mod config_import_fanout;
mod first_steps;
pub(crate) mod folder;
mod input_files;
mod message_tools;
