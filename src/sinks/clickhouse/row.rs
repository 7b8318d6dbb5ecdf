//! Rows in the format `JSONEachRow`: a JSON object for each row. Columns that it does not name get
//! their defaults.

use jetsink_base::json;
use jetsink_sinks_table::{BatchRows, ColumnValue, Lack, TableLayout, TableSchema};

/// Returns the positions of the `Nullable` columns that would get a default in place of a NULL.
pub(super) fn nullable_with_default(layout: &TableLayout, table: &TableSchema) -> Vec<usize> {
    let has_default = |name: &str| {
        table.columns.iter().any(|column| {
            let type_name = column.type_name.trim_start_matches("LowCardinality(");
            column.name == name && column.default.is_some() && type_name.starts_with("Nullable(")
        })
    };
    let names = layout.names().enumerate();
    names
        .filter_map(|(position, name)| has_default(name).then_some(position))
        .collect()
}

/// Appends the line of a row, which has these converted values.
pub(super) fn write(
    values: &[ColumnValue<'_>],
    (rows, row): (&BatchRows, usize),
    layout: &TableLayout,
    nullable_with_default: &[usize],
    out: &mut Vec<u8>,
) {
    out.push(b'{');
    let needs_null = |position: usize, name: &str| {
        nullable_with_default.contains(&position)
            && (!layout.uses_default(name)
                || rows.lacking(row, Lack::Null).any(|null| null == position))
    };
    let columns = layout.names().zip(values).enumerate();
    let written = columns.filter(|(position, (name, value))| {
        !matches!(value, ColumnValue::Null) || needs_null(*position, name)
    });
    for (index, (_, (name, value))) in written.enumerate() {
        if index > 0 {
            out.push(b',');
        }
        json::write_string(name, out);
        out.push(b':');
        match value {
            // `Bool` and the integer types both read these.
            ColumnValue::Boolean(value) => out.push(b'0' + u8::from(*value)),
            ColumnValue::Null
            | ColumnValue::Number(_)
            | ColumnValue::Text(_)
            | ColumnValue::Unchecked(_)
            | ColumnValue::Json(_)
            | ColumnValue::Bytes(_)
            | ColumnValue::Array(_)
            | ColumnValue::Map(_) => value.write_json(out),
        }
    }
    out.extend_from_slice(b"}\n");
}
