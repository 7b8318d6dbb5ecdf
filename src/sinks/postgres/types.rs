//! PostgreSQL's names for types.

use jetsink_base::value::{DataType, Digits};
use jetsink_sinks_table::{
    ColumnType, DurationKind, Elements, IntegerRange, TimeLimits, TimeReader,
};

/// The type of a new column, as `format_type` names it.
pub(super) fn sql_type(data_type: &DataType) -> String {
    match data_type {
        DataType::Text => "text".into(),
        DataType::Integer => "bigint".into(),
        DataType::Decimal(None) => "numeric".into(),
        DataType::Decimal(Some(Digits { precision, scale })) => {
            format!("numeric({precision},{scale})")
        }
        DataType::Float => "double precision".into(),
        DataType::Boolean => "boolean".into(),
        DataType::Timestamp => "timestamp with time zone".into(),
        DataType::Date => "date".into(),
        DataType::Uuid => "uuid".into(),
        DataType::Json => "jsonb".into(),
        DataType::Bytes => "bytea".into(),
        DataType::Array(element) => format!("{}[]", sql_type(element)),
    }
}

/// The most bytes that a value of a new column takes within its row. PostgreSQL moves a value of
/// more than 24 bytes elsewhere if the row is too large.
pub(super) const fn bytes_in_row(data_type: &DataType) -> usize {
    match data_type {
        DataType::Text
        | DataType::Json
        | DataType::Array(_)
        | DataType::Bytes
        | DataType::Decimal(_) => 24,
        DataType::Uuid => 16,
        DataType::Integer
        | DataType::Float
        | DataType::Timestamp
        | DataType::Boolean
        | DataType::Date => 8,
    }
}

/// How many characters a text of this type can have, apart from spaces at its end.
pub(super) fn max_length(name: &str) -> Option<usize> {
    let (name, size) = name.strip_suffix(')')?.split_once('(')?;
    let is_text = matches!(name, "character varying" | "character");
    size.parse().ok().filter(|_| is_text)
}

/// What a type holds. `name` is as `format_type` gives it.
pub(super) fn column_type(name: &str) -> ColumnType {
    // Boxes are the one type whose arrays have another delimiter than the comma.
    if let Some(element) = name.strip_suffix("[]").filter(|element| *element != "box") {
        let column_type = column_type(element);
        // An array of a domain over an array has a spelling of its own.
        if matches!(column_type, ColumnType::Array(_)) {
            return ColumnType::Other;
        }
        return ColumnType::Array(Box::new(Elements {
            column_type,
            nullable: true,
            any_dimensions: true,
        }));
    }
    let (name, size) = name.split_at(name.find('(').unwrap_or(name.len()));
    let digits = size.chars().find_map(|character| character.to_digit(10));
    let times = |reader| TimeLimits {
        reader,
        rounds_to: Some(digits.unwrap_or(6)),
        ..TimeLimits::AS_TEXT
    };
    match name {
        "smallint" => ColumnType::Integer(IntegerRange::I16),
        "integer" => ColumnType::Integer(IntegerRange::I32),
        "bigint" => ColumnType::Integer(IntegerRange::I64),
        "numeric" => ColumnType::Decimal(Digits::parse(size)),
        "real" => ColumnType::Float32,
        "double precision" => ColumnType::Float64,
        "boolean" => ColumnType::Boolean,
        "timestamp with time zone" => ColumnType::Timestamp(times(TimeReader::Strict)),
        "timestamp" if size.ends_with(" with time zone") => {
            ColumnType::Timestamp(times(TimeReader::Strict))
        }
        "timestamp" | "timestamp without time zone" => {
            ColumnType::Timestamp(times(TimeReader::StrictWithoutOffset))
        }
        "date" => ColumnType::Date(times(TimeReader::Strict)),
        "time" | "time without time zone" | "time with time zone" => {
            ColumnType::Duration(DurationKind::TimeOfDay)
        }
        _ if name == "interval" || (name.starts_with("interval ") && name.contains(" to ")) => {
            ColumnType::Duration(DurationKind::Interval)
        }
        _ if name.starts_with("interval ") => ColumnType::Duration(DurationKind::IntervalOfUnit),
        "uuid" => ColumnType::Uuid,
        "json" | "jsonb" => ColumnType::Json,
        "bytea" => ColumnType::Bytes,
        "text" | "character varying" | "character" | "bpchar" | "citext" => ColumnType::Text,
        _ => ColumnType::Other,
    }
}
