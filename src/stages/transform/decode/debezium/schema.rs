//! Reads the schema that Kafka Connect's JSON converter puts into each Debezium event. The schema
//! says how each column is encoded, such as a date as a number of days, and gives the column's
//! type.

use std::collections::BTreeMap;

use jetsink_base::json::Members;
use jetsink_base::value::DataType;
use serde::Deserialize;

const NANOSECOND: i128 = 1;
const MICROSECOND: i128 = 1_000;
const MILLISECOND: i128 = 1_000_000;

/// The schema of a row, or of a value in it.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ConnectSchema {
    /// The name of the field that has this schema.
    field: String,
    #[serde(rename = "type")]
    physical_type: String,
    /// The name of the logical type.
    name: Option<String>,
    parameters: BTreeMap<String, String>,
    /// The column's default in the source, if that is a constant.
    default: Option<serde_json::Value>,
    items: Option<Box<Self>>,
    fields: Vec<Self>,
}

/// The encoding of a value, which decides how the value is converted.
#[derive(Debug)]
pub(super) enum ConnectLogicalType<'a> {
    /// It needs no conversion.
    AsWritten,
    /// The base64 of an unscaled integer. The field is the scale, if the schema has one.
    Decimal(Option<i32>),
    /// An object with that integer and its scale.
    VariableDecimal,
    /// A string with JSON in it.
    Json,
    /// Days since 1970.
    Date,
    /// A time since 1970, in units of this many nanoseconds.
    Timestamp(i128),
    /// A time of day or an interval, in units of this many nanoseconds.
    Duration(i128),
    /// A date or a time of day as text, with a `Z` that the source does not have.
    WithZone,
    Array(&'a ConnectSchema),
}

impl ConnectSchema {
    /// Extracts the row's schema from the schema of the whole event. `side` is `before` or `after`.
    pub(super) fn of_row(event: &str, side: &str) -> Option<Self> {
        let [fields] = super::members(event, ["fields"]);
        let mut fields = Members::of(fields?).map(|member| member.value);
        let row = fields.find(|field| {
            let [name] = super::members(field, ["field"]);
            name.is_some_and(|name| name.trim_matches('"') == side)
        })?;
        serde_json::from_str(row).ok()
    }

    /// Returns the schema of the field `name`. Tries `position` first, since Debezium writes a row
    /// in the order of its schema.
    pub(super) fn field(&self, position: usize, name: &str) -> Option<&Self> {
        let has_name = |field: &&Self| field.field == name;
        let expected = self.fields.get(position).filter(has_name);
        expected.or_else(|| self.fields.iter().find(has_name))
    }

    /// The type of each field after its conversion.
    pub(super) fn field_types(&self) -> Vec<(String, DataType)> {
        let fields = self.fields.iter();
        let types = fields.map(|field| (field.field.clone(), field.data_type()));
        types.collect()
    }

    pub(super) const fn is_array(&self) -> bool {
        self.items.is_some()
    }

    /// Returns whether this value, as the event has it, is the default of its column.
    pub(super) fn is_default(&self, json: &str) -> bool {
        self.default.as_ref().is_some_and(|default| {
            serde_json::from_str::<serde_json::Value>(json).is_ok_and(|value| value == *default)
        })
    }

    pub(super) fn logical_type(&self) -> ConnectLogicalType<'_> {
        if let Some(items) = &self.items {
            return ConnectLogicalType::Array(items);
        }
        match self.name.as_deref().unwrap_or_default() {
            "org.apache.kafka.connect.data.Decimal" => {
                let scale = self.parameters.get("scale");
                ConnectLogicalType::Decimal(scale.and_then(|scale| scale.parse().ok()))
            }
            "io.debezium.data.VariableScaleDecimal" => ConnectLogicalType::VariableDecimal,
            "io.debezium.data.Json" => ConnectLogicalType::Json,
            "io.debezium.time.Date" | "org.apache.kafka.connect.data.Date" => {
                ConnectLogicalType::Date
            }
            "io.debezium.time.Timestamp" | "org.apache.kafka.connect.data.Timestamp" => {
                ConnectLogicalType::Timestamp(MILLISECOND)
            }
            "io.debezium.time.MicroTimestamp" => ConnectLogicalType::Timestamp(MICROSECOND),
            "io.debezium.time.NanoTimestamp" => ConnectLogicalType::Timestamp(NANOSECOND),
            "io.debezium.time.Time" | "org.apache.kafka.connect.data.Time" => {
                ConnectLogicalType::Duration(MILLISECOND)
            }
            "io.debezium.time.MicroTime" | "io.debezium.time.MicroDuration" => {
                ConnectLogicalType::Duration(MICROSECOND)
            }
            "io.debezium.time.NanoTime" | "io.debezium.time.NanoDuration" => {
                ConnectLogicalType::Duration(NANOSECOND)
            }
            "io.debezium.time.IsoDate" | "io.debezium.time.IsoTime" => ConnectLogicalType::WithZone,
            _ => ConnectLogicalType::AsWritten,
        }
    }

    fn data_type(&self) -> DataType {
        match self.logical_type() {
            ConnectLogicalType::Decimal(scale) => {
                let precision = self.parameters.get("connect.decimal.precision");
                let size = precision.zip(scale);
                let name = size.map(|(precision, scale)| format!("decimal({precision},{scale})"));
                let sized = name.and_then(|name| name.parse().ok());
                sized.unwrap_or(DataType::Decimal(None))
            }
            ConnectLogicalType::VariableDecimal => DataType::Decimal(None),
            ConnectLogicalType::Json => DataType::Json,
            ConnectLogicalType::Date => DataType::Date,
            ConnectLogicalType::Timestamp(_) => DataType::Timestamp,
            ConnectLogicalType::Duration(_) => DataType::Text,
            ConnectLogicalType::Array(items) => {
                let element = items.data_type();
                if matches!(element, DataType::Json | DataType::Array(_)) {
                    DataType::Json
                } else {
                    DataType::Array(Box::new(element))
                }
            }
            ConnectLogicalType::AsWritten | ConnectLogicalType::WithZone => self.type_as_written(),
        }
    }

    fn type_as_written(&self) -> DataType {
        match (self.name.as_deref(), self.physical_type.as_str()) {
            (Some("io.debezium.data.Uuid"), _) => DataType::Uuid,
            (Some("io.debezium.time.IsoDate"), _) => DataType::Date,
            (Some("io.debezium.time.ZonedTimestamp" | "io.debezium.time.IsoTimestamp"), _) => {
                DataType::Timestamp
            }
            (_, "int8" | "int16" | "int32" | "int64") => DataType::Integer,
            (_, "float" | "double" | "float32" | "float64") => DataType::Float,
            (_, "boolean") => DataType::Boolean,
            (_, "bytes") => DataType::Bytes,
            (_, "string") => DataType::Text,
            (_, _) => DataType::Json,
        }
    }
}
