//! Runs the query of `jetsink audit` on a read-only connection, which blocks no writer.

use rusqlite::OpenFlags;
use rusqlite::config::DbConfig;
use tokio::task::block_in_place;

use super::SqliteSettings;
use super::connection::{connect, read_table};
use super::dialect::DIALECT;
use super::error::cannot_use;
use crate::delivery::BoxFuture;
use crate::sinks::ReadBackError;
use crate::sinks::kit::table::{
    IntegerRow, ReadOnlyDatabase, TableSchema, TableSettings, TextRules,
};

impl ReadOnlyDatabase for SqliteSettings {
    fn describe<'a>(
        &'a self,
        settings: &'a TableSettings,
    ) -> BoxFuture<'a, Result<(Option<TableSchema>, TextRules), ReadBackError>> {
        Box::pin(async move {
            let table = block_in_place(|| {
                read_table(&connect(self, OpenFlags::SQLITE_OPEN_READ_ONLY)?, settings)
            });
            Ok((
                table.map_err(|error| cannot_use(self, &error))?,
                DIALECT.text,
            ))
        })
    }

    fn select<'a>(
        &'a self,
        table: &'a str,
        sql: String,
        visit: &'a mut (dyn FnMut(IntegerRow) + Send),
    ) -> BoxFuture<'a, Result<(), ReadBackError>> {
        Box::pin(async move { block_in_place(|| select(self, table, &sql, visit)) })
    }
}

fn select(
    settings: &SqliteSettings,
    table: &str,
    sql: &str,
    visit: &mut dyn FnMut(IntegerRow),
) -> Result<(), ReadBackError> {
    let path = settings.path.display();
    if settings.path.try_exists().is_ok_and(|exists| !exists) {
        return Err(ReadBackError::Unavailable(format!("{path} does not exist")));
    }
    let failure = |error| ReadBackError::from(cannot_use(settings, &error));
    let connection = connect(settings, OpenFlags::SQLITE_OPEN_READ_ONLY).map_err(failure)?;
    // Otherwise SQLite takes the quoted name of a missing column for a string, and finds no rows.
    connection
        .set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)
        .map_err(failure)?;
    // The query has no values of messages, so SQLite's own text can be shown.
    let mut statement = connection.prepare(sql).map_err(|error| {
        let cause = if let rusqlite::Error::SqlInputError { msg, .. } = error {
            msg
        } else {
            error.to_string()
        };
        ReadBackError::Unavailable(format!("cannot read table {table} of {path}: {cause}"))
    })?;
    let mut rows = statement.query([]).map_err(failure)?;
    while let Some(row) = rows.next().map_err(failure)? {
        visit(std::array::from_fn(|column| row.get(column).ok()));
    }
    Ok(())
}
