//! Rewrites a value that has one meaning in its usual spelling: `"ZSTD"` as `"zstd"`, a text as a list of one text. The later steps,
//! and `show-config`, see only that spelling. Any other value stays as it is, and `inspect` reports it.

use std::path::Path;

use jetsink_base::clock::Timestamp;
use jetsink_base::input::expand_home;
use jetsink_base::secret::server_url;
use jetsink_base::value::{Form, address, size};
use jiff::civil::DateTime;
use serde_json::{Number, Value};

use super::keys::{Kind, join};

/// Rewrites one value, but not the values in it. Returns a warning if that needed an assumption.
pub(super) fn normalize(value: &mut Value, kind: &Kind) -> Option<String> {
    let (usual, warning) = match (kind, &*value) {
        (Kind::Text(Form::Time), Value::String(text)) => time(text)?,
        (Kind::Text(Form::Size), _) => (size::format(scalar(value)?.parse().ok()?).into(), None),
        (Kind::Text(Form::Duration | Form::DurationOrNever), _) if scalar(value)? == "0" => {
            ("0s".into(), None)
        }
        (Kind::Text(Form::Address), Value::String(text)) => {
            (address::parse(text)?.to_string().into(), None)
        }
        (Kind::Text(Form::FilePath), Value::String(text)) => {
            (expand_home(Path::new(text)).to_str()?.into(), None)
        }
        (Kind::Text(Form::SecretText), Value::Number(_) | Value::Bool(_)) => {
            (value.to_string().into(), None)
        }
        (Kind::Map(member), Value::Object(_))
            if matches!(**member, Kind::Text(Form::SecretText)) =>
        {
            (dotted_keys("", value).into_iter().collect(), None)
        }
        (Kind::Choice(choices), _) => (choice(&scalar(value)?, choices)?.into(), None),
        (Kind::Boolean, _) => (boolean(&scalar(value)?)?.into(), None),
        (Kind::Integer(_) | Kind::Number(_), Value::String(text)) => {
            (text.trim().parse::<Number>().ok()?.into(), None)
        }
        (Kind::List(member), _) => (list(value, member)?, None),
        _ => return None,
    };
    *value = usual;
    warning
}

/// The values below `path` by their whole names. TOML reads an unquoted `linger.ms` as a table.
fn dotted_keys(path: &str, value: &Value) -> Vec<(String, Value)> {
    let Value::Object(table) = value else {
        return vec![(path.to_owned(), value.clone())];
    };
    let nested = table
        .iter()
        .flat_map(|(name, value)| dotted_keys(&join(path, name), value));
    nested.collect()
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => None,
    }
}

fn choice<'choice>(text: &str, choices: &'choice [String]) -> Option<&'choice str> {
    let folded = |text: &str| text.trim().to_lowercase().replace('-', "_");
    choices
        .iter()
        .map(String::as_str)
        .find(|choice| folded(choice) == folded(text))
}

fn boolean(text: &str) -> Option<bool> {
    match text.trim().to_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// A time of RFC 3339. It may have a blank for the `T`, and lack the offset or the time of day.
fn time(text: &str) -> Option<(Value, Option<String>)> {
    let text = text.trim().replacen(' ', "T", 1);
    if Timestamp::from_rfc3339(&text).is_some() {
        return Some((text.into(), None));
    }
    // The parser would ignore a time zone in brackets.
    let local: DateTime = text.parse().ok().filter(|_| !text.contains('['))?;
    let in_utc = format!("{local}Z");
    let warning =
        format!("has no offset and is read as {in_utc}; write that, or the time that you mean");
    Some((in_utc.into(), Some(warning)))
}

fn list(value: &Value, member: &Kind) -> Option<Value> {
    // A template of a deployment tool can put a whole list into quotes.
    let quoted: Option<Vec<String>> = value
        .as_str()
        .and_then(|text| serde_json::from_str(text).ok());
    if let Some(members) = quoted {
        return Some(members.into());
    }
    match (member, value) {
        (Kind::Table(_), _) => None,
        (Kind::Text(Form::Server), Value::String(text)) => Some(servers(text).into()),
        (Kind::Text(Form::Server), Value::Array(members)) => {
            let texts = members
                .iter()
                .map(Value::as_str)
                .collect::<Option<Vec<_>>>()?;
            Some(texts.into_iter().flat_map(servers).collect())
        }
        // The comma could separate members, or be part of one.
        (_, Value::String(text)) if text.contains(',') => None,
        (_, Value::String(_) | Value::Number(_)) => Some(Value::Array(vec![value.clone()])),
        (_, Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_)) => None,
    }
}

/// Splits servers at commas, as NATS clients do, unless a comma can be part of a password.
fn servers(text: &str) -> Vec<&str> {
    let parts: Vec<_> = text.split(',').map(str::trim).collect();
    let is_clear = !text.contains('@') || parts.iter().all(|part| part.contains("://"));
    if is_clear && parts.iter().all(|part| server_url::parse(part).is_ok()) {
        parts
    } else {
        vec![text]
    }
}
