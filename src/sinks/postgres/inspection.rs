//! The statements that inspect and prepare a table.

use jetsink_diagnostics::Finding;
use jetsink_sinks_contract::hazard::Hazard;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_table::lifecycle::TableInspector;
use jetsink_sinks_table::{SqlSettings, TableLayout, TableSchema, quoted};
use tokio_postgres::{Client, Error};

use super::PostgresSettings;
use super::dialect::DIALECT;
use super::error::cannot_use;
use super::query::rows;
use super::schema::Schema;
use super::session::set_lock_timeout;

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
    async fn run(&self, sql: &str) -> Result<Vec<[String; 1]>, SqlFailure> {
        let sql = format!("{}; {sql}", set_lock_timeout(true));
        rows(self.client, &sql)
            .await
            .map_err(|error| self.failure(&error))
    }

    fn failure(&self, error: &Error) -> SqlFailure {
        cannot_use(self.settings, error)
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
        let layout = TableLayout::new(table);
        let schema =
            Schema::read_after(self.client, &set_lock_timeout(true), &table.table, &layout).await;
        self.schema = schema.map_err(|error| self.failure(&error))?;
        Ok(())
    }

    fn can_create(&self) -> bool {
        self.schema.can_create(&self.layout())
    }

    async fn create(&mut self) -> Result<(), SqlFailure> {
        let name = self.name();
        let layout = self.layout();
        let create = DIALECT.create(&name, &layout, None);
        // lz4 compresses large values much faster than the default method. A server that lacks lz4
        // refuses the whole request, and then gets the plain statement.
        let compressions: Vec<_> = DIALECT
            .new_column_types(&layout)
            .filter(|(_, type_name)| ["jsonb", "text", "bytea"].contains(&type_name.as_str()))
            .map(|(column, _)| {
                format!(
                    "ALTER TABLE {name} ALTER {} SET COMPRESSION lz4;",
                    quoted(column)
                )
            })
            .collect();
        let with_lz4 = format!("{create} {}", compressions.join(" "));
        if self.alter(&with_lz4).await.is_ok() {
            return Ok(());
        }
        self.alter(&create).await
    }

    async fn alter(&mut self, sql: &str) -> Result<(), SqlFailure> {
        self.run(sql).await.map(drop)
    }

    async fn is_true(&mut self, sql: &str) -> Result<bool, SqlFailure> {
        let result = self.run(sql).await?;
        Ok(result != [["0"]] && result != [["f"]])
    }

    async fn select_dependents(&mut self, sql: &str) -> Option<Vec<[String; 4]>> {
        rows(self.client, &format!("{}; {sql}", set_lock_timeout(true)))
            .await
            .ok()
    }

    fn missing(&self) -> Option<Finding> {
        self.schema
            .missing(&self.settings.table.table, &self.layout())
    }

    async fn warnings(&mut self) -> Result<Vec<Finding>, SqlFailure> {
        Ok(self
            .schema
            .warnings(&self.settings.table.table, &self.layout()))
    }

    fn hazard(&self) -> Option<Hazard> {
        self.schema.hazard()
    }
}
