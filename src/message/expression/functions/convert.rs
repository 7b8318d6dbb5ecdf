//! Conversions between types, sizes, and optionals.

use chrono::{DateTime, Utc};

use super::{Call, Function, Outcome, global, member};
use crate::expression::error::Failure;
use crate::expression::output::in_seconds;
use crate::expression::value::{Value, truncated};

/// Each entry has a name, the number of arguments in parentheses, an example and the code.
pub(super) static FUNCTIONS: &[Function] = &[
    global("bool", 1..=1, "bool(payload.flag)", bool),
    global("bytes", 1..=1, "bytes(payload.name)", bytes),
    global("double", 1..=1, "double(payload.total)", double),
    global("int", 1..=1, "int(payload.count)", int),
    global("string", 1..=1, "string(payload.id)", string),
    global("uint", 1..=1, "uint(payload.count)", uint),
    global("type", 1..=1, "type(payload.id) == string", |call| {
        Ok(Value::Type(call.unparsed(0)?.type_name()))
    }),
    global("size", 1..=1, "size(payload.items)", size),
    member("size", 0..=0, "payload.items.size()", size),
    global("optional.of", 1..=1, "optional.of(payload.id)", |call| {
        Ok(Value::optional(Some(call.unparsed(0)?.clone())))
    }),
    global("optional.none", 0..=0, "optional.none()", |_| {
        Ok(Value::Optional(None))
    }),
    member("hasValue", 0..=0, "payload.?note.hasValue()", |call| {
        Ok(Value::Bool(content(call)?.is_some()))
    }),
    member("value", 0..=0, "payload.?note.value()", |call| {
        content(call)?.ok_or_else(|| call.unusable("the optional is empty"))
    }),
];

fn bool<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    if let Some(flag) = call.unparsed(0)?.as_bool() {
        return Ok(Value::Bool(flag));
    }
    match &*call.text(0)? {
        "1" | "t" | "true" | "TRUE" | "True" => Ok(Value::Bool(true)),
        "0" | "f" | "false" | "FALSE" | "False" => Ok(Value::Bool(false)),
        _ => Err(call.unusable("the string is neither true nor false")),
    }
}

pub(super) fn bytes<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    if let bytes @ Value::Bytes(_) = call.unparsed(0)? {
        return Ok(bytes.clone());
    }
    Ok(Value::Bytes(call.text(0)?.as_bytes().into()))
}

fn double<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let value = call.parsed(0)?;
    let Value::String(text) = &value else {
        let number = value.as_double().map(Value::Double);
        return number.ok_or_else(|| call.mismatch());
    };
    let number = text.trim_ascii().parse().map(Value::Double);
    number.map_err(|_| call.unusable("the string is not a number"))
}

fn int<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let value = call.parsed(0)?;
    if let Value::Timestamp(time) = value {
        return Ok(Value::Int(time.timestamp()));
    }
    // A double of this size may be the rounded form of a number that is out of range.
    if matches!(value, Value::Double(number) if number <= i64::MIN as f64) {
        return Err(call.out_of_range());
    }
    let number = whole_number(call, &value)?.try_into().map(Value::Int);
    number.map_err(|_| call.out_of_range())
}

fn uint<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let value = call.parsed(0)?;
    if matches!(value, Value::Double(number) if number < 0.0) {
        return Err(call.out_of_range());
    }
    let number = whole_number(call, &value)?.try_into().map(Value::Uint);
    number.map_err(|_| call.out_of_range())
}

fn whole_number(call: &Call<'_, '_>, value: &Value<'_>) -> Result<i128, Failure> {
    if let Value::String(text) = value {
        let number = text.parse();
        number.map_err(|_| call.unusable("the string is not a whole number"))
    } else if let Value::Double(number) = value {
        truncated(*number).ok_or_else(|| call.out_of_range())
    } else {
        value.as_integer().ok_or_else(|| call.mismatch())
    }
}

fn string<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    if let Value::Json(json) = call.unparsed(0)?
        && has_more_digits_than_its_type(json)
    {
        return Ok(Value::String(json.clone()));
    }
    let text = match call.parsed(0)? {
        text @ Value::String(_) => return Ok(text),
        Value::Bool(flag) => flag.to_string(),
        Value::Int(number) => number.to_string(),
        Value::Uint(number) => number.to_string(),
        Value::Double(number) => number.to_string(),
        Value::Bytes(bytes) => String::from_utf8(bytes.to_vec())
            .map_err(|_| call.unusable("the bytes are not UTF-8"))?,
        Value::Timestamp(time) => shortest_rfc3339(time),
        Value::Duration(duration) => in_seconds(duration),
        Value::Json(_)
        | Value::Null
        | Value::List(_)
        | Value::Map(_)
        | Value::Optional(_)
        | Value::Type(_) => return Err(call.mismatch()),
    };
    Ok(Value::string(text))
}

/// Whether the JSON is a number that no `int`, `uint` or `double` gives back.
fn has_more_digits_than_its_type(json: &str) -> bool {
    let significant = |number: &str| {
        let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
        mantissa
            .replace(['-', '.'], "")
            .trim_matches('0')
            .to_owned()
    };
    let Ok(double) = json.parse::<f64>() else {
        return false;
    };
    let is_integer = !json.contains(['.', 'e', 'E']);
    if is_integer {
        json.parse::<i64>().is_err()
    } else {
        significant(json) != significant(&double.to_string())
    }
}

fn shortest_rfc3339(time: DateTime<Utc>) -> String {
    let text = time.to_rfc3339_opts(chrono::SecondsFormat::Nanos, true);
    let digits = text.trim_end_matches('Z').trim_end_matches('0');
    format!("{}Z", digits.trim_end_matches('.'))
}

fn size<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    Ok(Value::count(match call.parsed(0)? {
        Value::String(text) => text.chars().count(),
        Value::Bytes(bytes) => bytes.len(),
        Value::List(items) => items.len(),
        Value::Map(entries) => entries.len(),
        Value::Json(_)
        | Value::Null
        | Value::Bool(_)
        | Value::Int(_)
        | Value::Uint(_)
        | Value::Double(_)
        | Value::Timestamp(_)
        | Value::Duration(_)
        | Value::Optional(_)
        | Value::Type(_) => return Err(call.mismatch()),
    }))
}

fn content<'a>(call: &Call<'_, 'a>) -> Result<Option<Value<'a>>, Failure> {
    let Value::Optional(content) = call.unparsed(0)? else {
        return Err(call.mismatch());
    };
    Ok(content.as_deref().cloned())
}
