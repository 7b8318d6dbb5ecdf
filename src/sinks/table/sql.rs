//! The SQL that the databases share: quoting, and the statements for a table.

use jetsink_base::value::DataType;

use super::dialect::Dialect;
use super::existing::TableSchema;
use super::layout::{ColumnSource, LayoutColumn, TableLayout};

impl Dialect<'_> {
    /// Returns the SQL that creates the table. A configured column gets the type that it has in the
    /// existing table `old`, or else the declared one, or else the text type.
    pub fn create(&self, name: &str, layout: &TableLayout, old: Option<&TableSchema>) -> String {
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
    pub fn new_column_types<'l>(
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
    pub fn on_conflict(&self, name: &str, index: &[String]) -> String {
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
    pub(crate) fn has_rows(&self, name: &str, stream: &str) -> String {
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
    pub(crate) fn count_messages(&self, name: &str, condition: &str) -> String {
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
    pub fn columns_in_sql(&self) -> String {
        list(self.names())
    }
}

/// Quotes the names, and joins them with commas.
pub fn list<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    names.into_iter().map(quoted).collect::<Vec<_>>().join(", ")
}

/// Quotes an SQL identifier.
pub fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Quotes each part of a table name such as `schema.table`.
pub fn qualified(name: &str) -> String {
    name.split('.').map(quoted).collect::<Vec<_>>().join(".")
}

/// Quotes a text as an SQL string. It does not escape backslashes, which NATS does not allow in
/// names.
pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
