//! The commands that work on files: `config import`, `sign`, `explain` and their like.

mod config_import;
mod input_files;
mod message_tools;
