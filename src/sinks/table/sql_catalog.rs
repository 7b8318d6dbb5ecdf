//! Describes the existing tables of an SQL database to `jetsink columns` and `jetsink init`, by
//! implementing [`TableCatalog`].

use std::path::Path;
use std::sync::Arc;

use jetsink_base::value::{DataType, Url};
use jetsink_delivery::BoxFuture;
use jetsink_disposition::Fault;
use jetsink_sinks_contract::ReadBackError;
use jetsink_sinks_contract::sql::catalog::{
    CascadingKey, ColumnContent, ColumnFallback, ColumnSql, ExistingColumn, ExistingTable,
    TableCatalog, TableSql,
};
use jetsink_sinks_contract::sql::connection_limits::{LimitedServer, ServerLimits};
use jetsink_sinks_contract::sql::failure::{SqlFailure, SqlFailureCause};
use jetsink_sinks_contract::sql::features::TableFeatures;
use jetsink_sinks_sql_text::Grammar;

use super::column_type::IntegerRange;
use super::ledger::LedgerSetup;
use super::lifecycle::in_time;
use super::{
    ColumnType, Dialect, IntegerRow, SqlSettings, TableColumn, TableSchema, TableSettings, quoted,
};

/// The catalog of the database that these settings name.
#[derive(Debug)]
pub(super) struct SqlCatalog(pub(super) Arc<dyn SqlSettings>);

impl TableCatalog for SqlCatalog {
    fn configured_table(&self) -> &str {
        self.0
            .table()
            .table_names()
            .first()
            .map_or("", String::as_str)
    }

    fn table<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<ExistingTable>, ReadBackError>> {
        Box::pin(async move {
            if self.0.will_create_database() {
                return Ok(None);
            }
            let settings = TableSettings {
                table: name.to_owned(),
                ..TableSettings::default()
            };
            let described = async { Ok::<_, Fault>(self.0.describe(&settings).await) };
            let table = in_time(self.0.shown_table(), described).await??;
            Ok(table.map(|table| ExistingTable {
                sql: table_sql(name, &self.0.dialect()),
                ..summarize(name, table)
            }))
        })
    }

    fn features<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<TableFeatures, ReadBackError>> {
        Box::pin(async move {
            let ledger = LedgerSetup::new(Arc::clone(&self.0)).ok_or(ReadBackError::Unsupported)?;
            Ok(in_time(self.0.shown_table(), ledger.features(name)).await?)
        })
    }

    fn count_rows<'a>(
        &'a self,
        column: &'a str,
        numbers: &'a [i64],
    ) -> BoxFuture<'a, Result<u64, ReadBackError>> {
        Box::pin(async move {
            let table = self.configured_table();
            let numbers: Vec<_> = numbers.iter().map(ToString::to_string).collect();
            let sql = format!(
                "SELECT count(*) FROM {} WHERE {} IN ({})",
                (self.0.dialect().syntax.table_name)(table),
                quoted(column),
                numbers.join(", ")
            );
            let mut count = None;
            let mut visit = |[first, ..]: IntegerRow| count = first;
            let selected = async { Ok::<_, Fault>(self.0.select(table, sql, &mut visit).await) };
            in_time(self.0.shown_table(), selected).await??;
            Ok(count.map_or(0, i64::unsigned_abs))
        })
    }

    fn missing_directory(&self) -> Option<&Path> {
        self.0.missing_directory()
    }

    fn has_schemas(&self) -> bool {
        self.0
            .dialect()
            .ledger
            .is_some_and(|ledger| ledger.grammar == Grammar::Postgres)
    }

    fn is_case_sensitive(&self) -> bool {
        self.0.dialect().is_case_sensitive
    }

    fn cascades<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Vec<CascadingKey>, ReadBackError>> {
        Box::pin(async move {
            // Only a ledger deletes rows.
            let Some(ledger) = LedgerSetup::new(Arc::clone(&self.0)) else {
                return Ok(Vec::new());
            };
            Ok(in_time(self.0.shown_table(), ledger.cascades(name)).await?)
        })
    }
}

impl LimitedServer for SqlCatalog {
    fn url(&self) -> Option<Url> {
        self.0.limited_url()
    }

    fn limits(&self) -> BoxFuture<'_, Result<ServerLimits, SqlFailure>> {
        self.0.connection_limits()
    }
}

/// The failure for a table into which jetsink cannot write. `table` is `None` if it does not exist.
pub fn unfit_table(
    name: &str,
    table: Option<&TableSchema>,
    detail: impl Into<String>,
) -> SqlFailure {
    let table = table.map(|table| Box::new(summarize(name, table.clone())));
    SqlFailure::new(SqlFailureCause::TableShape(table), detail)
}

