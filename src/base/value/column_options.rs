//! The options of a table's column, as a configuration or a proposal has them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{DataType, DataTypeName};
use crate::base::time::Unit;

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
    pub(crate) data_type: Option<DataType>,
    /// The unit, if the value is a time given as a number. The number counts from 1970, except in a
    /// column for an interval or a time of day, where it is a duration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unit: Option<Unit>,
    /// The strftime format in which the message gives a time, such as `%d.%m.%Y %H:%M`. For a bytes
    /// column, `base64` decodes the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) format: Option<String>,
    /// A message without this value becomes a dead letter.
    pub(crate) required: bool,
    /// An empty string counts as a missing value.
    pub(crate) empty_is_null: bool,
    /// A missing value gets the column's `DEFAULT` instead of NULL.
    pub(crate) use_default: bool,
    /// With `ledger` and `key`: only an insert writes the column, and updates keep its value.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) insert_only: bool,
}

impl ColumnOptions {
    pub(crate) fn with_type(self, data_type: Option<DataType>) -> Self {
        Self { data_type, ..self }
    }

    /// Returns the options of a column whose bytes come in base64.
    pub(crate) fn base64() -> Self {
        Self {
            format: Some(BASE64.to_owned()),
            ..Self::default()
        }
    }

    /// Returns whether bytes come in base64.
    pub(crate) fn is_base64(&self) -> bool {
        self.format.as_deref() == Some(BASE64)
    }

    /// Returns the format of a time.
    pub(crate) fn time_format(&self) -> Option<&str> {
        if self.is_base64() {
            None
        } else {
            self.format.as_deref()
        }
    }

    /// Returns whether `unit` or `format` says that the value is a time.
    pub(crate) fn describes_time(&self) -> bool {
        self.unit.is_some() || self.time_format().is_some()
    }

    /// Returns the type that `type` names, or else the one that `unit` or `format` implies.
    pub(crate) fn declared_type(&self) -> Option<DataType> {
        self.data_type
            .clone()
            .or_else(|| self.describes_time().then_some(DataType::Timestamp))
            .or_else(|| self.is_base64().then_some(DataType::Bytes))
    }
}
