//! The statement that inserts a row, for the table as it is now.

use jetsink_base::json;
use jetsink_disposition::Fault;
use jetsink_sinks_table::{
    BatchRows, ColumnValue, Lookup, RowConverter, RowVersion, TableLayout, quoted,
};
use rusqlite::Statement;
use rusqlite::types::ValueRef;

use super::SqliteSettings;
use super::connection::read_table;
use super::dialect::DIALECT;
use super::error::cannot_use;

/// The SQL, and the conversion of its parameters.
pub(super) struct Insert {
    pub(super) sql: String,
    pub(super) converter: RowConverter,
    pub(super) lookup: Lookup,
    /// Whether the table has a trigger, whose changes can outlast a failed statement.
    pub(super) has_triggers: bool,
    /// The query for the version of a key's row, which says which message has written it.
    version_query: String,
    /// The positions of the key's columns.
    key: Vec<usize>,
    /// SQLite's count of changes to any table's definition, when the table was read.
    schema_version: i64,
}

impl Insert {
    /// Reads and checks the table.
    pub(super) fn new(
        connection: &rusqlite::Connection,
        settings: &SqliteSettings,
    ) -> Result<Self, Fault> {
        let cannot_use = |error| cannot_use(settings, &error);
        let schema_version = schema_version(connection).map_err(cannot_use)?;
        let table = read_table(connection, &settings.table).map_err(cannot_use)?;
        if let Some(missing) = settings.missing(table.as_ref()) {
            return Err(Fault::sink_down(missing.text()));
        }
        let layout = TableLayout::new(&settings.table).for_table(table.as_ref());
        let table = table.unwrap_or_default();
        let name = quoted(&settings.table.table);
        let mut columns = layout.columns_in_sql();
        let placeholder = |position: usize| format!("?{}", position + 1);
        let nulls = placeholder(layout.names().count());
        let mut values = table.values_or_defaults(&layout, |at, _| placeholder(at), &nulls);
        // An existing key is inserted with its `AUTOINCREMENT` number, so that it uses up no new
        // number.
        for counter in table
            .auto_increments_at_risk(&layout)
            .into_iter()
            .map(quoted)
        {
            let same_key = layout
                .key_positions()
                .map(|(index, column)| format!("{} = ?{}", quoted(column), index + 1));
            let same_key = same_key.collect::<Vec<_>>().join(" AND ");
            columns.push_str(&format!(", {counter}"));
            values.push_str(&format!(
                ", (SELECT {counter} FROM {name} WHERE {same_key})"
            ));
        }
        let on_conflict = layout.on_conflict(&name, table.index_for(&layout).unwrap_or_default());
        let has_key = layout
            .key_positions()
            .map(|(_, column)| format!("{} = ?", quoted(column)));
        Ok(Self {
            version_query: format!(
                "SELECT {} FROM {name} WHERE {}",
                layout.version_in_sql(DIALECT.microseconds),
                has_key.collect::<Vec<_>>().join(" AND ")
            ),
            key: layout.key_positions().map(|(index, _)| index).collect(),
            sql: format!("INSERT INTO {name} ({columns}) VALUES ({values}) {on_conflict}"),
            converter: RowConverter::new(&layout, &table, DIALECT.text),
            lookup: Lookup::new(&DIALECT, &name, &layout, &table),
            has_triggers: has_triggers(connection, &settings.table.table).map_err(cannot_use)?,
            schema_version,
        })
    }

