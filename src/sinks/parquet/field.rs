//! The columns of a Parquet file, and their types.

use std::fmt;

use jetsink_base::value::{DataType, Digits};
use jetsink_sinks_table::{ColumnType, DurationKind, Elements, IntegerRange, TimeLimits};

/// The most digits of a decimal in Iceberg, and in most readers of Parquet.
pub(super) const MAX_PRECISION: u8 = 38;
/// The size of a `decimal` that is declared without one.
const DEFAULT_DIGITS: Digits = Digits {
    precision: MAX_PRECISION,
    scale: 9,
};

/// A column, or the element of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParquetField {
    pub name: String,
    /// Iceberg finds a column by this number instead of its name.
    pub id: Option<i32>,
    pub kind: Type,
    pub is_required: bool,
}

/// The type of a field. Times have microseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Type {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Decimal(Digits),
    Date,
    /// A time of day.
    Time,
    /// Without a time zone. It holds the time in UTC.
    Timestamp,
    TimestampUtc,
    Uuid,
    Text,
    Bytes,
    List(Box<ParquetField>),
}

impl ParquetField {
    pub fn optional(name: &str, kind: Type) -> Self {
        Self {
            name: name.to_owned(),
            id: None,
            kind,
            is_required: false,
        }
    }

    pub fn required(name: &str, kind: Type) -> Self {
        Self {
            is_required: true,
            ..Self::optional(name, kind)
        }
    }
}

impl Type {
    /// Returns the type of a new column that has this type in the configuration.
    pub(super) fn declared(data_type: &DataType) -> Self {
        match data_type {
            DataType::Text | DataType::Json => Self::Text,
            // The sinks refuse this size. An export of a database's columns keeps the digits.
            DataType::Decimal(Some(digits)) if digits.precision > MAX_PRECISION => Self::Text,
            DataType::Decimal(digits) => Self::Decimal(digits.unwrap_or(DEFAULT_DIGITS)),
            DataType::Integer => Self::Long,
            DataType::Float => Self::Double,
            DataType::Boolean => Self::Boolean,
            DataType::Timestamp => Self::TimestampUtc,
            DataType::Date => Self::Date,
            DataType::Uuid => Self::Uuid,
            DataType::Bytes => Self::Bytes,
            DataType::Array(element) => Self::list_of(Self::declared(element)),
        }
    }

    /// Returns a list whose elements can be NULL.
    pub(super) fn list_of(element: Self) -> Self {
        Self::List(Box::new(ParquetField::optional("element", element)))
    }

    /// Returns the type of the single values within lists.
    pub(super) fn innermost(&self) -> &Self {
        if let Self::List(element) = self {
            element.kind.innermost()
        } else {
            self
        }
    }

    /// Returns the type to which values are converted for this field. `declared` is the configured
    /// type, which tells a list of JSON from a list of text.
    pub(super) fn storage(&self, declared: &DataType) -> ColumnType {
        match self {
            Self::Boolean => ColumnType::Boolean,
            Self::Int => ColumnType::Integer(IntegerRange::I32),
            Self::Long => ColumnType::Integer(IntegerRange::I64),
            Self::Float => ColumnType::Float32,
            Self::Double => ColumnType::Float64,
            Self::Decimal(digits) => ColumnType::Decimal(Some(*digits)),
            Self::Date => ColumnType::Date(TimeLimits::AS_TEXT),
            Self::Time => ColumnType::Duration(DurationKind::TimeOfDay),
            Self::Timestamp | Self::TimestampUtc => ColumnType::Timestamp(TimeLimits::AS_TEXT),
            Self::Uuid => ColumnType::Uuid,
            Self::Text => ColumnType::Text,
            Self::Bytes => ColumnType::Bytes,
            Self::List(element) => {
                let holds_json = element.kind == Self::Text
                    && matches!(declared, DataType::Array(inner) if **inner == DataType::Json);
                ColumnType::Array(Box::new(Elements {
                    column_type: if holds_json {
                        ColumnType::Json
                    } else {
                        element.kind.storage(declared)
                    },
                    nullable: !element.is_required,
                    any_dimensions: false,
                }))
            }
        }
    }
}

/// Uses the names of the setting `type` where possible.
impl fmt::Display for Type {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Boolean => "boolean",
            Self::Int => "32-bit integer",
            Self::Long => "integer",
            Self::Float => "32-bit float",
            Self::Double => "float",
            Self::Decimal(Digits { precision, scale }) => {
                return write!(formatter, "decimal({precision},{scale})");
            }
            Self::Date => "date",
            Self::Time => "time of day",
            Self::Timestamp => "timestamp without zone",
            Self::TimestampUtc => "timestamp",
            Self::Uuid => "uuid",
            Self::Text => "text",
            Self::Bytes => "bytes",
            Self::List(element) => return write!(formatter, "{}[]", element.kind),
        })
    }
}
