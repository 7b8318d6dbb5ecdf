//! The options of a table's column, as a configuration or a proposal has them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Checks, DataType, DataTypeName};
use crate::time::{self, Unit};

/// The value of `format` for bytes.
const BASE64: &str = "base64";

/// What the long form of a column says beside its value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ColumnOptions {
    /// The type with which jetsink creates the column: `text`, `integer`, `decimal`,
    /// `decimal(12,2)`, `float`, `boolean`, `timestamp`, `date`, `uuid`, `json`, `bytes`, or an
    /// array such as `text[]`.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<DataTypeName>")]
    pub data_type: Option<DataType>,
    /// The unit, if the value is a time given as a number. The number counts from 1970, except in a
    /// column for an interval or a time of day, where it is a duration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unit: Option<Unit>,
    /// The strftime format in which the message gives a time, such as `%d.%m.%Y %H:%M`. For a bytes
    /// column, `base64` decodes the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
    /// A message without this value becomes a dead letter.
    pub required: bool,
    /// An empty string counts as a missing value.
    pub empty_is_null: bool,
    /// A missing value gets the column's `DEFAULT` instead of NULL.
    pub use_default: bool,
    /// With `ledger` and `key`: only an insert writes the column, and updates keep its value.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub insert_only: bool,
}

impl ColumnOptions {
    pub fn with_type(self, data_type: Option<DataType>) -> Self {
        Self { data_type, ..self }
    }

    /// Returns the options of a column whose bytes come in base64.
    pub fn base64() -> Self {
        Self {
            format: Some(BASE64.to_owned()),
            ..Self::default()
        }
    }

    /// Returns whether bytes come in base64.
    pub fn is_base64(&self) -> bool {
        self.format.as_deref() == Some(BASE64)
    }

    /// Returns the format of a time.
    pub fn time_format(&self) -> Option<&str> {
        if self.is_base64() {
            None
        } else {
            self.format.as_deref()
        }
    }

    /// Returns whether `unit` or `format` says that the value is a time.
    pub fn describes_time(&self) -> bool {
        self.unit.is_some() || self.time_format().is_some()
    }

    /// Returns the type that `type` names, or else the one that `unit` or `format` implies.
    pub fn declared_type(&self) -> Option<DataType> {
        self.data_type
            .clone()
            .or_else(|| self.describes_time().then_some(DataType::Timestamp))
            .or_else(|| self.is_base64().then_some(DataType::Bytes))
    }
}

impl ColumnOptions {
    /// Refuses `insert_only` for a destination in which jetsink runs no `UPDATE`.
    pub fn refuse_insert_only(&self, column: &str, checks: &mut Checks<'_>) {
        checks.require(
            !self.insert_only,
            &[&format!("columns.{column}.insert_only")],
            "works only in a table with ledger and key",
            "remove it",
        );
    }

    /// Finds options that contradict each other.
    pub fn check(&self, column: &str, is_key: bool, checks: &mut Checks<'_>) {
        let key = |name: &str| format!("columns.{column}.{name}");
        let element = match self.declared_type() {
            Some(DataType::Array(element)) => Some(*element),
            scalar => scalar,
        };
        let is_time = matches!(element, Some(DataType::Timestamp | DataType::Date));
        checks.require(
            is_time || !self.describes_time(),
            &[&key("unit"), &key("format")],
            "describes a time, but the column has another type",
            "write type = \"timestamp\" or \"date\"",
        );
        checks.require(
            element == Some(DataType::Bytes) || !self.is_base64(),
            &[&key("format")],
            "base64 describes bytes, and the column has another type",
            "write type = \"bytes\"",
        );
        checks.require(
            self.time_format().is_none_or(time::is_format),
            &[&key("format")],
            "must give a whole date, and cannot read a zone name (%Z)",
            "write it like \"%d.%m.%Y %H:%M:%S %z\", with Z, UTC or GMT as plain letters, or \"base64\" for bytes",
        );
        checks.require(
            !(self.use_default && (self.required || is_key)),
            &[&key("use_default")],
            "has no effect: a message without a value for a required column or a key is a dead letter",
            "remove it",
        );
    }
}