    /// The version of the row with the key of these values; `None` for a table without `key`.
    pub(super) fn stored_version(
        &self,
        connection: &rusqlite::Connection,
        values: &[ColumnValue<'_>],
    ) -> rusqlite::Result<Option<RowVersion>> {
        if self.key.is_empty() {
            return Ok(None);
        }
        let mut query = connection.prepare_cached(&self.version_query)?;
        let key = self.key.iter().filter_map(|index| values.get(*index));
        bind(&mut query, key)?;
        let mut rows = query.raw_query();
        Ok(rows.next()?.and_then(|row| {
            let integers: [_; 3] = std::array::from_fn(|column| row.get(column).ok());
            RowVersion::read(&integers)
        }))
    }

    /// Reads the table again if it may have changed. Within a transaction it then stays as it is.
    pub(super) fn refresh(
        &mut self,
        connection: &rusqlite::Connection,
        settings: &SqliteSettings,
    ) -> Result<(), Fault> {
        if schema_version(connection).ok() != Some(self.schema_version) {
            *self = Self::new(connection, settings)?;
        }
        Ok(())
    }
}

/// Inserts one row, which has these converted values. Returns how many rows have changed.
pub(super) fn execute(
    insert: &mut Statement<'_>,
    values: &[ColumnValue<'_>],
    (rows, row): (&BatchRows, usize),
) -> rusqlite::Result<usize> {
    bind(insert, values.iter())?;
    if insert.parameter_count() > values.len() {
        insert.raw_bind_parameter(values.len() + 1, rows.null_list(row))?;
    }
    insert.raw_execute()
}

pub(super) fn bind<'a>(
    statement: &mut Statement<'_>,
    values: impl Iterator<Item = &'a ColumnValue<'a>>,
) -> rusqlite::Result<()> {
    for (index, value) in (1..).zip(values) {
        let json;
        let parameter = match value {
            ColumnValue::Null => ValueRef::Null,
            ColumnValue::Boolean(value) => ValueRef::Integer((*value).into()),
            ColumnValue::Number(number) => numeric(number),
            ColumnValue::Text(text) | ColumnValue::Unchecked(text) | ColumnValue::Json(text) => {
                ValueRef::Text(text.as_bytes())
            }
            ColumnValue::Bytes(bytes) => ValueRef::Blob(bytes),
            ColumnValue::Array(_) | ColumnValue::Map(_) => {
                json = value.to_json();
                ValueRef::Text(&json)
            }
        };
        statement.raw_bind_parameter::<usize, _>(index, parameter)?;
    }
    Ok(())
}

/// The SQL for the value that [`bind`] would pass. Text is in hexadecimal, since it can have a NUL.
pub(super) fn sql_literal(value: &ColumnValue<'_>) -> String {
    let blob = |bytes: &[u8]| {
        let mut digits = Vec::new();
        json::write_hex(bytes, &mut digits);
        format!("x'{}'", String::from_utf8_lossy(&digits))
    };
    let text = |bytes: &[u8]| format!("CAST({} AS TEXT)", blob(bytes));
    match value {
        ColumnValue::Null => "NULL".to_owned(),
        ColumnValue::Boolean(value) => u8::from(*value).to_string(),
        ColumnValue::Number(number) if number.parse::<f64>().is_ok() => number.to_string(),
        ColumnValue::Number(content)
        | ColumnValue::Text(content)
        | ColumnValue::Unchecked(content)
        | ColumnValue::Json(content) => text(content.as_bytes()),
        ColumnValue::Bytes(bytes) => blob(bytes),
        ColumnValue::Array(_) | ColumnValue::Map(_) => text(&value.to_json()),
    }
}

fn numeric(number: &str) -> ValueRef<'_> {
    match (number.parse(), number.parse()) {
        (Ok(integer), _) => ValueRef::Integer(integer),
        (_, Ok(float)) => ValueRef::Real(float),
        _ => ValueRef::Text(number.as_bytes()),
    }
}

fn has_triggers(connection: &rusqlite::Connection, table: &str) -> rusqlite::Result<bool> {
    let sql = "SELECT 1 FROM sqlite_schema WHERE type = 'trigger' AND tbl_name = ?1 COLLATE NOCASE";
    connection.prepare(sql)?.exists([table])
}

fn schema_version(connection: &rusqlite::Connection) -> rusqlite::Result<i64> {
    connection.pragma_query_value(None, "schema_version", |row| row.get(0))
}
