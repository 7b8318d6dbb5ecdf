//! The `jetsink dlq` commands.

mod console;
mod edge_cases;
mod edit;
mod failing_letters;
mod folder;
mod idempotency_keys;
mod incident;
mod init;
mod interrupted;
pub(crate) mod list;
mod lock;
mod manage;
mod newer_version;
mod pacing;
mod parts;
mod redrive_from_source;
mod redrive_refusals;
mod reverts;
mod round_trips;
mod scale;
mod shared_stream;
mod since;
mod terminal;
mod through_pipeline;
mod triage;
mod unreadable_messages;
mod unselected;
