//! The statements that inspect and prepare a table.

use tokio_postgres::{Client, Error};

use super::PostgresSettings;
use super::error::cannot_use;
use super::query::rows;
use super::schema::{DIALECT, Schema};
use crate::diagnostics::Finding;
use crate::disposition::Fault;
use crate::sinks::kit::table::lifecycle::TableInspector;
use crate::sinks::kit::table::locks::LOCK_TIMEOUT;
use crate::sinks::kit::table::{Dialect, TableLayout, TableSchema, TableSettings};
use crate::sinks::kit::url::UrlSettings as _;

/// The table of the settings, as the server has it now.
pub(super) struct Inspection<'a> {
    settings: &'a PostgresSettings,
    client: &'a Client,
    pub(super) schema: Schema,
}

impl<'a> Inspection<'a> {
    pub(super) fn new(settings: &'a PostgresSettings, client: &'a Client) -> Self {
        Self {
            settings,
            client,
            schema: Schema::default(),
        }
    }

    /// Runs SQL with a lock timeout. A statement that waits for a lock makes other sessions wait
    /// behind it, and outlives its connection, so the server must end the wait.
    async fn run(&self, sql: &str) -> Result<Vec<[String; 1]>, Fault> {
        let sql = format!(
            "SET LOCAL lock_timeout = {}; {sql}",
            LOCK_TIMEOUT.as_millis()
        );
        rows(self.client, &sql)
            .await
            .map_err(|error| self.fault(&error))
    }

    fn fault(&self, error: &Error) -> Fault {
        cannot_use(self.settings, error)
    }
}

impl TableInspector for Inspection<'_> {
    fn settings(&self) -> &TableSettings {
        &self.settings.table
    }

    fn dialect(&self) -> Dialect<'static> {
        DIALECT
    }

    fn location(&self) -> String {
        self.settings.shown_url()
    }

    fn table(&self) -> Option<&TableSchema> {
        self.schema.table.as_ref()
    }

    fn table_mut(&mut self) -> Option<&mut TableSchema> {
        self.schema.table.as_mut()
    }

    async fn read(&mut self) -> Result<(), Fault> {
        let table = &self.settings.table;
        // The lock timeout lasts as long as this transaction.
        self.run("BEGIN").await?;
        let schema = Schema::read(self.client, &table.table, &TableLayout::new(table)).await;
        self.schema = schema.map_err(|error| self.fault(&error))?;
        self.run("COMMIT").await.map(drop)
    }

    fn can_create(&self) -> bool {
        self.schema.can_create(&self.layout())
    }

    async fn create(&mut self) -> Result<(), Fault> {
        let sql = DIALECT.create(&self.name(), &self.layout(), None);
        self.alter(&sql).await
    }

    async fn alter(&mut self, sql: &str) -> Result<(), Fault> {
        self.run(sql).await.map(drop)
    }

    async fn is_true(&mut self, sql: &str) -> Result<bool, Fault> {
        let result = self.run(sql).await?;
        Ok(result != [["0"]] && result != [["f"]])
    }

    fn missing(&self) -> Option<Finding> {
        self.schema
            .missing(&self.settings.table.table, &self.layout())
    }

    async fn warnings(&mut self) -> Result<Vec<Finding>, Fault> {
        Ok(self
            .schema
            .warnings(&self.settings.table.table, &self.layout()))
    }
}
