//! The SQL that the databases share: their dialects, and the statements for a table.

use super::column_type::ColumnType;
use super::convert::TextRules;
use super::deletes::Replacement;
use super::existing::TableSchema;
use super::layout::{ColumnSource, LayoutColumn, TableLayout};
use super::normal_form::KeySyntax;
use crate::base::value::DataType;

/// The type names, the syntax and the abilities of one database.
#[derive(Clone, Copy, Debug)]
pub(in crate::sinks) struct Dialect<'a> {
    /// The type for sequences.
    pub(in crate::sinks) number: &'static str,
    /// The type for times.
    pub(in crate::sinks) time: &'static str,
    /// The type for headers and payloads.
    pub(in crate::sinks) json: &'static str,
    /// Returns the SQL type for a configured type. The second argument says whether the column can
    /// be NULL.
    pub(in crate::sinks) sql_type: fn(&DataType, bool) -> String,
    /// Parses an SQL type name, such as a result of `sql_type`.
    pub(in crate::sinks) column_type: fn(&str) -> ColumnType,
    pub(in crate::sinks) text: TextRules,
    /// The SQL after the column definitions of a new table, with a comma before it.
    pub(in crate::sinks) more_columns: &'a str,
    /// The SQL after the closing bracket of `CREATE TABLE`.
    pub(in crate::sinks) ending: &'a str,
    /// Whether a type keeps each sequence and compares it as a number. Otherwise jetsink would take
    /// new messages for old ones.
    pub(in crate::sinks) is_number: fn(&str) -> bool,
    /// Whether a type keeps the microseconds of a time.
    pub(in crate::sinks) is_time: fn(&str) -> bool,
    /// Whether `ALTER COLUMN` can change a column. SQLite and MySQL cannot do that.
    pub(in crate::sinks) can_change_types: bool,
    /// Whether the case of a quoted name matters.
    pub(in crate::sinks) is_case_sensitive: bool,
    /// When the new row of a key replaces the old row.
    pub(in crate::sinks) replacement: Replacement,
    pub(in crate::sinks) syntax: Syntax,
}

/// The details in which a database departs from common SQL.
#[derive(Clone, Copy, Debug)]
pub(in crate::sinks) struct Syntax {
    /// The type for a column without a declared one.
    pub(in crate::sinks) text: &'static str,
    /// The type for a column of the unique index, from its usual type. The second argument says how
    /// many columns of the index can be long.
    pub(in crate::sinks) key_type: fn(String, usize) -> String,
    /// New indexes are left for the database to name, since it can refuse a long name.
    pub(in crate::sinks) names_indexes: bool,
    /// A `DELETE` can read its table only through a derived table.
    pub(in crate::sinks) deletes_need_derived_table: bool,
    /// The change of a column's type must say how to convert its values.
    pub(in crate::sinks) new_types_need_cast: bool,
    pub(in crate::sinks) keys: KeySyntax,
}

impl Syntax {
    pub(in crate::sinks) const STANDARD: Self = Self {
        text: "text",
        key_type: |usual, _| usual,
        names_indexes: false,
        deletes_need_derived_table: false,
        new_types_need_cast: false,
        keys: KeySyntax::STANDARD,
    };
}

