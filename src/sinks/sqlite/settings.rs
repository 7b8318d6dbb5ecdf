//! Settings of the sqlite sink.

use std::path::{Path, PathBuf};

use async_trait::async_trait;
use jetsink_base::value::{Checks, is_not_set};
use jetsink_delivery::BacklogStrategy;
use jetsink_diagnostics::Finding;
use jetsink_sinks_contract::outline::DecimalStorage;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_contract::{
    BatchDefaults, ColumnLimits, DestinationCheck, DestinationKind, FactsContext, ReadBackError,
    SinkAddress,
};
use jetsink_sinks_table::ledger::{ConnectionPurpose, LedgerConnection};
use jetsink_sinks_table::{
    AuditConnection, Database, Dialect, SqlSettings, SqlSinkProfile, TableLayout, TableSchema,
    TableSettings, quoted,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Sqlite;
use super::audit::SqliteAudit;
use super::dialect::DIALECT;
use super::ledger::SqliteLedger;

/// Writes each message as a row of a table in one SQLite file. See docs/guides/databases.md#sqlite.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SqliteSettings {
    /// The database file. jetsink creates it if it does not exist. Required.
    /// Example: `"/var/lib/jetsink/orders.db"`.
    #[serde(skip_serializing_if = "is_not_set")]
    pub path: PathBuf,
    #[serde(flatten)]
    pub(super) table: TableSettings,
}

impl SqliteSettings {
    /// What the table lacks.
    pub(super) fn missing(&self, table: Option<&TableSchema>) -> Option<Finding> {
        let layout = TableLayout::new(&self.table).for_table(table);
        let missing = DIALECT.missing(&quoted(&self.table.table), table, &layout)?;
        Some(missing.finding(&format!("run this in {}", self.path.display())))
    }
}

#[async_trait]
impl SqlSettings for SqliteSettings {
    fn profile(&self) -> SqlSinkProfile {
        SqlSinkProfile {
            name: "sqlite",
            column_limits: ColumnLimits {
                decimals: DecimalStorage::Float,
                has_arrays: false,
                ..ColumnLimits::DEFAULT
            },
            batches: BatchDefaults::default(),
            backlog_strategy: BacklogStrategy::Ordinary,
            concurrency: 1,
            is_local: true,
        }
    }

    fn dialect(&self) -> Dialect<'static> {
        DIALECT
    }

    fn will_create_database(&self) -> bool {
        self.path.try_exists().is_ok_and(|exists| !exists)
    }

    fn missing_directory(&self) -> Option<&Path> {
        let is_missing = matches!(self.path.with_file_name(".").try_exists(), Ok(false));
        self.path.parent().filter(|_| is_missing)
    }

    fn table(&self) -> &TableSettings {
        &self.table
    }

    fn table_mut(&mut self) -> &mut TableSettings {
        &mut self.table
    }

    fn check_database_values(&mut self, checks: &mut Checks<'_>) {
        checks.path(
            "path",
            &mut self.path,
            "write the path of the database file",
        );
        let path = self.path.to_string_lossy();
        checks.require(
            !(path == ":memory:"
                || path.starts_with("file::memory:")
                || path.contains("mode=memory")),
            &["path"],
            "names a database in memory, which would lose every message",
            "write the path of a database file",
        );
    }

    fn address(&self, _pipeline: &FactsContext<'_>) -> SinkAddress {
        SinkAddress::of_path("sqlite", &self.path, Some(self.table.shown_name().clone()))
    }

    fn destination_kind(&self) -> DestinationKind {
        DestinationKind::DatabaseFile(self.path.clone())
    }

    fn location(&self) -> String {
        self.path.display().to_string()
    }

    async fn check_table(&self, stream: &str) -> Result<DestinationCheck, SqlFailure> {
        super::inspection::inspect(self.clone(), stream.to_owned()).await
    }

    async fn open_table(&self) -> Result<Box<dyn Database>, SqlFailure> {
        Ok(Box::new(Sqlite::open(self.clone()).await?))
    }

    async fn open_ledger(
        &self,
        purpose: ConnectionPurpose,
    ) -> Result<Box<dyn LedgerConnection>, SqlFailure> {
        Ok(Box::new(
            SqliteLedger::connect(self.clone(), purpose).await?,
        ))
    }

    async fn open_audit(
        &self,
        purpose: ConnectionPurpose,
    ) -> Result<Box<dyn AuditConnection>, ReadBackError> {
        Ok(Box::new(SqliteAudit::open(self, purpose)?))
    }
}
