//! Writes the result of an expression as JSON.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chrono::{SecondsFormat, TimeDelta};
use jetsink_base::json;

use super::error::Failure;
use super::value::Value;

/// `None` for an optional without a value, which counts as a missing value.
pub(super) fn result_to_json(value: Value<'_>) -> Result<Option<String>, Failure> {
    value.into_present().as_ref().map(to_json).transpose()
}

pub(super) fn to_json(value: &Value<'_>) -> Result<String, Failure> {
    let mut json = String::new();
    write(value, &mut json)?;
    Ok(json)
}

fn write(value: &Value<'_>, out: &mut String) -> Result<(), Failure> {
    match value {
        Value::Json(text) => out.push_str(text),
        Value::Null | Value::Optional(None) => out.push_str("null"),
        Value::Optional(Some(content)) => write(content, out)?,
        Value::Bool(flag) => out.push_str(if *flag { "true" } else { "false" }),
        Value::Int(number) => out.push_str(&number.to_string()),
        Value::Uint(number) => out.push_str(&number.to_string()),
        Value::Double(number) => {
            let number = serde_json::Number::from_f64(*number).ok_or(Failure::NotRepresentable)?;
            out.push_str(&number.to_string());
        }
        Value::String(text) => out.push_str(&json::quoted(text)),
        Value::Bytes(bytes) => out.push_str(&json::quoted(&STANDARD.encode(bytes))),
        Value::Timestamp(time) => {
            let text = time.to_rfc3339_opts(SecondsFormat::AutoSi, true);
            out.push_str(&json::quoted(&text));
        }
        Value::Duration(duration) => out.push_str(&json::quoted(&in_seconds(*duration))),
        Value::List(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                if index > 0 {
                    out.push(',');
                }
                write(item, out)?;
            }
            out.push(']');
        }
        Value::Map(entries) => {
            out.push('{');
            for (index, (key, value)) in entries.iter().enumerate() {
                if !matches!(key, Value::String(_)) {
                    return Err(Failure::NotRepresentable);
                }
                if index > 0 {
                    out.push(',');
                }
                write(key, out)?;
                out.push(':');
                write(value, out)?;
            }
            out.push('}');
        }
        Value::Type(_) => return Err(Failure::NotRepresentable),
    }
    Ok(())
}

/// A duration as CEL writes it, such as `1.5s`.
pub(super) fn in_seconds(duration: TimeDelta) -> String {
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
