//! The connection with which `jetsink audit` reads a table back and fills a column. The commands
//! that propose a configuration read the catalog with it too.

use async_trait::async_trait;
use jetsink_disposition::Fault;
use jetsink_sinks_contract::ReadBackError;

use super::ledger::ConnectionPurpose;
use super::{IntegerRow, SqlSettings, TableSchema, TableSettings, Update};

pub type RowVisitor<'a> = &'a mut (dyn FnMut(IntegerRow) + Send);

/// A connection that a command uses beside those of a running daemon.
#[async_trait]
pub trait AuditConnection: Send {
    /// Reads the schema of the table that these settings name, or `None` if it does not exist.
    async fn describe(
        &mut self,
        settings: &TableSettings,
    ) -> Result<Option<TableSchema>, ReadBackError>;

    /// Calls `visit` for each row as it arrives. All rows come from one snapshot of the table, so
    /// a row that the daemon replaces meanwhile appears exactly once.
    async fn select(
        &mut self,
        table: &str,
        sql: String,
        visit: RowVisitor<'_>,
    ) -> Result<(), ReadBackError>;

    /// Runs all updates or none, and returns how many rows have changed. The connection must have
    /// been opened for writing, from the settings of a single table.
    async fn update(&mut self, updates: &[Update]) -> Result<u64, Fault>;

    async fn close(self: Box<Self>) {}
}

/// Each query has a connection of its own, since hours can pass between the queries of an audit.
impl dyn SqlSettings {
    pub(super) async fn describe(
        &self,
        settings: &TableSettings,
    ) -> Result<Option<TableSchema>, ReadBackError> {
        let mut connection = self.open_audit(ConnectionPurpose::Check).await?;
        let table = connection.describe(settings).await?;
        connection.close().await;
        Ok(table)
    }

    pub(super) async fn select(
        &self,
        table: &str,
        sql: String,
        visit: RowVisitor<'_>,
    ) -> Result<(), ReadBackError> {
        let mut connection = self.open_audit(ConnectionPurpose::Check).await?;
        connection.select(table, sql, visit).await?;
        connection.close().await;
        Ok(())
    }
}
