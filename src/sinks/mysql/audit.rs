//! Runs the queries and the updates of `jetsink audit`.

use async_trait::async_trait;
use jetsink_disposition::{Fault, Refusal};
use jetsink_sinks_contract::ReadBackError;
use jetsink_sinks_table::ledger::ConnectionPurpose;
use jetsink_sinks_table::{
    AuditConnection, RowConverter, RowVisitor, TableLayout, TableSchema, TableSettings, Update,
    next_in_time, qualified,
};
use mysql_async::Error;
use mysql_async::prelude::Queryable as _;

use super::MysqlSettings;
use super::connect::{Connection, cell, texts};
use super::error::{Classifier, NO_SUCH_TABLE, Verdict, cannot_use, code_of, is_denied};
use super::literal::Spelling;
use super::schema::Schema;

/// With a weaker default the query could see rows that are rolled back later.
const SNAPSHOT: &str = "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ";

/// A single update may wait longer for a lock than a batch of the daemon.
const LOCK_TIMEOUT: &str = "SET SESSION innodb_lock_wait_timeout = 10";

pub(super) struct MysqlAudit {
    settings: MysqlSettings,
    connection: Connection,
    table: String,
    /// The name of each column, and how its values are written as SQL literals.
    spellings: Vec<(String, Spelling)>,
    classifier: Classifier,
}

impl MysqlAudit {
    pub(super) async fn connect(
        settings: &MysqlSettings,
        purpose: ConnectionPurpose,
    ) -> Result<Self, Fault> {
        let mut audit = Self {
            settings: settings.clone(),
            connection: Connection::open(settings).await?,
            table: qualified(&settings.table.table),
            spellings: Vec::new(),
            classifier: Classifier::default(),
        };
        if purpose == ConnectionPurpose::Write {
            audit.prepare_updates().await?;
        }
        Ok(audit)
    }

    async fn prepare_updates(&mut self) -> Result<(), Fault> {
        let unusable = |error: Error| cannot_use(&self.settings, &error);
        let connection = &mut self.connection;
        connection.query(LOCK_TIMEOUT).await.map_err(unusable)?;
        let schema = Schema::read(connection, &self.table).await;
        let absent = || Fault::sink_down(format!("table {} does not exist", self.table));
        let schema = schema.map_err(unusable)?.ok_or_else(absent)?;
        let layout = TableLayout::new(&self.settings.table);
        let converter = RowConverter::new(&layout, &schema.table, connection.flavor.dialect().text);
        for (name, value_type) in layout.names().zip(converter.value_types()) {
            let type_name = schema.table.type_of(name).unwrap_or_default();
            self.spellings
                .push((name.to_owned(), Spelling::new(type_name, value_type)));
        }
        self.classifier = Classifier::new(&self.settings.table.table, &layout, &schema);
        Ok(())
    }

    fn statement(&self, update: &Update) -> Result<String, Fault> {
        let mut literals = Vec::new();
        for (column, value) in &update.values {
            let known = self.spellings.iter().find(|(name, _)| name == column);
            let spelling = known.map_or(&Spelling::Plain, |(_, spelling)| spelling);
            let mut literal = Vec::new();
            spelling.write(value, &mut literal).map_err(|unfit| {
                Fault::Refused(Refusal::by_sink(format!("column {column}: {unfit}")))
            })?;
            literals.push(String::from_utf8_lossy(&literal).into_owned());
        }
        let statement = update.sql(&self.table, &literals);
        if statement.len() + 1 >= self.connection.max_packet {
            let verdict = Verdict::too_large(statement.len(), self.connection.max_packet);
            return Err(verdict.into_fault());
        }
        Ok(statement)
    }

    async fn transaction(&mut self, statements: Vec<String>) -> Result<u64, Error> {
        let client = &mut self.connection.client;
        client.query_drop("START TRANSACTION").await?;
        let mut changed = 0;
        for statement in statements {
            client.query_drop(statement).await?;
            changed += client.affected_rows();
        }
        client.query_drop("COMMIT AND NO CHAIN NO RELEASE").await?;
        Ok(changed)
    }
}

#[async_trait]
impl AuditConnection for MysqlAudit {
    async fn describe(
        &mut self,
        settings: &TableSettings,
    ) -> Result<Option<TableSchema>, ReadBackError> {
        let schema = Schema::read(&mut self.connection, &qualified(&settings.table)).await;
        let schema =
            schema.map_err(|error| query_error(&self.settings, &settings.table, &error))?;
        Ok(schema.map(|schema| schema.table))
    }

    async fn select(
        &mut self,
        table: &str,
        sql: String,
        visit: RowVisitor<'_>,
    ) -> Result<(), ReadBackError> {
        let failure = |error: Error| query_error(&self.settings, table, &error);
        next_in_time(table, self.connection.query(SNAPSHOT))
            .await?
            .map_err(failure)?;
        let response = next_in_time(table, self.connection.client.query_iter(sql)).await?;
        let mut response = response.map_err(failure)?;
        while let Some(row) = next_in_time(table, response.next())
            .await?
            .map_err(failure)?
        {
            let row = texts(&row);
            visit(std::array::from_fn(|column| {
                cell(&row, column).parse().ok()
            }));
        }
        Ok(())
    }

    async fn update(&mut self, updates: &[Update]) -> Result<u64, Fault> {
        let statements = updates.iter().map(|update| self.statement(update));
        let statements = statements.collect::<Result<_, _>>()?;
        let error = match self.transaction(statements).await {
            Ok(changed) => return Ok(changed),
            Err(error) => error,
        };
        let undone = self
            .connection
            .query("ROLLBACK AND NO CHAIN NO RELEASE")
            .await;
        let error = undone.err().unwrap_or(error);
        Err(self.classifier.verdict(&error).into_fault())
    }

    async fn close(self: Box<Self>) {
        self.connection.close().await
    }
}

fn query_error(settings: &MysqlSettings, table: &str, error: &Error) -> ReadBackError {
    let problem = match code_of(error) {
        Some(NO_SUCH_TABLE) => "does not exist",
        Some(1054) => "lacks a column that identifies messages; jetsink check --connect names it",
        Some(1969 | 3024) => {
            "was not read to its end; raise the server's time limit for statements, or audit fewer sequences"
        }
        _ if is_denied(error) => "cannot be read; grant SELECT on it",
        Some(_) | None => return cannot_use(settings, error).into(),
    };
    ReadBackError::Unavailable(format!("table {table} {problem}"))
}
