//! The settings `ledger` and `sql`: each message runs statements in the application's own tables,
//! and the same transaction records the message in a table of jetsink, the ledger
//! (docs/guides/own-tables.md, adr/0036-a-ledger-beside-the-tables.md).
//!
//! The `statements` are generated for a `target` table, or are the user's, whose parameters `parse`
//! finds. `parameters` converts their values. A `transaction` reads the ledger's `tables`, asks
//! `entries` which messages are new, and runs those through the `connection` of a `session`.
//! `database` presents all that to the table sink. `setup` checks and creates, and `prune` deletes
//! old entries. `waits` remembers which messages wait for the application, and `last_commit`
//! notices a database that has gone back in time.

mod connection;
mod database;
mod entries;
mod last_commit;
mod layout;
mod parameters;
mod parse;
mod prune;
mod session;
mod settings;
mod setup;
mod statements;
mod tables;
mod target;
mod transaction;
mod waits;

pub(in crate::sinks) use connection::{
    ConnectionPurpose, Execution, FailureCause, LEDGER_LOCK_TIMEOUT, LedgerConnection,
    LedgerConnector, SavepointFailure, TableDescription, TextRows,
};
pub(in crate::sinks) use parameters::Parameter;
pub(in crate::sinks) use parse::Grammar;
pub(super) use settings::{LedgerKeys, SqlSetting};
pub(in crate::sinks) use setup::LedgerSetup;
pub(in crate::sinks) use statements::Statement;
