//! Converts between the values of a message and those of CEL.

use std::borrow::Cow;
use std::collections::HashMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cel::Value;
use cel::common::types::{
    CelBool, CelDouble, CelInt, CelList, CelMap, CelMapKey, CelNull, CelString, CelTimestamp,
    CelUInt, Kind,
};
use cel::common::value::Val;
use cel::objects::Key;
use chrono::{DateTime, SecondsFormat, TimeDelta};

use super::error::Failure;
use super::meter::{Meter, steps_of_bytes};
use crate::base::json::{self, Members};
use crate::message::record::{Absent, FieldPath, PathValue, TextType};

/// Lets a type of jetsink travel through `cel` to one of jetsink's functions.
macro_rules! opaque_value {
    ($Type:ty) => {
        impl cel::common::value::Val for $Type {
            fn get_type(&self) -> &cel::common::types::Type {
                Self::cel_type()
            }

            fn cel_type() -> &'static cel::common::types::Type {
                static TYPE: cel::common::types::Type = cel::common::types::UNKNOWN_TYPE;
                &TYPE
            }

            fn clone_as_boxed<'v>(&self) -> Box<dyn cel::common::value::Val + 'v> {
                Box::new(self.clone())
            }

            fn as_any(&self) -> Option<&dyn std::any::Any> {
                Some(self)
            }
        }

        impl cel::common::value::StaticVal for $Type {}
    };
}

pub(super) use opaque_value;

pub(super) fn from_path(
    value: &PathValue<'_>,
    text_type: TextType,
    meter: &Meter,
) -> Result<Box<dyn Val>, Failure> {
    match (value, text_type) {
        (PathValue::Json(json), _) | (PathValue::Text(json), TextType::Json) => {
            from_json(json, meter)
        }
        (PathValue::Text(text), TextType::String) => from_text(text, meter),
        (PathValue::Text(text), TextType::Time) => {
            let time = DateTime::parse_from_rfc3339(text).map_err(|_| Failure::OutOfRange)?;
            Ok(Box::new(CelTimestamp::from(time)))
        }
    }
}

/// The value of a path that the message lacks.
pub(super) fn from_absent(path: &FieldPath) -> Result<Box<dyn Val>, Failure> {
    match path.when_absent() {
        Absent::Null => Ok(Box::new(CelNull)),
        Absent::EmptyList => Ok(Box::new(CelList::from(Vec::new()))),
        Absent::Missing => Err(Failure::Missing(path.to_string())),
    }
}

fn from_text(text: &str, meter: &Meter) -> Result<Box<dyn Val>, Failure> {
    meter.charge(steps_of_bytes(text.len()))?;
    Ok(Box::new(CelString::from(text.to_owned())))
}

/// Converts strict JSON. `cel`'s conversion would make a whole number a `uint`, for which
/// `count * 2` fails, and would round large ones.
pub(super) fn from_json(json: &str, meter: &Meter) -> Result<Box<dyn Val>, Failure> {
    meter.charge(1)?;
    match json.as_bytes().first() {
        Some(b'"') => from_text(&json::string(json).unwrap_or_default(), meter),
        Some(b'[') => {
            let items = Members::of(json).map(|item| from_json(item.value, meter));
            Ok(Box::new(CelList::from(
                items.collect::<Result<Vec<_>, _>>()?,
            )))
        }
        Some(b'{') => {
            let mut map = HashMap::new();
            for field in Members::of(json) {
                let name = field.name().unwrap_or_default().into_owned();
                meter.charge(1 + steps_of_bytes(name.len()))?;
                map.insert(CelMapKey::from(name), from_json(field.value, meter)?);
            }
            Ok(Box::new(CelMap::from(map)))
        }
        Some(b't' | b'f') => Ok(Box::new(CelBool::from(json == "true"))),
        Some(b'n') | None => Ok(Box::new(CelNull)),
        Some(_) => from_number(json).ok_or(Failure::OutOfRange),
    }
}

fn from_number(json: &str) -> Option<Box<dyn Val>> {
    if json.contains(['.', 'e', 'E']) {
        return Some(Box::new(CelDouble::from(json.parse::<f64>().ok()?)));
    }
    match json.parse::<i64>() {
        Ok(number) => Some(Box::new(CelInt::from(number))),
        Err(_) => Some(Box::new(CelUInt::from(json.parse::<u64>().ok()?))),
    }
}

pub(super) fn path_to_json(value: PathValue<'_>, text_type: TextType) -> Cow<'_, str> {
    match (value, text_type) {
        (PathValue::Json(json), _) | (PathValue::Text(json), TextType::Json) => json,
        (PathValue::Text(text), TextType::String | TextType::Time) => json::quoted(&text).into(),
    }
}

pub(super) fn to_bool(value: &dyn Val) -> Result<bool, Failure> {
    let result = value.downcast_ref::<CelBool>().ok_or(Failure::NotBoolean)?;
    Ok(*result.inner())
}

pub(super) fn to_json(value: &dyn Val) -> Result<String, Failure> {
    if value.get_type().kind() == Kind::Type {
        return Err(Failure::NotRepresentable);
    }
    let value = Value::try_from(value).map_err(|_| Failure::NotRepresentable)?;
    write_json(&value)
}

fn write_json(value: &Value) -> Result<String, Failure> {
    Ok(match value {
        Value::Null => "null".to_owned(),
        Value::Bool(flag) => flag.to_string(),
        Value::Int(number) => number.to_string(),
        Value::UInt(number) => number.to_string(),
        Value::Float(number) => serde_json::Number::from_f64(*number)
            .ok_or(Failure::NotRepresentable)?
            .to_string(),
        Value::String(text) => json::quoted(text),
        Value::Bytes(bytes) => json::quoted(&STANDARD.encode(&**bytes)),
        Value::Timestamp(time) => {
            json::quoted(&time.to_utc().to_rfc3339_opts(SecondsFormat::AutoSi, true))
        }
        Value::Duration(duration) => json::quoted(&in_seconds(*duration)),
        Value::List(items) => {
            let items: Result<Vec<_>, _> = items.iter().map(write_json).collect();
            format!("[{}]", items?.join(","))
        }
        Value::Map(map) => {
            let mut entries: Vec<_> = map.map.iter().collect();
            entries.sort_by_key(|(key, _)| *key);
            let fields: Result<Vec<_>, _> = entries.into_iter().map(write_field).collect();
            format!("{{{}}}", fields?.join(","))
        }
        Value::Function(..) | Value::Opaque(_) | Value::Struct(_) => {
            return Err(Failure::NotRepresentable);
        }
    })
}

fn write_field((key, value): (&Key, &Value)) -> Result<String, Failure> {
    let Key::String(name) = key else {
        return Err(Failure::NotRepresentable);
    };
    Ok(format!("{}:{}", json::quoted(name), write_json(value)?))
}

/// A duration as CEL writes it in JSON, such as `1.5s`.
fn in_seconds(duration: TimeDelta) -> String {
    let sign = if duration < TimeDelta::zero() {
        "-"
    } else {
        ""
    };
    let duration = duration.abs();
    let seconds = format!("{}.{:09}", duration.num_seconds(), duration.subsec_nanos());
    let seconds = seconds.trim_end_matches('0').trim_end_matches('.');
    format!("{sign}{seconds}s")
}
