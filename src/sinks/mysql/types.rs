//! The names of types in MySQL and MariaDB.

use jetsink_base::value::{DataType, Digits};
use jetsink_sinks_table::{ColumnType, DurationKind, IntegerRange, TimeLimits};

/// A type as `SHOW COLUMNS` names it, such as `decimal(7,2) unsigned`.
#[derive(Clone, Copy, Debug)]
pub(super) struct TypeName<'a> {
    pub(super) family: &'a str,
    /// With its brackets; empty if there is none.
    pub(super) size: &'a str,
    is_unsigned: bool,
}

impl<'a> TypeName<'a> {
    pub(super) fn parse(name: &'a str) -> Self {
        let (family, remainder) = name.split_at(name.find(['(', ' ']).unwrap_or(name.len()));
        let (size, attributes) = remainder.split_at(remainder.rfind(')').map_or(0, |end| end + 1));
        Self {
            family,
            size,
            is_unsigned: attributes.contains("unsigned"),
        }
    }

    /// The size if it is one number, or else 0.
    pub(super) fn length(self) -> usize {
        self.size
            .trim_matches(['(', ')'])
            .parse()
            .unwrap_or_default()
    }

    fn integer_range(self) -> Option<IntegerRange> {
        let [negative, positive, unsigned] = match self.family {
            "tinyint" => ["128", "127", "255"],
            "smallint" => ["32768", "32767", "65535"],
            "mediumint" => ["8388608", "8388607", "16777215"],
            "int" => ["2147483648", "2147483647", "4294967295"],
            "bigint" | "bit" => [
                "9223372036854775808",
                "9223372036854775807",
                "18446744073709551615",
            ],
            "year" => ["0", "2155", "2155"],
            _ => return None,
        };
        Some(if self.is_unsigned || self.family == "bit" {
            IntegerRange::new("0", unsigned)
        } else {
            IntegerRange::new(negative, positive)
        })
    }
}

/// The type of a new column.
pub(super) fn sql_type(data_type: &DataType) -> String {
    match data_type {
        DataType::Text | DataType::Json | DataType::Array(_) => "longtext".into(),
        DataType::Integer => "bigint".into(),
        // The largest one. A bare `decimal` has no digits after the point.
        DataType::Decimal(None) => "decimal(65,30)".into(),
        DataType::Decimal(Some(Digits { precision, scale })) => {
            format!("decimal({precision},{scale})")
        }
        DataType::Float => "double".into(),
        DataType::Boolean => "tinyint(1)".into(),
        DataType::Timestamp => "datetime(6)".into(),
        DataType::Date => "date".into(),
        DataType::Uuid => "char(36)".into(),
        DataType::Bytes => "longblob".into(),
    }
}

/// The most bytes that a value of a new column takes within its row. InnoDB moves a text of more
/// than 40 bytes elsewhere if the row is too large.
pub(super) const fn bytes_in_row(data_type: &DataType) -> usize {
    match data_type {
        DataType::Text | DataType::Json | DataType::Array(_) | DataType::Bytes => 42,
        DataType::Uuid => 146,
        DataType::Decimal(_) => 31,
        DataType::Integer | DataType::Float | DataType::Timestamp => 9,
        DataType::Boolean | DataType::Date => 4,
    }
}

/// What a type holds. `boolean` is only another name for `tinyint(1)`, which holds any small
/// integer.
pub(super) fn column_type(name: &str) -> ColumnType {
    let name = TypeName::parse(name);
    match (name.family, Digits::parse(name.size)) {
        ("bit", _) if name.length() == 1 => ColumnType::Boolean,
        // `float(7,2)` rounds like a decimal.
        ("decimal" | "float" | "double", Some(digits)) => ColumnType::Decimal(Some(digits)),
        ("float", None) => ColumnType::Float32,
        ("double", None) => ColumnType::Float64,
        // Neither server reads RFC 3339, so jetsink converts every time.
        ("datetime" | "timestamp", _) => ColumnType::Timestamp(TimeLimits::AS_TEXT),
        ("date", _) => ColumnType::Date(TimeLimits::AS_TEXT),
        ("time", _) => ColumnType::Duration(DurationKind::SignedTime),
        ("uuid", _) => ColumnType::Uuid,
        ("json", _) => ColumnType::Json,
        ("char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext", _) => {
            ColumnType::Text
        }
        ("binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob", _) => {
            ColumnType::Bytes
        }
        _ => name
            .integer_range()
            .map_or(ColumnType::Other, ColumnType::Integer),
    }
}
