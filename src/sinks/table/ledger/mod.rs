//! The settings `ledger` and `sql`: each message runs statements in the application's own tables,
//! and the same transaction records the message in a table of jetsink, the ledger
//! (docs/guides/own-tables.md, adr/0036-a-ledger-beside-the-tables.md).
//!
//! | module | job |
//! |---|---|
//! | `settings`, `setup` | check the configuration and the database, and create the ledger |
//! | `statements`, `parse` | generate the statements for a table, or parse the user's |
//! | `target` | describes the application's table, and compares it with the configured columns |
//! | `stored_columns` | finds the columns in which the user's statements store their parameters |
//! | `integer_columns` | says how to widen integer columns that are configured for fractions or texts |
//! | `absent_fields` | tells an absent field from a null, and guards the values that it would erase |
//! | `plan` | chooses the statements for the messages of one transaction |
//! | `replica` | the columns, values and warnings of a table that copies another |
//! | `layout`, `parameters` | list and convert the values for the statements |
//! | `database` | presents the ledger to the table sink, and divides writes into transactions |
//! | `transaction` | runs the statements of new messages, and records those messages |
//! | `entries` | decides from the ledger's rows which messages are new |
//! | `merge` | decides, with `merge_key`, which values of a late message are outdated |
//! | `tables`, `merge_table` | have the SQL for the ledger itself |
//! | `connection`, `session` | the trait that a database implements, and an open connection |
//! | `waits` | decides whether a failed message waits or is refused |
//! | `destinations` | lists the tables into which the sink writes |
//! | `prune` | deletes old rows of the ledger |
//! | `load_again` | forgets the entries of a table that is to be filled again |
//! | `last_commit` | notices that the database has lost commits |

mod absent_fields;
mod connection;
mod database;
mod destinations;
mod divisions;
mod entries;
mod integer_columns;
mod last_commit;
mod layout;
mod load_again;
mod merge;
mod merge_table;
mod parameters;
mod parse;
mod plan;
mod prune;
mod replica;
mod session;
mod settings;
mod setup;
mod statements;
mod stored_columns;
mod tables;
mod target;
mod transaction;
mod waits;

pub(super) use absent_fields::ExistingRowSetting;
pub use connection::{
    ConnectionPurpose, Execution, FailureCause, LEDGER_LOCK_TIMEOUT, LedgerConnection,
    SavepointFailure, TableDescription, TextRows,
};
pub(super) use entries::TRUNCATE_KEY;
pub use parameters::Parameter;
pub(super) use settings::{LedgerKeys, SqlSetting};
pub(super) use setup::LedgerSetup;
pub use statements::Statement;
