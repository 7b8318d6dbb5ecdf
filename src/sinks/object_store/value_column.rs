//! Parquet columns that are configured with the key `value`. They have five types, and convert
//! fewer values than columns with `from`. Stored objects rely on these types and conversions, so
//! neither changes.

use jetsink_base::value::DataType;
use jetsink_disposition::Refusal;
use jetsink_message::record::{FieldPath, JsonBody, Record};
use jetsink_sinks_parquet::{Cell, Type};
use jiff::civil::date;
use jiff::fmt::temporal::Pieces;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A column that is written with `value`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Column {
    /// The field path of the value.
    pub(crate) value: FieldPath,
    /// The type of the column. A message with a value of another type is rejected.
    #[serde(default, rename = "type")]
    pub(crate) kind: ColumnType,
}

/// The type of a column that is written with `value`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ColumnType {
    /// Text.
    #[default]
    Text,
    /// A whole number with 64 bits.
    Integer,
    /// A number.
    Double,
    /// True or false.
    Boolean,
    /// A time in the form of RFC 3339.
    Time,
}

impl ColumnType {
    pub(super) const fn stored_as(self) -> Type {
        match self {
            Self::Text => Type::Text,
            Self::Integer => Type::Long,
            Self::Double => Type::Double,
            Self::Boolean => Type::Boolean,
            Self::Time => Type::TimestampUtc,
        }
    }

    /// The same type for a column with `from`.
    pub(super) const fn data_type(self) -> DataType {
        match self {
            Self::Text => DataType::Text,
            Self::Integer => DataType::Integer,
            Self::Double => DataType::Float,
            Self::Boolean => DataType::Boolean,
            Self::Time => DataType::Timestamp,
        }
    }

    const fn in_words(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Integer => "a whole number in plain digits (type integer)",
            Self::Double => "a number (type double)",
            Self::Boolean => "true or false (type boolean)",
            Self::Time => "a time in the form of RFC 3339 (type time)",
        }
    }
}

impl Column {
    /// The value of a message. The refusal shows nothing of it.
    pub(super) fn read<'a>(
        &self,
        name: &str,
        record: &'a Record,
        body: &JsonBody<'a>,
    ) -> Result<Cell, Refusal> {
        let mut text = String::new();
        if !self.value.write_with(record, body, &mut text) {
            return Ok(Cell::Null);
        }
        let cell = match self.kind {
            ColumnType::Text => Some(Cell::Bytes(text.into())),
            ColumnType::Integer => text.parse().ok().map(Cell::Long),
            ColumnType::Double => text
                .parse()
                .ok()
                .filter(|number: &f64| number.is_finite())
                .map(Cell::Double),
            ColumnType::Boolean => text.parse().ok().map(Cell::Boolean),
            ColumnType::Time => microseconds(&text).map(Cell::Long),
        };
        cell.ok_or_else(|| {
            Refusal::by_sink(format!(
                "the value for column {name} is not {}",
                self.kind.in_words()
            ))
        })
    }
}

/// Reads a time with its offset, as microseconds since 1970. Producers send the years 1 and 9999
/// for "never", which nanoseconds in 64 bits cannot hold.
fn microseconds(text: &str) -> Option<i64> {
    let pieces = Pieces::parse(text).ok()?;
    let local = pieces
        .date()
        .to_datetime(pieces.time()?)
        .duration_since(date(1970, 1, 1).into());
    Some(
        i64::try_from(local.as_micros()).ok()?
            - i64::from(pieces.to_numeric_offset()?.seconds()) * 1_000_000,
    )
}
