//! Rows in the format `JSONEachRow`: a JSON object for each row. Columns that it does not name get
//! their defaults.

use crate::base::json;
use crate::sinks::kit::table::{ColumnValue, TableLayout};

/// Appends the line of a row.
pub(super) fn write(values: &[ColumnValue<'_>], layout: &TableLayout, out: &mut Vec<u8>) {
    out.push(b'{');
    let present = layout
        .names()
        .zip(values)
        .filter(|(_, value)| !matches!(value, ColumnValue::Null));
    for (index, (name, value)) in present.enumerate() {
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
