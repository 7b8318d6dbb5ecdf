//! The types that a configuration can declare for a column. Each database has its own name for them.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The most digits of a decimal that every database supports.
const MAX_PRECISION: u8 = 76;

/// A declared type, such as `integer`, `decimal(12,2)` or `text[]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataType {
    Text,
    Integer,
    Decimal(Option<Digits>),
    Float,
    Boolean,
    Timestamp,
    Date,
    Uuid,
    Json,
    Bytes,
    Array(Box<Self>),
}

/// The size of a decimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digits {
    /// All digits.
    pub precision: u8,
    /// The digits after the point.
    pub scale: u8,
}

/// A text that names no type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("is not a column type")]
pub struct UnknownType;

impl DataType {
    /// The remedy for an [`UnknownType`].
    pub(crate) const CHOICES: &str = "write text, integer, decimal, decimal(12,2), float, boolean, \
        timestamp, date, uuid, json or bytes, with [] behind it for an array; for another type, \
        create the table yourself and leave type out";

    /// Also reads the usual names of SQL.
    fn scalar(name: &str) -> Option<Self> {
        Some(match name {
            "text" | "string" | "varchar" => Self::Text,
            "integer" | "int" | "bigint" | "int64" => Self::Integer,
            "decimal" | "numeric" => Self::Decimal(None),
            "float" | "double" | "double precision" | "float64" => Self::Float,
            "boolean" | "bool" => Self::Boolean,
            "timestamp" | "timestamptz" | "datetime" => Self::Timestamp,
            "date" => Self::Date,
            "uuid" => Self::Uuid,
            "json" | "jsonb" => Self::Json,
            "bytes" | "bytea" | "blob" => Self::Bytes,
            _ => {
                let size = name
                    .strip_prefix("decimal")
                    .or_else(|| name.strip_prefix("numeric"))?;
                Self::Decimal(Some(Digits::parse(size)?))
            }
        })
    }
}

impl Digits {
    /// Reads `(12, 2)` or `(12)`.
    pub fn parse(text: &str) -> Option<Self> {
        let inner = text.trim().strip_prefix('(')?.strip_suffix(')')?;
        let (precision, scale) = inner.split_once(',').unwrap_or((inner, "0"));
        let precision = precision.trim().parse().ok()?;
        let scale = scale.trim().parse().ok()?;
        let is_valid = (1..=MAX_PRECISION).contains(&precision) && scale <= precision;
        is_valid.then_some(Self { precision, scale })
    }
}

impl FromStr for DataType {
    type Err = UnknownType;

    fn from_str(text: &str) -> Result<Self, UnknownType> {
        let name = text.trim().to_ascii_lowercase();
        match name.strip_suffix("[]") {
            Some(element) => Self::scalar(element).map(|element| Self::Array(Box::new(element))),
            None => Self::scalar(&name),
        }
        .ok_or(UnknownType)
    }
}

impl fmt::Display for DataType {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Text => "text",
            Self::Integer => "integer",
            Self::Decimal(None) => "decimal",
            Self::Decimal(Some(Digits { precision, scale })) => {
                return write!(formatter, "decimal({precision},{scale})");
            }
            Self::Float => "float",
            Self::Boolean => "boolean",
            Self::Timestamp => "timestamp",
            Self::Date => "date",
            Self::Uuid => "uuid",
            Self::Json => "json",
            Self::Bytes => "bytes",
            Self::Array(element) => return write!(formatter, "{element}[]"),
        })
    }
}

impl Serialize for DataType {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for DataType {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_are_read_in_their_usual_spellings() {
        for (written, usual) in [
            ("BIGINT", "integer"),
            ("numeric(10, 2)", "decimal(10,2)"),
            ("decimal(5)", "decimal(5,0)"),
            ("timestamptz[]", "timestamp[]"),
        ] {
            assert_eq!(written.parse::<DataType>().unwrap().to_string(), usual);
        }
        for wrong in ["", "int[][]", "decimal(2,3)", "decimal(0)", "text; DROP"] {
            assert_eq!(wrong.parse::<DataType>(), Err(UnknownType), "{wrong}");
        }
    }
}
