//! The dead letters that the daemon publishes. `dlq` has the commands that read them.

mod advisories;
mod command_headers;
mod eviction;
pub(crate) mod max_deliver;
mod settings;
mod size;
mod stream;
mod watcher;
