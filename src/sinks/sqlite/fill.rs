//! Runs the updates of `jetsink audit --fill` on a connection of its own.

use rusqlite::{OpenFlags, TransactionBehavior};
use tokio::task::block_in_place;

use super::SqliteSettings;
use super::connection::connect;
use super::error::{cannot_use, fault_of};
use super::insert::execute;
use crate::delivery::BoxFuture;
use crate::disposition::Fault;
use crate::sinks::kit::table::{Update, Updater, quoted};

pub(super) struct SqliteUpdater {
    connection: rusqlite::Connection,
    table: String,
}

impl SqliteUpdater {
    pub(super) fn open(settings: &SqliteSettings) -> Result<Self, Fault> {
        let connection = connect(settings, OpenFlags::SQLITE_OPEN_READ_WRITE);
        Ok(Self {
            connection: connection.map_err(|error| cannot_use(settings, &error))?,
            table: quoted(&settings.table.table),
        })
    }

    fn transaction(&mut self, updates: &[Update]) -> rusqlite::Result<u64> {
        let transaction = self
            .connection
            .transaction_with_behavior(TransactionBehavior::Immediate)?;
        let mut changed = 0;
        for update in updates {
            let values: Vec<_> = update
                .values
                .iter()
                .map(|(_, value)| value.clone())
                .collect();
            let sql = update.sql(&self.table, &vec!["?".to_owned(); values.len()]);
            changed += execute(&mut *transaction.prepare_cached(&sql)?, &values)?;
        }
        transaction.commit()?;
        Ok(changed.try_into().unwrap_or(u64::MAX))
    }
}

impl Updater for SqliteUpdater {
    fn run<'a>(&'a mut self, updates: &'a [Update]) -> BoxFuture<'a, Result<u64, Fault>> {
        Box::pin(async move { block_in_place(|| self.transaction(updates)).map_err(fault_of) })
    }
}
