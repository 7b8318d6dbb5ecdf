//! An `INSERT` that takes each column as an array of texts, and stores what `COPY` would store.

use std::collections::HashMap;
use std::error::Error;
use std::fmt;
use std::ops::Range;

use bytes::{BufMut as _, BytesMut};
use jetsink_disposition::Refusal;
use jetsink_sinks_table::{BatchRows, ColumnValue, RowConverter, TableLayout, literal, qualified};
use tokio_postgres::types::{IsNull, ToSql, Type, to_sql_checked};

use super::copy_text::write_input_text;

/// A statement gets about this many bytes. The server is slower with much larger arrays.
const STATEMENT_BYTES: usize = 256 << 10;
/// Only a transaction that has checked the table has this setting. So the statement stores nothing
/// if it runs behind a failed `COMMIT`, where it would commit by itself.
const ENABLED: &str = "jetsink.array_insert";
/// The settings that write a statement's parameters, and so the payloads, to the server's log. Each
/// has the values with which it does not.
const PARAMETER_LOGGING: &str = "('log_statement', '{none,ddl}'::text[]), \
    ('log_min_duration_statement', '{-1}'), ('log_min_duration_sample', '{-1}'), \
    ('log_transaction_sample_rate', '{0}'), ('auto_explain.log_min_duration', '{-1}')";

/// The SQL for one table.
pub(super) struct ArrayInsert {
    /// Lets `sql` insert rows in this transaction, and returns one row if the table still suits it.
    pub(super) enable: String,
    pub(super) sql: String,
}

impl ArrayInsert {
    /// `casts` has the result of [`casts_query`]. `None` if it lacks a column.
    pub(super) fn new(
        name: &str,
        layout: &TableLayout,
        casts: &HashMap<String, String>,
    ) -> Option<Self> {
        let value = |(column, number): (&str, usize)| {
            Some(format!("CAST(unnest(${number}) AS {})", casts.get(column)?))
        };
        let values: Option<Vec<_>> = layout.names().zip(1..).map(value).collect();
        Some(Self {
            enable: format!(
                "SELECT set_config('{ENABLED}', 'on', true) {}",
                from_suitable_table(name)
            ),
            sql: format!(
                "INSERT INTO {} ({}) OVERRIDING SYSTEM VALUE SELECT {} \
                 WHERE current_setting('{ENABLED}', true) = 'on'",
                qualified(name),
                layout.columns_in_sql(),
                values?.join(", ")
            ),
        })
    }
}

/// The query for the columns whose values can be cast from text, each with its type.
///
/// A cast to a type with a length would cut a long text, so the type has none, and the assignment
/// checks the length. A domain can hide a length, an interval's fields change how it is read, and an
/// extension can define its own cast.
pub(super) fn casts_query(name: &str) -> String {
    format!(
        "SELECT 'cast', attname, format_type(atttypid, -1) FROM pg_attribute
            JOIN pg_type ON pg_type.oid = atttypid
            WHERE attrelid = (SELECT oid {})
            AND (typtype = 'e' OR typtype = 'b' AND typnamespace = 'pg_catalog'::regnamespace)
            AND (atttypmod < 0 OR typname NOT IN ('interval', '_interval'))",
        from_suitable_table(name)
    )
}

/// The end of a query that finds the table only if it suits these inserts. Unlike `COPY`, `INSERT`
/// obeys rules and can be logged with its values. The `COMMIT` of a serializable transaction often
/// fails, and must have no requests behind it.
fn from_suitable_table(name: &str) -> String {
    format!(
        "FROM pg_class WHERE oid = to_regclass({}) AND NOT relhasrules
            AND current_setting('transaction_isolation') <> 'serializable'
            AND current_setting('pgaudit.log_parameter', true) IS DISTINCT FROM 'on'
            AND coalesce(current_setting('log_parameter_max_length_on_error', true), '0') = '0'
            AND NOT EXISTS (SELECT FROM (VALUES {PARAMETER_LOGGING}) logging (name, harmless)
                WHERE current_setting(name, true) <> ALL (harmless))",
        literal(&qualified(name))
    )
}

/// Takes the rows for one statement from `pending`, and returns an array for each column. `None`
/// after the last row.
pub(super) fn next_arrays(
    converter: &RowConverter,
    rows: &BatchRows,
    pending: &mut Range<usize>,
) -> Option<Result<Vec<TextArray>, Refusal>> {
    let mut arrays: Vec<TextArray> = Vec::new();
    let mut values = Vec::new();
    let mut bytes = 0;
    while bytes < STATEMENT_BYTES
        && let Some(row) = pending.next()
    {
        if let Err(refusal) = converter.convert(rows, row, &mut values) {
            pending.start = pending.end;
            return Some(Err(refusal));
        }
        arrays.resize_with(values.len(), TextArray::default);
        for (array, value) in arrays.iter_mut().zip(&values) {
            bytes += array.push(value);
        }
    }
    (!arrays.is_empty()).then_some(Ok(arrays))
}

/// A `text[]` in the binary format, which needs no escapes.
#[derive(Default)]
pub(super) struct TextArray {
    /// Each element as its length and its bytes. NULL has the length -1.
    elements: Vec<u8>,
    length: i32,
}

impl TextArray {
    /// Appends a value, and returns its size.
    fn push(&mut self, value: &ColumnValue<'_>) -> usize {
        let start = self.elements.len();
        self.length += 1;
        self.elements.put_i32(-1);
        if *value != ColumnValue::Null {
            let text_start = self.elements.len();
            write_input_text(value, &mut self.elements);
            let length = i32::try_from(self.elements.len() - text_start).unwrap_or(i32::MAX);
            let mut prefix = self.elements.get_mut(start..).unwrap_or_default();
            prefix.put_i32(length);
        }
        self.elements.len() - start
    }
}

impl ToSql for TextArray {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        const DIMENSIONS: i32 = 1;
        const MAY_HAVE_NULLS: i32 = 1;
        const FIRST_INDEX: i32 = 1;
        out.put_i32(DIMENSIONS);
        out.put_i32(MAY_HAVE_NULLS);
        out.put_u32(Type::TEXT.oid());
        out.put_i32(self.length);
        out.put_i32(FIRST_INDEX);
        out.put_slice(&self.elements);
        Ok(IsNull::No)
    }

    fn accepts(data_type: &Type) -> bool {
        *data_type == Type::TEXT_ARRAY
    }

    to_sql_checked!();
}

/// Shows no value, since the client library can log its parameters.
impl fmt::Debug for TextArray {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("TextArray")
    }
}
