//! The schema that Kafka Connect's JSON converter puts into each event.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::base::json::Members;
use crate::base::value::DataType;

const NANOSECOND: i128 = 1;
const MICROSECOND: i128 = 1_000;
const MILLISECOND: i128 = 1_000_000;

/// The schema of a row, or of a value in it.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Schema {
    /// The name of the field that has this schema.
    field: String,
    #[serde(rename = "type")]
    physical_type: String,
    /// The name of the logical type.
    name: Option<String>,
    parameters: BTreeMap<String, String>,
    items: Option<Box<Self>>,
    fields: Vec<Self>,
}

/// What a value means. Units are in nanoseconds.
#[derive(Debug)]
pub(super) enum Meaning<'a> {
    /// It needs no conversion.
    AsWritten,
    /// The base64 of an integer, which lacks the decimal point. `None`: the schema has no scale.
    Decimal(Option<i32>),
    /// An object with that integer and its scale.
    VariableDecimal,
    /// A string with JSON in it.
    Json,
    /// Days since 1970.
    Date,
    /// A time since 1970.
    Timestamp(i128),
    /// A time of day, or an interval.
    Duration(i128),
    /// A date or a time of day as text, with a `Z` that the source does not have.
    WithZone,
    Array(&'a Schema),
}

impl Schema {
    /// The schema of `before` or `after`, from that of the whole event.
    pub(super) fn of_row(event: &str, side: &str) -> Option<Self> {
        let [fields] = super::members(event, ["fields"]);
        let mut fields = Members::of(fields?).map(|member| member.value);
        let row = fields.find(|field| {
            let [name] = super::members(field, ["field"]);
            name.is_some_and(|name| name.trim_matches('"') == side)
        })?;
        serde_json::from_str(row).ok()
    }

    /// The schema of a field. Debezium writes a row in the order of its schema.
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

    pub(super) fn meaning(&self) -> Meaning<'_> {
        if let Some(items) = &self.items {
            return Meaning::Array(items);
        }
        match self.name.as_deref().unwrap_or_default() {
            "org.apache.kafka.connect.data.Decimal" => {
                let scale = self.parameters.get("scale");
                Meaning::Decimal(scale.and_then(|scale| scale.parse().ok()))
            }
            "io.debezium.data.VariableScaleDecimal" => Meaning::VariableDecimal,
            "io.debezium.data.Json" => Meaning::Json,
            "io.debezium.time.Date" | "org.apache.kafka.connect.data.Date" => Meaning::Date,
            "io.debezium.time.Timestamp" | "org.apache.kafka.connect.data.Timestamp" => {
                Meaning::Timestamp(MILLISECOND)
            }
            "io.debezium.time.MicroTimestamp" => Meaning::Timestamp(MICROSECOND),
            "io.debezium.time.NanoTimestamp" => Meaning::Timestamp(NANOSECOND),
            "io.debezium.time.Time" | "org.apache.kafka.connect.data.Time" => {
                Meaning::Duration(MILLISECOND)
            }
            "io.debezium.time.MicroTime" | "io.debezium.time.MicroDuration" => {
                Meaning::Duration(MICROSECOND)
            }
            "io.debezium.time.NanoTime" | "io.debezium.time.NanoDuration" => {
                Meaning::Duration(NANOSECOND)
            }
            "io.debezium.time.IsoDate" | "io.debezium.time.IsoTime" => Meaning::WithZone,
            _ => Meaning::AsWritten,
        }
    }

    fn data_type(&self) -> DataType {
        match self.meaning() {
            Meaning::Decimal(scale) => {
                let precision = self.parameters.get("connect.decimal.precision");
                let size = precision.zip(scale);
                let name = size.map(|(precision, scale)| format!("decimal({precision},{scale})"));
                let sized = name.and_then(|name| name.parse().ok());
                sized.unwrap_or(DataType::Decimal(None))
            }
            Meaning::VariableDecimal => DataType::Decimal(None),
            Meaning::Json => DataType::Json,
            Meaning::Date => DataType::Date,
            Meaning::Timestamp(_) => DataType::Timestamp,
            Meaning::Duration(_) => DataType::Text,
            Meaning::Array(items) => {
                let element = items.data_type();
                if matches!(element, DataType::Json | DataType::Array(_)) {
                    DataType::Json
                } else {
                    DataType::Array(Box::new(element))
                }
            }
            Meaning::AsWritten | Meaning::WithZone => self.type_as_written(),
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