fn summarize(name: &str, table: TableSchema) -> ExistingTable {
    let columns = table.columns.iter().map(|column| ExistingColumn {
        name: column.name.clone(),
        type_name: column.type_name.clone(),
        content: column.content(),
        is_nullable: table.nullable.contains(&column.name),
        fallback: fallback(column, &table),
        sql: ColumnSql {
            quoted_name: quoted(&column.name),
            parameter_type: parameter_type(&column.column_type, &column.type_name),
            has_usual_type: is_usual(&column.column_type),
            default: table.default_in_sql(column).map(str::to_owned),
            is_identity: table.identity_columns.contains(&column.name),
            is_auto_increment: table.auto_increment_columns.contains(&column.name)
                || table.rowid_alias.as_ref() == Some(&column.name),
        },
    });
    let unlisted = table
        .generated_columns
        .iter()
        .filter(|name| table.column(name).is_none());
    let unlisted = unlisted.map(|name| ExistingColumn {
        name: name.clone(),
        type_name: String::new(),
        content: ColumnContent::Other,
        is_nullable: true,
        fallback: ColumnFallback::Computed,
        sql: ColumnSql::default(),
    });
    ExistingTable {
        name: name.to_owned(),
        columns: columns.chain(unlisted).collect(),
        primary_key: table.primary_key,
        unique_indexes: table.unique,
        sql: TableSql::default(),
    }
}

fn table_sql(name: &str, dialect: &Dialect<'_>) -> TableSql {
    let grammar = dialect.ledger.map(|ledger| ledger.grammar);
    TableSql {
        quoted_name: (dialect.syntax.table_name)(name),
        needs_dual: grammar == Some(Grammar::Mysql),
        has_columns_in_defaults: grammar == Some(Grammar::Mysql),
        has_sequences: grammar == Some(Grammar::Postgres),
    }
}

impl TableColumn {
    /// Returns the broad kind of value that the column holds.
    pub(super) fn content(&self) -> ColumnContent {
        content(self.column_type.innermost(), &self.type_name)
    }
}

fn content(column_type: &ColumnType, type_name: &str) -> ColumnContent {
    // SQLite has no type for times, so only the declared name shows the purpose of such a column.
    let is_named_time = ["datetime", "timestamp"].contains(&type_name.to_lowercase().as_str());
    match column_type {
        ColumnType::Flexible(_) if is_named_time => ColumnContent::Time,
        ColumnType::Flexible(preferred) => content(preferred, type_name),
        ColumnType::Timestamp(_) | ColumnType::Date(_) => ColumnContent::Time,
        ColumnType::Text | ColumnType::Other => ColumnContent::Text,
        ColumnType::Uuid => ColumnContent::Uuid,
        ColumnType::Json | ColumnType::Tuple(_) => ColumnContent::Json,
        ColumnType::Bytes => ColumnContent::Bytes,
        ColumnType::Integer(_)
        | ColumnType::Decimal(_)
        | ColumnType::Float32
        | ColumnType::Float64
        | ColumnType::Boolean
        | ColumnType::Duration(_)
        | ColumnType::Array(_)
        | ColumnType::Map(_) => ColumnContent::Other,
    }
}

/// Returns the type for a parameter that goes into a column of this type. Where jetsink has no such
/// type, the database gets the message's text, as it does without `sql`.
fn parameter_type(column_type: &ColumnType, type_name: &str) -> Option<DataType> {
    Some(match column_type {
        ColumnType::Integer(_) => DataType::Integer,
        ColumnType::Decimal(digits) => DataType::Decimal(*digits),
        ColumnType::Float32 | ColumnType::Float64 => DataType::Float,
        ColumnType::Boolean => DataType::Boolean,
        ColumnType::Timestamp(_) => DataType::Timestamp,
        ColumnType::Date(_) => DataType::Date,
        ColumnType::Uuid => DataType::Uuid,
        ColumnType::Json | ColumnType::Tuple(_) => DataType::Json,
        ColumnType::Bytes => DataType::Bytes,
        ColumnType::Array(elements) => {
            DataType::Array(Box::new(parameter_type(&elements.column_type, type_name)?))
        }
        // In SQLite, only the name of the type shows that a column is for decimals.
        ColumnType::Flexible(_) if matches!(type_name.parse(), Ok(DataType::Decimal(_))) => {
            DataType::Decimal(None)
        }
        ColumnType::Flexible(preferred) => return parameter_type(preferred, type_name),
        // SQLite converts nothing for a column without a type, so a number must stay a number.
        ColumnType::Other if type_name.is_empty() => return None,
        ColumnType::Text | ColumnType::Duration(_) | ColumnType::Other => DataType::Text,
        ColumnType::Map(_) => return None,
    })
}

fn is_usual(column_type: &ColumnType) -> bool {
    match column_type {
        ColumnType::Integer(range) => *range == IntegerRange::I64,
        ColumnType::Array(elements) => is_usual(&elements.column_type),
        ColumnType::Flexible(preferred) => is_usual(preferred),
        ColumnType::Decimal(_)
        | ColumnType::Float64
        | ColumnType::Boolean
        | ColumnType::Timestamp(_)
        | ColumnType::Date(_)
        | ColumnType::Uuid
        | ColumnType::Json
        | ColumnType::Text
        | ColumnType::Bytes => true,
        ColumnType::Float32
        | ColumnType::Duration(_)
        | ColumnType::Map(_)
        | ColumnType::Tuple(_)
        | ColumnType::Other => false,
    }
}

/// Returns what the database does if an insert gives the column no value.
fn fallback(column: &TableColumn, table: &TableSchema) -> ColumnFallback {
    if table.generated_columns.contains(&column.name) {
        ColumnFallback::Computed
    } else if column.needs_value {
        ColumnFallback::Error
    } else if (table.default_in_sql(column)).is_some_and(|sql| !sql.is_empty()) {
        ColumnFallback::Default
    } else {
        ColumnFallback::Null
    }
}
