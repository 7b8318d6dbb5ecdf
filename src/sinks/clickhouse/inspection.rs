//! The statements that inspect and prepare a table.

use jetsink_diagnostics::Finding;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_table::lifecycle::TableInspector;
use jetsink_sinks_table::{SqlSettings, TableLayout, TableSchema};

use super::ClickhouseSettings;
use super::error::Failure;
use super::schema::{Schema, create, json_rows};
use super::session::Server;
use super::views::Views;

const SYNCS_BY_DEFAULT: &str =
    "SELECT value FROM system.merge_tree_settings WHERE name = 'fsync_after_insert'";

/// The table of the settings, as the server has it now.
pub(super) struct Inspection<'a> {
    settings: &'a ClickhouseSettings,
    server: &'a Server,
    pub(super) schema: Schema,
}

impl<'a> Inspection<'a> {
    pub(super) fn new(settings: &'a ClickhouseSettings, server: &'a Server) -> Self {
        Self {
            settings,
            server,
            schema: Schema::default(),
        }
    }

    pub(super) async fn views(&self) -> Result<Views, SqlFailure> {
        self.or_down(Views::read(self.server, &self.schema).await)
    }

    async fn run(&self, sql: &str) -> Result<String, SqlFailure> {
        self.or_down(self.server.query(sql.to_owned()).await)
    }

    fn or_down<T>(&self, result: Result<T, Failure>) -> Result<T, SqlFailure> {
        result.map_err(|failure| SqlFailure {
            cause: failure.cause(),
            fault: self.settings.cannot_use(failure.detail()),
        })
    }
}

impl TableInspector for Inspection<'_> {
    fn sink(&self) -> &dyn SqlSettings {
        self.settings
    }

    fn table(&self) -> Option<&TableSchema> {
        self.schema.table.as_ref()
    }

    fn table_mut(&mut self) -> Option<&mut TableSchema> {
        self.schema.table.as_mut()
    }

    async fn read(&mut self) -> Result<(), SqlFailure> {
        let table = &self.settings.table;
        let schema = Schema::read(self.server, &table.table, &TableLayout::new(table)).await;
        self.schema = self.or_down(schema)?;
        Ok(())
    }

    async fn create(&mut self) -> Result<(), SqlFailure> {
        let sql = create(&self.settings.table.table, &self.layout(), None);
        self.alter(&sql).await
    }

    async fn alter(&mut self, sql: &str) -> Result<(), SqlFailure> {
        self.run(sql).await.map(drop)
    }

    async fn is_true(&mut self, sql: &str) -> Result<bool, SqlFailure> {
        Ok(self.run(sql).await?.trim() != "0")
    }

    async fn select_dependents(&mut self, sql: &str) -> Option<Vec<[String; 4]>> {
        json_rows(self.server, sql).await.ok()
    }

    fn missing(&self) -> Option<Finding> {
        self.schema
            .missing(&self.settings.table.table, &self.layout())
    }

    async fn warnings(&mut self) -> Result<Vec<Finding>, SqlFailure> {
        // The remedy for what is missing can be a new table.
        if self.missing().is_some() {
            return Ok(Vec::new());
        }
        // The user may lack the privilege for this query.
        let syncs = self
            .run(SYNCS_BY_DEFAULT)
            .await
            .is_ok_and(|value| value.trim() == "1");
        let mut warnings = Vec::from_iter(self.schema.warning(&self.settings.table.table, syncs));
        let views = self.views().await?;
        if !self.layout().key.is_empty() {
            warnings.extend(views.counting_versions());
        }
        warnings.extend(views.warnings);
        Ok(warnings)
    }
}
