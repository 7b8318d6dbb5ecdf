//! Runs the query of `jetsink audit` on a connection of its own.

use mysql_async::Error;
use mysql_async::prelude::Queryable as _;

use super::MysqlSettings;
use super::connect::{Connection, cell, texts};
use super::error::{NO_SUCH_TABLE, cannot_use, code_of, is_denied};
use super::schema::Schema;
use crate::delivery::BoxFuture;
use crate::sinks::ReadBackError;
use crate::sinks::kit::table::{
    IntegerRow, ReadOnlyDatabase, TableSchema, TableSettings, TextRules, next_in_time, qualified,
};

/// With a weaker default the query could see rows that are rolled back later.
const SNAPSHOT: &str = "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ";

impl ReadOnlyDatabase for MysqlSettings {
    fn describe<'a>(
        &'a self,
        settings: &'a TableSettings,
    ) -> BoxFuture<'a, Result<(Option<TableSchema>, TextRules), ReadBackError>> {
        Box::pin(async move {
            let mut connection = Connection::open(self).await?;
            let schema = Schema::read(&mut connection, &qualified(&settings.table)).await;
            let schema = schema.map_err(|error| query_error(self, &settings.table, &error))?;
            let text = connection.flavor.dialect().text;
            connection.close().await;
            Ok((schema.map(|schema| schema.table), text))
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
            let mut connection = Connection::open(self).await?;
            next_in_time(table, connection.query(SNAPSHOT))
                .await?
                .map_err(failure)?;
            let response = next_in_time(table, connection.client.query_iter(sql)).await?;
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
            drop(response);
            connection.close().await;
            Ok(())
        })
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
