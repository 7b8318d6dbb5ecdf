//! The column types that jetsink converts values to. Each database maps its own types to these.

use jetsink_base::value::{DataType, Digits};

use super::convert::time::TimeLimits;

/// The type of a column, or of the elements of an array or a map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ColumnType {
    Integer(IntegerRange),
    /// Without digits, the database rounds and checks the size itself.
    Decimal(Option<Digits>),
    Float32,
    Float64,
    Boolean,
    Timestamp(TimeLimits),
    Date(TimeLimits),
    Duration(DurationKind),
    Uuid,
    Json,
    Array(Box<Elements>),
    Map(Box<Entries>),
    Tuple(Vec<TupleElement>),
    Text,
    Bytes,
    /// A column of SQLite that prefers this type, stores any other value as it is, and turns
    /// numeric text into a number.
    Flexible(Box<Self>),
    /// The database reads the value from its text.
    Other,
}

/// A type for a length of time, or for a time of day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DurationKind {
    Interval,
    /// An interval whose type says what a number counts, such as `interval day`.
    IntervalOfUnit,
    /// From 0 to 24 hours.
    TimeOfDay,
    /// A time of day that can also be negative, or have hundreds of hours.
    SignedTime,
}

/// The elements of an array, or the values of a map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Elements {
    pub column_type: ColumnType,
    pub nullable: bool,
    /// The type leaves open how many dimensions an array has.
    pub any_dimensions: bool,
}

/// The entries of a map of ClickHouse.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entries {
    /// `None` unless the keys are integers.
    pub keys: Option<IntegerRange>,
    pub values: Elements,
}

/// An element of a tuple of ClickHouse.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TupleElement {
    /// Empty if the tuple has no names.
    pub name: String,
    pub column_type: ColumnType,
}

/// The limits of an integer type. They are decimal digits, since they can have 256 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IntegerRange {
    /// The magnitudes of the lowest and the highest value.
    negative: &'static str,
    positive: &'static str,
}

impl IntegerRange {
    pub const I16: Self = Self::new("32768", "32767");
    pub const I32: Self = Self::new("2147483648", "2147483647");
    pub const I64: Self = Self::new("9223372036854775808", "9223372036854775807");

    pub const fn new(negative: &'static str, positive: &'static str) -> Self {
        Self { negative, positive }
    }

    /// Returns how many digits its longest value has.
    pub(super) const fn digits(self) -> usize {
        self.positive.len()
    }

    /// Returns whether the type holds this integer, which has no leading zeros.
    pub(super) fn contains(self, integer: &str) -> bool {
        let (digits, limit) = match integer.strip_prefix('-') {
            Some(digits) => (digits, self.negative),
            None => (integer, self.positive),
        };
        (digits.len(), digits) <= (limit.len(), limit)
    }
}

impl ColumnType {
    /// Returns the column type for a type from the configuration. It applies where the database's
    /// type says too little, as for a timestamp in a text column.
    pub(super) fn declared(data_type: &DataType) -> Self {
        match data_type {
            DataType::Text => Self::Text,
            DataType::Integer => Self::Integer(IntegerRange::I64),
            DataType::Decimal(digits) => Self::Decimal(*digits),
            DataType::Float => Self::Float64,
            DataType::Boolean => Self::Boolean,
            DataType::Timestamp => Self::Timestamp(TimeLimits::AS_TEXT),
            DataType::Date => Self::Date(TimeLimits::AS_TEXT),
            DataType::Uuid => Self::Uuid,
            DataType::Json => Self::Json,
            DataType::Bytes => Self::Bytes,
            DataType::Array(element) => Self::Array(Box::new(Elements {
                column_type: Self::declared(element),
                nullable: true,
                any_dimensions: false,
            })),
        }
    }

    /// Returns the type of the single values within arrays and maps.
    pub(super) fn innermost(&self) -> &Self {
        if let Self::Array(elements) = self {
            elements.column_type.innermost()
        } else if let Self::Map(entries) = self {
            entries.values.column_type.innermost()
        } else {
            self
        }
    }
}
