//! Runs the queries and the updates of `jetsink audit`.

use std::pin::pin;

use async_trait::async_trait;
use futures_util::TryStreamExt as _;
use jetsink_disposition::Fault;
use jetsink_sinks_contract::ReadBackError;
use jetsink_sinks_table::{
    AuditConnection, RowVisitor, TableLayout, TableSchema, TableSettings, Update, next_in_time,
    qualified,
};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error, SimpleQueryMessage};
use tokio_util::task::AbortOnDropHandle;

use super::PostgresSettings;
use super::connect::connect;
use super::copy_text::sql_literal;
use super::error::{Classifier, cannot_use};
use super::query::query;
use super::schema::Schema;
use super::session::InsertMethod;

/// Limits the wait for a locked row, during which the transaction's other rows block the daemon.
const LOCK_TIMEOUT: &str = "SET LOCAL lock_timeout = '10s'";

pub(super) struct PostgresAudit {
    settings: PostgresSettings,
    client: Client,
    _connection: AbortOnDropHandle<()>,
    table: String,
    classifier: Classifier,
}

impl PostgresAudit {
    pub(super) async fn connect(settings: &PostgresSettings) -> Result<Self, Fault> {
        let (client, connection) = connect(settings).await?;
        let name = &settings.table.table;
        Ok(Self {
            settings: settings.clone(),
            client,
            _connection: connection,
            table: qualified(name),
            classifier: Classifier {
                table: name.rsplit('.').next().unwrap_or(name).to_owned(),
                layout: TableLayout::new(&settings.table),
                is_partitioned_by_time: false,
            },
        })
    }
}

#[async_trait]
impl AuditConnection for PostgresAudit {
    async fn describe(
        &mut self,
        settings: &TableSettings,
    ) -> Result<Option<TableSchema>, ReadBackError> {
        let schema = Schema::read(&self.client, &settings.table, &TableLayout::new(settings)).await;
        let schema =
            schema.map_err(|error| query_error(&self.settings, &settings.table, &error))?;
        Ok(schema.table)
    }

    async fn select(
        &mut self,
        table: &str,
        sql: String,
        visit: RowVisitor<'_>,
    ) -> Result<(), ReadBackError> {
        let failure = |error: Error| query_error(&self.settings, table, &error);
        let response = next_in_time(table, self.client.simple_query_raw(&sql)).await?;
        let mut response = pin!(response.map_err(failure)?);
        while let Some(message) = next_in_time(table, response.try_next())
            .await?
            .map_err(failure)?
        {
            if let SimpleQueryMessage::Row(row) = message {
                visit(std::array::from_fn(|column| {
                    row.try_get(column).ok()??.parse().ok()
                }));
            }
        }
        Ok(())
    }

    async fn update(&mut self, updates: &[Update]) -> Result<u64, Fault> {
        // The statements of one query are one transaction.
        let mut statements = vec![LOCK_TIMEOUT.to_owned()];
        for update in updates {
            let literals: Vec<_> = update
                .values
                .iter()
                .map(|(_, value)| sql_literal(value))
                .collect();
            statements.push(update.sql(&self.table, &literals));
        }
        let responses = query(&self.client, &statements.join("; ")).await;
        let responses = responses.map_err(|error| {
            self.classifier
                .failure(&error, InsertMethod::Staged)
                .into_fault()
        })?;
        Ok(responses.row_counts().sum())
    }
}

fn query_error(settings: &PostgresSettings, table: &str, error: &Error) -> ReadBackError {
    let problem = match error.code() {
        Some(&SqlState::UNDEFINED_TABLE) => "does not exist",
        Some(&SqlState::UNDEFINED_COLUMN) => {
            "lacks a column that identifies messages; jetsink check --connect names it"
        }
        Some(&SqlState::INSUFFICIENT_PRIVILEGE) => "cannot be read; grant SELECT on it",
        Some(&SqlState::QUERY_CANCELED) => {
            "was not read to its end; raise statement_timeout, or audit fewer sequences"
        }
        Some(_) | None => return cannot_use(settings, error).into(),
    };
    ReadBackError::Unavailable(format!("table {table} {problem}"))
}
