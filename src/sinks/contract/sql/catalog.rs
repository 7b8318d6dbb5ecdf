//! What a database says about its tables, for the commands that propose a configuration.

use std::fmt;
use std::path::Path;

use jetsink_base::value::DataType;
use jetsink_delivery::BoxFuture;

use super::features::TableFeatures;
use crate::ReadBackError;

/// Reads the catalog of a sink's database. No method creates or changes anything, and each has a
/// deadline.
pub trait TableCatalog: Send + Sync {
    /// The table that the sink's settings name. The first of `tables` stands for them all.
    fn configured_table(&self) -> &str;

    /// `None` if the database has no table of this name.
    fn table<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<ExistingTable>, ReadBackError>>;

    /// Counts the rows of the configured table that have one of these numbers in this column.
    fn count_rows<'a>(
        &'a self,
        column: &'a str,
        numbers: &'a [i64],
    ) -> BoxFuture<'a, Result<u64, ReadBackError>>;

    /// The directory of a database file, if that directory does not exist.
    fn missing_directory(&self) -> Option<&Path>;

    /// The triggers, constraints and related tables of this table.
    fn features<'a>(&'a self, name: &'a str)
    -> BoxFuture<'a, Result<TableFeatures, ReadBackError>>;

    /// Whether one database can have tables of the same name in several schemas.
    fn has_schemas(&self) -> bool;

    /// Whether names that differ only in case are certainly two tables.
    fn is_case_sensitive(&self) -> bool;

    /// The foreign keys by which a delete in this table deletes or changes other rows.
    fn cascades<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Vec<CascadingKey>, ReadBackError>>;
}

/// Reads the table that a sink's settings name. `None`: the table does not exist.
///
/// # Errors
/// [`ReadBackError::Unsupported`] if the sink has no catalog.
pub async fn read_configured_table(
    catalog: Option<&dyn TableCatalog>,
) -> Result<Option<ExistingTable>, ReadBackError> {
    let catalog = catalog.ok_or(ReadBackError::Unsupported)?;
    catalog.table(catalog.configured_table()).await
}

/// A foreign key with an `ON DELETE` action.
#[derive(Debug)]
pub struct CascadingKey {
    /// The table that has the foreign key, without its schema.
    pub child: String,
    /// The SQL that removes the action. `None` if the database cannot change a foreign key.
    pub removal: Option<String>,
}

impl fmt::Debug for dyn TableCatalog {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("TableCatalog")
            .finish_non_exhaustive()
    }
}

/// A table of the destination.
#[derive(Clone, Debug, Default)]
pub struct ExistingTable {
    pub name: String,
    pub columns: Vec<ExistingColumn>,
    /// Empty if the table has no primary key.
    pub primary_key: Vec<String>,
    /// The columns of each unique index.
    pub unique_indexes: Vec<Vec<String>>,
    /// Only a [`TableCatalog`] fills this in.
    pub sql: TableSql,
}

/// What a statement for the setting `sql` must know about its table.
#[derive(Clone, Debug, Default)]
pub struct TableSql {
    pub quoted_name: String,
    /// Whether a `SELECT` with a condition and without a table needs `FROM DUAL`.
    pub needs_dual: bool,
    /// Whether a default can read other columns of its row.
    pub has_columns_in_defaults: bool,
    /// Whether the numbers of rows come from sequences, which a supplied value does not advance.
    pub has_sequences: bool,
}

/// What a statement for the setting `sql` must know about a column.
#[derive(Clone, Debug, Default)]
pub struct ColumnSql {
    pub quoted_name: String,
    /// The `type` with which a parameter is converted as the column's own values are.
    pub parameter_type: Option<DataType>,
    /// Whether jetsink creates such a column for that `type`.
    pub has_usual_type: bool,
    /// The expression of its default.
    pub default: Option<String>,
    /// Whether it is `GENERATED ALWAYS AS IDENTITY`, so that only an insert can override its value.
    pub is_identity: bool,
    /// Whether the database numbers the rows in it.
    pub is_auto_increment: bool,
}

impl ExistingTable {
    pub fn column(&self, name: &str) -> Option<&ExistingColumn> {
        self.columns.iter().find(|column| column.name == name)
    }

    /// The columns of the table's only unique index, if they are all `NOT NULL`.
    pub fn only_unique_key(&self) -> Option<&[String]> {
        let mut indexes = self.unique_indexes.iter().filter(|index| !index.is_empty());
        let index = indexes.next()?;
        let is_required =
            |name: &String| self.column(name).is_some_and(|column| !column.is_nullable);
        (indexes.all(|other| other == index) && index.iter().all(is_required)).then_some(index)
    }
}

#[derive(Clone, Debug)]
pub struct ExistingColumn {
    pub name: String,
    /// Its type, as the database names it.
    pub type_name: String,
    pub content: ColumnContent,
    pub is_nullable: bool,
    pub fallback: ColumnFallback,
    pub sql: ColumnSql,
}

/// What a column or the elements of its array hold, as far as that decides about its options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnContent {
    Text,
    Uuid,
    Json,
    Bytes,
    /// A point in time, or a date.
    Time,
    Other,
}

impl ColumnContent {
    /// Whether an empty string can only stand for NULL.
    pub const fn refuses_empty_string(self) -> bool {
        matches!(self, Self::Time | Self::Uuid | Self::Other)
    }
}

/// A type of column that cannot read its values as Debezium sends them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpecialType {
    Bits,
    Hstore,
    /// `sparsevec` of pgvector.
    SparseVector,
    /// A geometric type of PostgreSQL, PostGIS or MySQL.
    Spatial,
}

impl SpecialType {
    /// Classifies a type by its name in the database. An array counts as its elements.
    pub fn of(type_name: &str) -> Option<Self> {
        let qualified = type_name.split(['(', ' ', '[']).next()?;
        // A type of an extension has the name of its schema, unless that is on the `search_path`.
        match qualified.rsplit('.').next()? {
            "bit" => Some(Self::Bits),
            "hstore" => Some(Self::Hstore),
            "sparsevec" => Some(Self::SparseVector),
            "box" | "circle" | "geography" | "geomcollection" | "geometry"
            | "geometrycollection" | "line" | "linestring" | "lseg" | "multilinestring"
            | "multipoint" | "multipolygon" | "path" | "point" | "polygon" => Some(Self::Spatial),
            _ => None,
        }
    }
}

/// What a column gets if an insert does not name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnFallback {
    Null,
    Default,
    /// The database always computes the value, and refuses any other.
    Computed,
    /// The insert fails.
    Error,
}
