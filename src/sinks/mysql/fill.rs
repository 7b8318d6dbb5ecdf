//! Runs the updates of `jetsink audit --fill` on a connection of its own.

use mysql_async::Error;
use mysql_async::prelude::Queryable as _;

use super::MysqlSettings;
use super::connect::Connection;
use super::error::{Classifier, Verdict, cannot_use};
use super::literal::Spelling;
use super::schema::Schema;
use crate::delivery::BoxFuture;
use crate::disposition::{Fault, Refusal};
use crate::sinks::kit::table::{RowConverter, TableLayout, Update, Updater, qualified};

/// A single update may wait longer for a lock than a batch of the daemon.
const SET_UP: &str = "SET SESSION innodb_lock_wait_timeout = 10";

pub(super) struct MysqlUpdater {
    connection: Connection,
    table: String,
    /// The name of each column, and how its values are written as SQL literals.
    spellings: Vec<(String, Spelling)>,
    classifier: Classifier,
}

impl MysqlUpdater {
    pub(super) async fn open(
        settings: &MysqlSettings,
        layout: &TableLayout,
    ) -> Result<Self, Fault> {
        let unusable = |error: Error| cannot_use(settings, &error);
        let mut connection = Connection::open(settings).await?;
        connection.query(SET_UP).await.map_err(unusable)?;
        let table = qualified(&settings.table.table);
        let schema = Schema::read(&mut connection, &table).await;
        let absent = || Fault::sink_down(format!("table {table} does not exist"));
        let schema = schema.map_err(unusable)?.ok_or_else(absent)?;
        let converter = RowConverter::new(layout, &schema.table, connection.flavor.dialect().text);
        let mut spellings = Vec::new();
        for (name, value_type) in layout.names().zip(converter.value_types()) {
            let type_name = schema.table.type_of(name).unwrap_or_default();
            spellings.push((name.to_owned(), Spelling::new(type_name, value_type)));
        }
        Ok(Self {
            classifier: Classifier::new(&settings.table.table, layout, &schema),
            connection,
            table,
            spellings,
        })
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

impl Updater for MysqlUpdater {
    fn run<'a>(&'a mut self, updates: &'a [Update]) -> BoxFuture<'a, Result<u64, Fault>> {
        Box::pin(async move {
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
        })
    }
}
