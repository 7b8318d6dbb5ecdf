//! Runs the queries and the updates of `jetsink audit`.

use std::pin::pin;

use futures_util::TryStreamExt as _;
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
use crate::delivery::BoxFuture;
use crate::disposition::Fault;
use crate::sinks::ReadBackError;
use crate::sinks::kit::table::{
    AuditConnection, RowVisitor, TableLayout, TableSchema, TableSettings, Update, next_in_time,
    qualified,
};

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

impl AuditConnection for PostgresAudit {
    fn describe<'a>(
        &'a mut self,
        settings: &'a TableSettings,
    ) -> BoxFuture<'a, Result<Option<TableSchema>, ReadBackError>> {
        Box::pin(async move {
            let schema =
                Schema::read(&self.client, &settings.table, &TableLayout::new(settings)).await;
            let schema =
                schema.map_err(|error| query_error(&self.settings, &settings.table, &error))?;
            Ok(schema.table)
        })
    }

    fn select<'a>(
        &'a mut self,
        table: &'a str,
        sql: String,
        visit: RowVisitor<'a>,
    ) -> BoxFuture<'a, Result<(), ReadBackError>> {
        Box::pin(async move {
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
        })
    }

    fn update<'a>(&'a mut self, updates: &'a [Update]) -> BoxFuture<'a, Result<u64, Fault>> {
        Box::pin(async move {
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
        })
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
