//! Finds the columns in which the user's statements store their parameters, so that each value can be
//! checked against its column.

use std::collections::BTreeMap;

use jetsink_base::value::DataType;
use jetsink_disposition::Fault;
use jetsink_sinks_contract::sql::failure::SqlFailureCause;
use jetsink_sinks_sql_text::{Grammar, StoreTarget, WrittenStatement};

use super::connection::LedgerConnection;
use super::statements::Statement;
use crate::new_fields::UnwrittenColumns;
use crate::{ColumnType, TableColumn, TableLayout, TableSchema};

/// A placeholder, and the column that gets its value.
pub(super) struct StoredParameter<'a> {
    /// The index of the statement.
    pub(super) statement: usize,
    pub(super) placeholder: usize,
    pub(super) table: &'a str,
    pub(super) column: &'a TableColumn,
}

/// The tables into which the statements write, as one connection has read them.
#[derive(Default)]
pub(super) struct WrittenTables(BTreeMap<String, WrittenTable>);

struct WrittenTable {
    /// A fingerprint of the definition, unless the database has refused to give one.
    version: Option<String>,
    /// `None` if the user may write to the table, but not read its definition.
    schema: Option<TableSchema>,
}

impl WrittenTables {
    /// Reads each table whose definition has changed. The statements must be prepared, because that
    /// waits for a running migration.
    pub(super) async fn refresh(
        &mut self,
        connection: &mut dyn LedgerConnection,
        statements: &[Statement],
        grammar: Grammar,
    ) -> Result<(), Fault> {
        let mut names = Vec::new();
        for statement in statements {
            let stores = grammar.stores(&statement.text);
            names.extend(stores.into_iter().map(|store| store.table));
        }
        names.sort_unstable();
        names.dedup();
        for name in names {
            // `describe` tells a hidden table from an outage.
            let version = connection.table_version(&name).await.ok();
            let known = self.0.get(&name);
            if version.is_some() && known.is_some_and(|known| known.version == version) {
                continue;
            }
            let schema = match connection.describe(&name, &TableLayout::default()).await {
                Ok(description) => description.table,
                // What jetsink demands of a table for its own statements does not bind the user's.
                Err(failure) if matches!(failure.cause, SqlFailureCause::TableShape(_)) => None,
                Err(failure) => return Err(failure.fault),
            };
            self.0.insert(name, WrittenTable { version, schema });
        }
        Ok(())
    }

    pub(super) fn schema(&self, table: &str) -> Option<&TableSchema> {
        self.0.get(table)?.schema.as_ref()
    }

    /// Returns the columns of each table that the statements neither name nor fill by position.
    pub(super) fn unwritten_columns(
        &self,
        statements: &[Statement],
        grammar: Grammar,
    ) -> Vec<UnwrittenColumns> {
        let stored = self.stored_parameters(statements, grammar);
        let texts = statements.iter();
        let texts = Vec::from_iter(texts.map(|sql| WrittenStatement::new(&sql.text, grammar)));
        let is_written = |column: &str| {
            texts.iter().any(|text| text.mentions(column))
                || stored.iter().any(|stored| stored.column.name == column)
        };
        let schemas = self.0.values().filter_map(|table| table.schema.as_ref());
        schemas
            .map(|schema| UnwrittenColumns::of(schema, is_written).of_statements())
            .collect()
    }

    /// Returns the placeholders that the statements store in known columns.
    pub(super) fn stored_parameters(
        &self,
        statements: &[Statement],
        grammar: Grammar,
    ) -> Vec<StoredParameter<'_>> {
        let mut stored = Vec::new();
        for (index, statement) in statements.iter().enumerate() {
            let stores = grammar.stores(&statement.text).into_iter();
            stored.extend(stores.filter_map(|store| {
                let (name, table) = self.0.get_key_value(&store.table)?;
                Some(StoredParameter {
                    statement: index,
                    placeholder: store.placeholder,
                    table: name,
                    column: column_of(table.schema.as_ref()?, &store.target, grammar)?,
                })
            }));
        }
        stored
    }
}

/// Does for MySQL what PostgreSQL does itself: a parameter that is only stored gets the type of its
/// column, and so follows a migration. Returns the type name of each placeholder, or an empty name.
/// A parameter in `merge_key` or in a unique index keeps its own type, which has decided about its keys.
pub(super) fn types_of_columns(
    statements: &[Statement],
    stored: &[StoredParameter<'_>],
    tables: &WrittenTables,
    merge_key: &[String],
) -> Vec<Vec<String>> {
    let column_of = |statement: usize, placeholder: usize| {
        let mut stored = stored.iter();
        let found =
            stored.find(|one| (one.statement, one.placeholder) == (statement, placeholder))?;
        let schema = tables.schema(found.table)?;
        let mut keys = schema.unique.iter().flatten().chain(&schema.primary_key);
        (!keys.any(|key| *key == found.column.name)).then_some(found.column)
    };
    let mut types = BTreeMap::new();
    for (index, statement) in statements.iter().enumerate() {
        let parameters = statement
            .parameter_names
            .iter()
            .zip(&statement.declared_types);
        for (placeholder, (name, declared)) in parameters.enumerate() {
            let type_name = column_of(index, placeholder)
                .filter(|column| is_same_kind(declared.as_ref(), &column.column_type))
                .filter(|_| !merge_key.contains(name))
                .map_or("", |column| column.type_name.as_str());
            let of_other_uses = types.entry(name).or_insert(type_name);
            if *of_other_uses != type_name {
                *of_other_uses = "";
            }
        }
    }
    let type_of = |name| types.get(name).copied().unwrap_or_default().to_owned();
    let of_statement = statements.iter().map(|one| one.parameter_names.iter());
    of_statement
        .map(|names| names.map(type_of).collect())
        .collect()
}

/// Returns whether a column only refines the `declared` type. Otherwise the user asks for a cast.
const fn is_same_kind(declared: Option<&DataType>, column: &ColumnType) -> bool {
    use ColumnType::{Date, Decimal, Duration, Float32, Float64, Integer, Other, Text, Timestamp};
    matches!(
        (declared, column),
        (
            Some(DataType::Integer | DataType::Decimal(_) | DataType::Float),
            Integer(_) | Decimal(_) | Float32 | Float64
        ) | (Some(DataType::Date), Date(_) | Timestamp(_))
            | (Some(DataType::Text), Text | Duration(_) | Other)
    )
}

fn column_of<'a>(
    table: &'a TableSchema,
    target: &StoreTarget,
    grammar: Grammar,
) -> Option<&'a TableColumn> {
    match target {
        StoreTarget::Name(name) => table.column(name),
        // PostgreSQL lets an insert omit the last columns. MySQL skips its invisible columns.
        StoreTarget::Position { index, count } => {
            let is_certain = grammar == Grammar::Postgres || *count == table.columns.len();
            table.columns.get(*index).filter(|_| is_certain)
        }
    }
}
