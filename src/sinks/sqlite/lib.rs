//! The sqlite sink: writes each message into a row of a table, in one database file
//! (docs/guides/databases.md#sqlite).
//!
//! Start at `settings.rs`. `jetsink-sinks-table` has what the databases share, and `insert.rs` writes the rows.

mod audit;
mod connection;
mod dialect;
mod error;
mod gaps;
mod insert;
mod inspection;
mod ledger;
mod settings;
mod shorthand;
mod types;

use std::sync::Arc;

use async_trait::async_trait;
use jetsink_disposition::Fault;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_kit::driver::Call;
use jetsink_sinks_table::{
    BatchRows, Database, IntegerRows, Literals, RowVersion, StoredMessage, TestRow, quoted,
};
use parking_lot::Mutex;

use self::connection::{Connection, Stored};
pub use settings::SqliteSettings;

/// The database file. One thread uses it at a time.
struct Sqlite {
    settings: SqliteSettings,
    /// The open connection. `None` after a failure: the next use opens the file again.
    connection: Arc<Mutex<Option<Connection>>>,
    /// jetsink has just created the table.
    is_new: bool,
}

impl Sqlite {
    /// Opens the file, and creates the table if jetsink knows its columns.
    async fn open(settings: SqliteSettings) -> Result<Self, SqlFailure> {
        let database = Self {
            is_new: inspection::prepare(settings.clone()).await?,
            settings,
            connection: Arc::default(),
        };
        database.probe().await?;
        Ok(database)
    }

    /// Runs `work` on a thread that may block. A cancelled write still runs to its end there, and
    /// the next write waits for it.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Connection) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, Fault> {
        let (settings, connection) = (self.settings.clone(), Arc::clone(&self.connection));
        let result = tokio::task::spawn_blocking(move || {
            let mut connection = connection.lock();
            let result = match connection.as_mut() {
                Some(open) => work(open),
                None => work(connection.insert(Connection::open(&settings)?)),
            };
            if matches!(result, Err(Fault::SinkDown { .. })) {
                *connection = None;
            }
            result
        });

        result
            .await
            .unwrap_or_else(|_| Err(Fault::transient("the thread of the database has ended")))
    }
}

#[async_trait]
impl Database for Sqlite {
    fn has_triggers(&self) -> bool {
        true
    }

    async fn store(
        &self,
        rows: &Arc<BatchRows>,
        call: &Call<'_>,
    ) -> Result<Vec<RowVersion>, Fault> {
        let (rows, positions) = (Arc::clone(rows), call.positions());
        let stored = self.run(move |connection| connection.store(&rows, positions));
        match stored.await? {
            Stored::Except {
                failed,
                conflicting_versions,
            } => {
                for (position, fault) in failed {
                    call.report(position, Err(fault));
                }
                Ok(conflicting_versions)
            }
            Stored::Nothing { position, fault } => {
                call.aborted_by(position);
                Err(fault)
            }
        }
    }

    async fn look_up(
        &self,
        rows: &Arc<BatchRows>,
        positions: &[usize],
        _call: &Call<'_>,
    ) -> Result<Vec<StoredMessage>, Fault> {
        let rows = Arc::clone(rows);
        let positions = positions.to_vec();
        self.run(move |connection| connection.look_up(&rows, &positions))
            .await
    }

    fn table(&self) -> String {
        quoted(&self.settings.table.table)
    }

    fn is_new(&self) -> bool {
        self.is_new
    }

    async fn test_row(&self, row: &Arc<BatchRows>) -> Option<TestRow> {
        let row = Arc::clone(row);
        let rehearsed = self.run(move |connection| connection.rehearse(&row));
        rehearsed.await.ok().flatten()
    }

    async fn select_integers(&self, sql: String) -> Result<IntegerRows, Fault> {
        self.run(move |connection| connection.integers(&sql)).await
    }

    async fn change(&self, sql: String) -> Result<(), Fault> {
        self.run(move |connection| connection.change(&sql)).await
    }

    async fn literals(&self, rows: &Arc<BatchRows>) -> Result<Literals, Fault> {
        let rows = Arc::clone(rows);
        self.run(move |connection| connection.literals(&rows)).await
    }

    async fn probe(&self) -> Result<(), Fault> {
        self.run(Connection::probe).await
    }

    async fn close(&self) {
        let connection = Arc::clone(&self.connection);
        // SQLite copies its log into the file when the connection is dropped.
        let closed = tokio::task::spawn_blocking(move || drop(connection.lock().take()));
        drop(closed.await)
    }
}

#[cfg(test)]
mod addition_tests;
#[cfg(test)]
mod tests;
