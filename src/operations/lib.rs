//! The logic behind the operator's commands, shared by the command line and the web console.
//!
//! An operation takes a plain request, and returns a report or an error enum. It knows no flag,
//! exit code or standard stream: those belong to its callers.
//! An operation that changes something returns a plan, and runs the plan once its caller has asked
//! the operator. A restore reads the whole archive first, so its plan has exact numbers and it finds
//! a damaged file before it publishes anything.
//!
//! | module | what it does |
//! |---|---|
//! | `preview/` | says what a configuration would do with one message. Its arguments choose the stages, the keys that it may read, and what the sink's settings are asked. |
//! | `replay.rs` | opens a sink for messages that belong to no durable: those of a redrive, a repair or a restore |
//! | `dead_letters/` | reads, selects, discards, exports and imports dead letters, and creates their stream |
//! | `redrive/` | sends the originals of dead letters again, and deletes a letter only when its original is confirmed |
//! | `audit/` | accounts for every message of a range, and repairs. It reads sinks through `sinks/contract/read_back.rs`. |
//! | `export/` | reads a range of a stream without a durable, runs the stages, and writes one file or a pipe |
//! | `sample.rs` | reads messages of a durable without consuming them |
//! | `trial/` | tries the rules and paths on such a sample, for `check --connect` |
//! | `restore/` | orders the records of an archive, which `sinks/archive.rs` reads, and publishes them or writes them into a sink |
//! | `late_writes.rs` | finds a newer value that a restore or a repair would replace |
//! | `pacer.rs` | keeps a redrive or a restore at its rate |
//! | `discards.rs` | writes the record of a discard |
//! | `setup/` | drafts a configuration, and proposes the columns of a table |
//! | `cases/` | runs the cases of `jetsink test` |
//! | `watchable.rs`, `storable_streams.rs`, `subject_tables.rs` | find the durables, streams or subjects for which `init` writes a directory |
//! | `capacity/` | compares the connections and consumers that a directory needs with the limits of its servers |
//! | `config_import/` | translates a configuration of nats-sinks |

pub mod arguments;
pub mod audit;
pub mod capacity;
pub mod cases;
pub mod config_import;
pub mod dead_letters;
mod discards;
pub mod export;
pub mod finding;
mod late_writes;
pub mod message;
mod pacer;
pub mod preview;
pub mod progress;
pub mod redrive;
pub mod replay;
pub mod restore;
mod sample;
pub mod setup;
pub mod signing;
pub mod storable_streams;
pub mod subject_tables;
pub mod trial;
pub mod watchable;
