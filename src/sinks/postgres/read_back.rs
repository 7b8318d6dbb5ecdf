//! Runs the query of `jetsink audit` on a connection of its own.

use std::pin::pin;

use futures_util::TryStreamExt as _;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Error, SimpleQueryMessage};

use super::PostgresSettings;
use super::connect::connect;
use super::dialect::DIALECT;
use super::error::cannot_use;
use super::schema::Schema;
use crate::delivery::BoxFuture;
use crate::sinks::ReadBackError;
use crate::sinks::kit::table::{
    IntegerRow, ReadOnlyDatabase, TableLayout, TableSchema, TableSettings, TextRules, next_in_time,
};

impl ReadOnlyDatabase for PostgresSettings {
    fn describe<'a>(
        &'a self,
        settings: &'a TableSettings,
    ) -> BoxFuture<'a, Result<(Option<TableSchema>, TextRules), ReadBackError>> {
        Box::pin(async move {
            let (client, _connection) = connect(self).await?;
            let schema = Schema::read(&client, &settings.table, &TableLayout::new(settings)).await;
            let schema = schema.map_err(|error| query_error(self, &settings.table, &error))?;
            Ok((schema.table, DIALECT.text))
        })
    }

    fn select<'a>(
        &'a self,
        table: &'a str,
        sql: String,
        visit: &'a mut (dyn FnMut(IntegerRow) + Send),
    ) -> BoxFuture<'a, Result<(), ReadBackError>> {
        Box::pin(async move {
            let failure = |error: Error| query_error(self, table, &error);
            let (client, _connection) = connect(self).await?;
            let response = next_in_time(table, client.simple_query_raw(&sql)).await?;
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
