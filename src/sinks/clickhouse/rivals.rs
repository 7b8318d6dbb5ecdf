//! For a table with `key`, reads the newest stored version of each key of an insert. ClickHouse
//! stores every row, and does not say which rows lose against a higher version. jetsink needs those
//! versions to notice that a NATS server has lost messages and reuses their sequences.

use std::ops::Range;

use jetsink_sinks_table::{BatchRows, ColumnValue, TableLayout, TableSchema, list, quoted};

use super::dialect::DIALECT;
use super::types::inner_type;
use super::views::write_string;

/// How many rows of other keys the query can return.
const MAX_OTHER_ROWS: usize = 1000;

/// The query for one table.
pub(super) struct VersionQuery {
    /// The position and name of each column of the key whose values an SQL literal gives exactly.
    /// The query cannot filter by the others, so it reads more.
    columns: Vec<(usize, String)>,
}

impl VersionQuery {
    pub(super) fn new(layout: &TableLayout, table: &TableSchema) -> Self {
        let has_literals = |name: &str| {
            let type_name = inner_type(table.type_of(name).unwrap_or_default());
            ["String", "UUID"].contains(&type_name)
                || type_name.trim_start_matches('U').starts_with("Int")
        };
        let columns = layout
            .key_positions()
            .filter(|(_, name)| has_literals(name));
        Self {
            columns: columns.map(|(at, name)| (at, name.to_owned())).collect(),
        }
    }

    /// Appends the key of a row to a list. All values are strings, since an array has one type.
    pub(super) fn write_key(&self, values: &[ColumnValue<'_>], out: &mut Vec<u8>) {
        let is_tuple = self.columns.len() > 1;
        let key = self.columns.iter().filter_map(|(at, _)| values.get(*at));
        for (index, value) in key.enumerate() {
            if !out.is_empty() {
                out.push(b',');
            }
            if is_tuple && index == 0 {
                out.push(b'(');
            }
            write_literal(value, out);
        }
        if is_tuple {
            out.push(b')');
        }
    }

    /// The query for these rows, whose `keys` are listed. `None` for a table without `key`.
    pub(super) fn sql(
        &self,
        table: &str,
        layout: &TableLayout,
        rows: &BatchRows,
        numbers: Range<usize>,
        keys: &[u8],
    ) -> Option<Vec<u8>> {
        let limit = numbers.len() + MAX_OTHER_ROWS;
        let can_outrank = layout.can_outrank(rows, numbers, DIALECT.syntax.time_literal)?;
        let version = layout.version_in_sql(DIALECT.microseconds);
        let mut sql = format!("SELECT {version} FROM {table} WHERE {can_outrank}").into_bytes();
        if !self.columns.is_empty() {
            let names = list(self.columns.iter().map(|(_, name)| name.as_str()));
            sql.extend_from_slice(format!(" AND ({names}) IN [").as_bytes());
            sql.extend_from_slice(keys);
            sql.push(b']');
        }
        let newest = layout.version().into_iter();
        let newest: Vec<_> = newest
            .map(|column| format!("{} DESC", quoted(column)))
            .collect();
        let key = list(layout.unique());
        let order = format!(
            " ORDER BY {} LIMIT 1 BY {key} LIMIT {limit}",
            newest.join(", ")
        );
        sql.extend_from_slice(order.as_bytes());
        Some(sql)
    }

    /// The query for the newest version of each of these rows, after the position of its message.
    /// Each row comes with that position and the literals of its values. `None` if literals cannot
    /// name a key.
    pub(super) fn sql_by_message(
        &self,
        table: &str,
        layout: &TableLayout,
        rows: &[(usize, &[String])],
    ) -> Option<String> {
        if self.columns.len() != layout.key.len() {
            return None;
        }
        let condition = |literals: &[String]| {
            let equations = self.columns.iter().filter_map(|(at, name)| {
                Some(format!("{} = {}", quoted(name), literals.get(*at)?))
            });
            format!("({})", equations.collect::<Vec<_>>().join(" AND "))
        };
        let (conditions, positions): (Vec<_>, Vec<_>) = rows
            .iter()
            .map(|(position, literals)| {
                let condition = condition(literals);
                let position = format!("if({condition}, {position}, -1)");
                (condition, position)
            })
            .unzip();
        Some(format!(
            "SELECT arrayJoin(arrayFilter(at -> at >= 0, [{}])), {} FROM {table} FINAL WHERE {}",
            positions.join(", "),
            layout.version_in_sql(DIALECT.microseconds),
            conditions.join(" OR ")
        ))
    }
}

/// Appends a value as a string, which ClickHouse converts to the type of its column.
pub(super) fn write_literal(value: &ColumnValue<'_>, out: &mut Vec<u8>) {
    match value {
        ColumnValue::Null => out.extend_from_slice(b"NULL"),
        ColumnValue::Boolean(value) => write_string(&[b'0' + u8::from(*value)], out),
        ColumnValue::Number(text)
        | ColumnValue::Text(text)
        | ColumnValue::Unchecked(text)
        | ColumnValue::Json(text) => write_string(text.as_bytes(), out),
        ColumnValue::Bytes(bytes) => write_string(bytes, out),
        ColumnValue::Array(_) | ColumnValue::Map(_) => write_string(&value.to_json(), out),
    }
}
