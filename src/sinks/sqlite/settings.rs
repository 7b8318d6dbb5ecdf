//! Settings of the sqlite sink.

use std::path::PathBuf;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Sqlite;
use super::dialect::DIALECT;
use super::fill::SqliteUpdater;
use crate::base::value::{Checks, is_not_set};
use crate::diagnostics::Finding;
use crate::disposition::Fault;
use crate::message::envelope::SourceNames;
use crate::sinks::kit::table::ledger::LedgerSetup;
use crate::sinks::kit::table::{
    Database, Dialect, SqlSettings, TableLayout, TableSchema, TableSettings, Updater, quoted,
};
use crate::sinks::{ColumnLimits, DestinationCheck, ReadBackError, Shorthand};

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

impl SqlSettings for SqliteSettings {
    const SHORTHAND: Shorthand = super::shorthand::SHORTHAND;
    const COLUMN_LIMITS: ColumnLimits = ColumnLimits {
        rounds_decimals: true,
        has_arrays: false,
        ..ColumnLimits::DEFAULT
    };

    fn dialect() -> Dialect<'static> {
        DIALECT
    }

    fn ledger_setup(&self) -> Option<&dyn LedgerSetup> {
        Some(self)
    }

    fn will_create_database(&self) -> bool {
        self.path.try_exists().is_ok_and(|exists| !exists)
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

    fn shown_table(&self) -> String {
        format!("{} of {}", self.table.shown_name(), self.path.display())
    }

    async fn check_table(self, source: &Arc<SourceNames>) -> Result<DestinationCheck, Fault> {
        super::inspection::inspect(self, source.stream.to_string()).await
    }

    async fn open_table(self) -> Result<impl Database + 'static, Fault> {
        Sqlite::open(self).await
    }

    async fn open_updater(&self, _layout: &TableLayout) -> Result<Box<dyn Updater>, ReadBackError> {
        Ok(Box::new(SqliteUpdater::open(self)?))
    }
}
