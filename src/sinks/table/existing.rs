//! An existing table as the database's catalog describes it. Its methods compare the table with a
//! [`TableLayout`], the columns that jetsink writes.

use std::collections::BTreeMap;

use jetsink_base::text::nearest;

use super::column_type::ColumnType;
use super::layout::TableLayout;
use super::normal_form::NormalForm;

/// The columns, indexes and partitioning of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableSchema {
    pub columns: Vec<TableColumn>,
    /// For each NOT NULL column, the `ALTER TABLE` clause that makes it nullable. It is set only
    /// where that clause must repeat the column's whole definition.
    pub allow_null: BTreeMap<String, String>,
    /// What follows the type in each column's definition. It is set only where a change of the
    /// type must repeat it.
    pub column_attributes: BTreeMap<String, String>,
    /// The SQL for those defaults that the catalog describes in another way, as MySQL's does.
    pub defaults_in_sql: BTreeMap<String, String>,
    /// The columns of each unique index.
    pub unique: Vec<Vec<String>>,
    /// Empty if the table has no primary key.
    pub primary_key: Vec<String>,
    /// The columns whose values the database computes from others. In SQLite, `columns` lacks them.
    pub generated_columns: Vec<String>,
    /// The columns that are `GENERATED ALWAYS AS IDENTITY`. An insert can supply their values, but
    /// an update cannot.
    pub identity_columns: Vec<String>,
    /// The columns in which a NULL makes a row different from all others for a unique index.
    pub nullable: Vec<String>,
    /// The columns that each unique index must have, because they decide about the partition. An
    /// expression has an empty name.
    pub partitioned_by: Vec<String>,
    /// Further columns whose types the database cannot change.
    pub fixed_types: Vec<String>,
    /// The auto-increment columns. They use up a number for each row of an `INSERT`, even if that
    /// row only updates an existing row.
    pub auto_increment_columns: Vec<String>,
    /// SQLite's `INTEGER PRIMARY KEY`, which numbers the rows without a counter that could skip.
    pub rowid_alias: Option<String>,
    /// The normalizations of text keys (UUIDs, numbers) for which the table is marked.
    pub normal_forms: Vec<NormalForm>,
}

/// A column of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableColumn {
    pub name: String,
    /// Its type, as the database names it.
    pub type_name: String,
    pub column_type: ColumnType,
    /// The SQL expression of its default.
    pub default: Option<String>,
    /// The column is NOT NULL and has no default.
    pub needs_value: bool,
}

impl TableSchema {
    /// Returns the type of a column.
    pub fn type_of(&self, column: &str) -> Option<&str> {
        self.column(column).map(|found| found.type_name.as_str())
    }

    /// Returns whether a column can be NULL. ClickHouse says so in the type.
    pub(super) fn allows_null(&self, column: &TableColumn) -> bool {
        self.nullable.contains(&column.name) || column.type_name.contains("Nullable(")
    }

    /// Returns the default of a column as a statement can contain it.
    pub(super) fn default_in_sql<'a>(&'a self, column: &'a TableColumn) -> Option<&'a str> {
        let in_sql = self.defaults_in_sql.get(&column.name);
        in_sql.or(column.default.as_ref()).map(String::as_str)
    }

    /// Returns whether the column of this name allows NULL, so that a null never gets its default.
    pub(crate) fn keeps_null(&self, name: &str) -> bool {
        self.column(name)
            .is_some_and(|column| self.allows_null(column))
    }

    /// Returns the SQL for the value of each column: the result of `value` for its position and name, or
    /// the column's default where that applies. `nulls` is the SQL for the row's `null_list`.
    pub fn values_or_defaults(
        &self,
        layout: &TableLayout,
        value: impl Fn(usize, &str) -> String,
        nulls: &str,
    ) -> String {
        let values = layout.names().enumerate().map(|(position, name)| {
            let value = value(position, name);
            let column = self.column(name).filter(|_| layout.uses_default(name));
            match column.and_then(|column| self.default_in_sql(column)) {
                Some(default) if self.keeps_null(name) => format!(
                    "coalesce({value}, CASE WHEN {nulls} NOT LIKE '%({position})%' THEN ({default}) END)"
                ),
                Some(default) => format!("coalesce({value}, ({default}))"),
                None => value,
            }
        });
        values.collect::<Vec<_>>().join(", ")
    }

    /// Returns the auto-increment columns whose numbers the updates of a key would use up.
    pub fn auto_increments_at_risk(&self, layout: &TableLayout) -> Vec<&str> {
        let is_written = |name: &str| {
            layout
                .names()
                .any(|written| written.eq_ignore_ascii_case(name))
        };
        let auto_increment_columns = self.auto_increment_columns.iter().map(String::as_str);
        auto_increment_columns
            .filter(|name| !layout.key.is_empty() && !is_written(name))
            .collect()
    }

    /// Returns the column of exactly this name, or else one whose name differs only in case.
    pub(super) fn column(&self, name: &str) -> Option<&TableColumn> {
        let exact = self.columns.iter().find(|column| column.name == name);
        exact.or_else(|| {
            self.columns
                .iter()
                .find(|column| column.name.eq_ignore_ascii_case(name))
        })
    }

    /// Returns a column of the unique index that can be NULL. NULLs never conflict, so the index
    /// would not recognize the redelivery of a message without that value.
    pub fn nullable_in_index(&self, layout: &TableLayout) -> Option<&str> {
        let always_set = layout.unique();
        let may_be_null = |name: &&String| {
            self.nullable.contains(name)
                && !always_set.iter().any(|set| set.eq_ignore_ascii_case(name))
        };
        self.index_for(layout)?
            .iter()
            .find(may_be_null)
            .map(String::as_str)
    }

    /// Returns the column that a misspelt name probably means.
    pub(super) fn similar(&self, name: &str) -> Option<&str> {
        let names = self.columns.iter().map(|column| column.name.as_str());
        nearest(name, names, name.len() / 3)
    }

    /// Returns the smallest unique index by which the database recognizes a redelivered message, or
    /// with the setting `key` the row of a key.
    ///
    /// Without `key`, the index may have further columns that jetsink writes. A partitioned table
    /// needs its partition column in each unique index, and a redelivery has the same value there.
    pub fn index_for(&self, layout: &TableLayout) -> Option<&[String]> {
        let is_in = |names: &[String], name: &str| {
            names.iter().any(|other| other.eq_ignore_ascii_case(name))
        };
        let written: Vec<_> = layout.names().map(str::to_owned).collect();
        let wanted = layout.unique();
        let fits = |index: &&Vec<String>| {
            wanted.iter().all(|name| is_in(index, name))
                && index.iter().all(|name| is_in(&written, name))
                && (layout.key.is_empty() || index.len() == wanted.len())
        };
        self.unique
            .iter()
            .filter(fits)
            .min_by_key(|index| index.len())
            .map(Vec::as_slice)
    }
}
