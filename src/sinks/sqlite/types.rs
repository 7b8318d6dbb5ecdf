//! SQLite's names for types (<https://www.sqlite.org/datatype3.html>).

use jetsink_base::value::DataType;
use jetsink_sinks_table::{ColumnType, IntegerRange};

/// The type of a new column in a STRICT table.
pub(super) fn sql_type(data_type: &DataType) -> String {
    let name = match data_type {
        DataType::Integer | DataType::Boolean => "integer",
        DataType::Decimal(_) | DataType::Float => "real",
        DataType::Bytes => "blob",
        DataType::Text
        | DataType::Timestamp
        | DataType::Date
        | DataType::Uuid
        | DataType::Json
        | DataType::Array(_) => "text",
    };
    name.to_owned()
}

/// What a type holds in a STRICT table.
pub(super) fn strict_type(name: &str) -> ColumnType {
    match name.to_ascii_uppercase().as_str() {
        "INT" | "INTEGER" => ColumnType::Integer(IntegerRange::I64),
        "REAL" => ColumnType::Float64,
        "TEXT" => ColumnType::Text,
        "BLOB" => ColumnType::Bytes,
        _ => ColumnType::Other,
    }
}

/// What a type holds in any other table, by SQLite's rules of affinity.
pub(super) fn flexible_type(name: &str, is_key: bool) -> ColumnType {
    let name = name.to_ascii_uppercase();
    let has = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
    let preferred = if has(&["INT"]) {
        ColumnType::Integer(IntegerRange::I64)
    } else if has(&["CHAR", "CLOB", "TEXT"]) {
        return ColumnType::Text;
    } else if has(&["BLOB"]) && !is_key {
        return ColumnType::Bytes;
    } else if has(&["BLOB"]) || name.is_empty() {
        // Existing rows have their key as text, which never equals a blob.
        return ColumnType::Other;
    } else if has(&["REAL", "FLOA", "DOUB"]) {
        ColumnType::Float64
    } else if has(&["BOOL"]) {
        ColumnType::Boolean
    } else if has(&["JSON"]) {
        ColumnType::Json
    } else {
        ColumnType::Other
    };
    ColumnType::Flexible(Box::new(preferred))
}
