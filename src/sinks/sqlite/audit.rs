//! Runs the queries and the updates of `jetsink audit`.

use async_trait::async_trait;
use jetsink_disposition::Fault;
use jetsink_sinks_contract::ReadBackError;
use jetsink_sinks_table::ledger::ConnectionPurpose;
use jetsink_sinks_table::{
    AuditConnection, IntegerRow, RowVisitor, SqlSettings as _, TableSchema, TableSettings, Update,
    quoted,
};
use rusqlite::TransactionBehavior;
use rusqlite::config::DbConfig;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

use super::SqliteSettings;
use super::connection::{connect, open_flags, read_table};
use super::error::{cannot_use, fault_of};
use super::insert::bind;

pub(super) struct SqliteAudit {
    settings: SqliteSettings,
    connection: rusqlite::Connection,
}

impl SqliteAudit {
    /// A read-only connection blocks no writer.
    pub(super) fn open(
        settings: &SqliteSettings,
        purpose: ConnectionPurpose,
    ) -> Result<Self, Fault> {
        if purpose == ConnectionPurpose::Check && settings.will_create_database() {
            let path = settings.path.display();
            return Err(Fault::sink_down(format!("{path} does not exist")));
        }
        let connection = blocking(|| connect(settings, open_flags(purpose)));
        Ok(Self {
            settings: settings.clone(),
            connection: connection.map_err(|error| cannot_use(settings, &error))?,
        })
    }

    fn transaction(&mut self, updates: &[Update]) -> rusqlite::Result<u64> {
        let transaction = self
            .connection
            .transaction_with_behavior(TransactionBehavior::Immediate)?;
        let table = quoted(&self.settings.table.table);
        let mut changed = 0;
        for update in updates {
            let values: Vec<_> = update
                .values
                .iter()
                .map(|(_, value)| value.clone())
                .collect();
            let sql = update.sql(&table, &vec!["?".to_owned(); values.len()]);
            let mut statement = transaction.prepare_cached(&sql)?;
            bind(&mut statement, values.iter())?;
            changed += statement.raw_execute()?;
        }
        transaction.commit()?;
        Ok(changed.try_into().unwrap_or(u64::MAX))
    }
}

#[async_trait]
impl AuditConnection for SqliteAudit {
    async fn describe(
        &mut self,
        settings: &TableSettings,
    ) -> Result<Option<TableSchema>, ReadBackError> {
        let table = blocking(|| read_table(&self.connection, settings));
        table.map_err(|error| cannot_use(&self.settings, &error).into())
    }

    async fn select(
        &mut self,
        table: &str,
        sql: String,
        visit: RowVisitor<'_>,
    ) -> Result<(), ReadBackError> {
        blocking(|| select(self, table, &sql, visit))
    }

    async fn update(&mut self, updates: &[Update]) -> Result<u64, Fault> {
        blocking(|| self.transaction(updates)).map_err(fault_of)
    }
}

/// Runs a call of SQLite. A program that embeds a pipeline can have a runtime with a single thread,
/// where `block_in_place` would panic.
fn blocking<T>(call: impl FnOnce() -> T) -> T {
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        call()
    } else {
        block_in_place(call)
    }
}

fn select(
    audit: &SqliteAudit,
    table: &str,
    sql: &str,
    visit: &mut dyn FnMut(IntegerRow),
) -> Result<(), ReadBackError> {
    let SqliteAudit {
        settings,
        connection,
    } = audit;
    let path = settings.path.display();
    let failure = |error| ReadBackError::from(cannot_use(settings, &error));
    // Otherwise SQLite takes the quoted name of a missing column for a string, and finds no rows.
    connection
        .set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)
        .map_err(failure)?;
    // The query has no values of messages, so SQLite's own text can be shown.
    let mut statement = connection.prepare(sql).map_err(|error| {
        let cause = if let rusqlite::Error::SqlInputError { msg, .. } = error {
            msg
        } else {
            error.to_string()
        };
        ReadBackError::Unavailable(format!("cannot read table {table} of {path}: {cause}"))
    })?;
    let mut rows = statement.query([]).map_err(failure)?;
    while let Some(row) = rows.next().map_err(failure)? {
        visit(std::array::from_fn(|column| row.get(column).ok()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use jetsink_sinks_contract::sql::catalog::read_configured_table;
    use jetsink_sinks_contract::sql::sink::SqlSink as _;

    use super::*;

    #[tokio::test(flavor = "current_thread")]
    async fn a_runtime_with_a_single_thread_can_describe_a_table() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("shop.db");
        let database = rusqlite::Connection::open(&path).unwrap();
        database.execute_batch("CREATE TABLE orders (id)").unwrap();
        let settings: SqliteSettings =
            toml::from_str(&format!("path = {path:?}\ntable = 'orders'")).unwrap();
        let table =
            read_configured_table(jetsink_sinks_table::Sql(settings).catalog().as_deref()).await;
        assert!(table.unwrap().unwrap().column("id").is_some());
    }
}