impl Dialect<'_> {
    /// Returns the SQL that creates the table. A configured column gets the type that it has in the
    /// existing table `old`, or else the declared one, or else the text type.
    pub(in crate::sinks) fn create(
        &self,
        name: &str,
        layout: &TableLayout,
        old: Option<&TableSchema>,
    ) -> String {
        let needed: Vec<_> = layout
            .unique()
            .into_iter()
            .chain(layout.version())
            .collect();
        let definition = |column: &LayoutColumn| {
            let is_needed = needed.contains(&column.name.as_str());
            let is_configured = matches!(
                column.source,
                ColumnSource::Path(_) | ColumnSource::Computed(_)
            );
            match old.and_then(|old| old.type_of(&column.name)) {
                Some(type_name) if is_configured => (type_name.to_owned(), is_needed),
                Some(_) | None => {
                    let is_required =
                        is_needed || (column.options.required && !layout.delete_clears(column));
                    (self.new_type(column, layout, !is_required), is_required)
                }
            }
        };
        // The marks are named constraints that record how jetsink spells the values of the key.
        let marks = self.marks(layout, |column| definition(column).0);
        let columns = layout.columns.iter().map(|column| {
            let (type_name, is_required) = definition(column);
            let null = if is_required { " NOT NULL" } else { "" };
            format!("{} {type_name}{null}", quoted(&column.name))
        });
        let columns = columns.collect::<Vec<_>>().join(", ");
        let key = list(layout.unique());
        let Self {
            more_columns,
            ending,
            ..
        } = self;
        format!(
            "CREATE TABLE {name} ({columns}{more_columns}{marks}, PRIMARY KEY ({key})){ending};"
        )
    }

    /// Returns the name and the SQL type of each column of a new table.
    #[cfg(feature = "postgres")]
    pub(in crate::sinks) fn new_column_types<'l>(
        &self,
        layout: &'l TableLayout,
    ) -> impl Iterator<Item = (&'l str, String)> {
        let columns = layout.columns.iter();
        columns.map(move |column| (column.name.as_str(), self.new_type(column, layout, true)))
    }

    /// Returns the SQL type for a new column, adapted for indexing if the column is in the unique
    /// index.
    pub(super) fn new_type(
        &self,
        column: &LayoutColumn,
        layout: &TableLayout,
        nullable: bool,
    ) -> String {
        let usual = self.type_for(column, nullable);
        if layout.unique().contains(&column.name.as_str()) {
            (self.syntax.key_type)(usual, layout.long_key_columns())
        } else {
            usual
        }
    }

    /// Returns the usual type of a column.
    pub(super) fn type_for(&self, column: &LayoutColumn, nullable: bool) -> String {
        match (&column.source, column.options.declared_type()) {
            (ColumnSource::StreamSequence | ColumnSource::ItemIndex, _) => self.number.to_owned(),
            (ColumnSource::Deleted, _) => (self.sql_type)(&DataType::Boolean, false),
            (ColumnSource::Timestamp | ColumnSource::StreamCreated, _) => self.time.to_owned(),
            (ColumnSource::Stream, _)
            | (ColumnSource::Path(_) | ColumnSource::Computed(_), None) => {
                self.syntax.text.to_owned()
            }
            (ColumnSource::Headers | ColumnSource::Payload, None) => self.json.to_owned(),
            (_, Some(declared)) => (self.sql_type)(&declared, nullable),
        }
    }
}

impl TableLayout {
    /// Returns the `ON CONFLICT` clause of an insert into the table `name`, whose unique index has
    /// the columns `index`. A stored message changes nothing, and with `key` only a newer message
    /// replaces a row.
    pub(in crate::sinks) fn on_conflict(&self, name: &str, index: &[String]) -> String {
        let target = list(index.iter().map(String::as_str));
        if self.key.is_empty() {
            return format!("ON CONFLICT ({target}) DO NOTHING");
        }
        let changes: Vec<_> = self
            .names()
            .map(quoted)
            .map(|column| format!("{column} = excluded.{column}"))
            .collect();
        let version = |row: &str| {
            let columns: Vec<_> = self
                .precedence()
                .into_iter()
                .map(|column| format!("{row}.{}", quoted(column)))
                .collect();
            columns.join(", ")
        };
        format!(
            // A row that was there before jetsink has no version, and every message is newer.
            "ON CONFLICT ({target}) DO UPDATE SET {} WHERE (({}) >= ({})) IS NOT TRUE",
            changes.join(", "),
            version(name),
            version("excluded")
        )
    }

    /// Returns a query that tells whether jetsink has written into the table `name`.
    pub(in crate::sinks) fn has_rows(&self, name: &str, stream: &str) -> String {
        let condition = match self.column_of(&ColumnSource::Stream) {
            Some(column) => format!("{} = {}", quoted(column), literal(stream)),
            None => format!(
                "{} IS NOT NULL",
                list(self.column_of(&ColumnSource::StreamCreated))
            ),
        };
        format!("SELECT EXISTS (SELECT 1 FROM {name} WHERE {condition})")
    }

    /// Returns the query that counts the messages whose rows in the table `name` match the
    /// condition.
    pub(in crate::sinks) fn count_messages(&self, name: &str, condition: &str) -> String {
        let counted = if self.has_items() {
            format!(
                "DISTINCT {}",
                list(self.column_of(&ColumnSource::StreamSequence))
            )
        } else {
            "*".to_owned()
        };
        format!("SELECT count({counted}) FROM {name} WHERE {condition}")
    }

    /// Returns the quoted column names, separated by commas.
    pub(in crate::sinks) fn columns_in_sql(&self) -> String {
        list(self.names())
    }
}

/// Quotes the names, and joins them with commas.
pub(in crate::sinks) fn list<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    names.into_iter().map(quoted).collect::<Vec<_>>().join(", ")
}

/// Quotes an SQL identifier.
pub(in crate::sinks) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Quotes each part of a table name such as `schema.table`.
pub(in crate::sinks) fn qualified(name: &str) -> String {
    name.split('.').map(quoted).collect::<Vec<_>>().join(".")
}

/// Quotes a text as an SQL string. It does not escape backslashes, which NATS does not allow in
/// names.
pub(in crate::sinks) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
