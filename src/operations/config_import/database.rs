//! Prepares the MySQL sink of a nats-sinks configuration for translation. nats-sinks spreads over
//! several keys what jetsink has in one setting each: `url`, `columns` and `key`.

use jetsink_message::record::child_path;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::JsonTable;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-').remove(b'.');

/// The columns of nats-sinks that jetsink can fill. Each entry has the key in nats-sinks'
/// `columns`, the default column name, jetsink's field path and the type.
const COLUMNS: [(&str, &str, &str, &str); 11] = [
    ("stream_name", "STREAM_NAME", "stream", "text"),
    (
        "stream_sequence",
        "STREAM_SEQUENCE",
        "stream_sequence",
        "integer",
    ),
    ("subject", "SUBJECT", "subject", "text"),
    ("message_id", "MESSAGE_ID", "message_id", "text"),
    ("priority", "PRIORITY", "priority", "text"),
    ("classification", "CLASSIFICATION", "classification", "text"),
    ("labels", "LABELS", "labels", "text"),
    ("payload", "PAYLOAD_JSON", "payload", "json"),
    ("headers", "HEADERS_JSON", "headers", "json"),
    (
        "mission_metadata",
        "MISSION_METADATA_JSON",
        "mission_metadata",
        "json",
    ),
    (
        "security_labels",
        "SECURITY_LABELS_JSON",
        "security_labels",
        "json",
    ),
];

/// Inserts `url`, `columns` and `key` into the sink's section, and removes the keys that they
/// replace. The caller translates the remaining keys one by one.
pub(super) fn combine_keys(sink: &mut JsonTable) {
    sink.retain(|_, value| !value.is_null());
    if let Some(url) = take_url(sink) {
        sink.insert("url".into(), url.into());
    }
    let mut names = take_table(sink, "columns");
    for (shortcut, field) in [("payload_column", "payload"), ("headers_column", "headers")] {
        names.extend(sink.remove(shortcut).map(|name| (field.to_owned(), name)));
    }
    let name_of = |field: &str, default: &str| {
        let name = names.get(field).and_then(Value::as_str);
        name.unwrap_or(default).to_owned()
    };
    // With the strategy `payload_field`, the message id comes from a field of the payload.
    let idempotency = take_table(sink, "idempotency");
    let strategy = idempotency.get("strategy").and_then(Value::as_str);
    let id_field = idempotency.get("payload_field").and_then(Value::as_str);
    let id_path = match (strategy, id_field) {
        (Some("payload_field"), Some(field)) => {
            let steps = field.split('.');
            Some(steps.fold("payload".to_owned(), |path, name| child_path(&path, name)))
        }
        _ => None,
    };

    // jetsink creates a table only if its columns have types.
    let creates = sink.remove("auto_create") == Some(Value::Bool(true));
    let columns = COLUMNS.iter().map(|(field, default, path, data_type)| {
        let from = match id_path.as_deref() {
            Some(id_path) if *field == "message_id" => id_path,
            Some(_) | None => *path,
        };
        let value = if creates {
            json!({ "from": from, "type": data_type })
        } else {
            from.into()
        };
        (name_of(field, default), value)
    });
    sink.insert("columns".into(), Value::Object(columns.collect()));

    // jetsink deduplicates by stream and sequence anyway. Any other unique columns become `key`.
    let identity = json!([
        name_of("stream_name", "STREAM_NAME"),
        name_of("stream_sequence", "STREAM_SEQUENCE")
    ]);
    let written = idempotency
        .get("columns")
        .filter(|columns| **columns != identity);
    let by_id = strategy.is_some_and(|strategy| strategy != "stream_sequence");
    let key = written
        .cloned()
        .or_else(|| by_id.then(|| json!([name_of("message_id", "MESSAGE_ID")])));
    let only_appends = sink.get("mode").is_some_and(|mode| mode == "append");
    if let Some(key) = key
        && !only_appends
    {
        sink.insert("key".into(), key);
    } else {
        // A redelivered message has the same values, so the upsert settings would change nothing.
        sink.retain(|key, _| !["mode", "upsert_update_columns"].contains(&key.as_str()));
    }
}

/// Removes the connection keys and returns them as a URL. Returns `None` if the user or the
/// database is missing, which nats-sinks refuses too.
fn take_url(sink: &mut JsonTable) -> Option<String> {
    let [host, port, user, database, ssl_disabled] =
        ["host", "port", "user", "database", "ssl_disabled"].map(|key| sink.remove(key));
    let escaped = |value: Option<Value>| {
        Some(utf8_percent_encode(value?.as_str()?.trim(), ESCAPED).to_string())
    };
    let host = match host.as_ref().and_then(Value::as_str).map(str::trim) {
        Some(address) if address.contains(':') => format!("[{address}]"),
        Some(name) => name.to_owned(),
        None => "127.0.0.1".to_owned(),
    };
    let port = match port {
        Some(Value::String(digits)) => digits,
        Some(number) => number.to_string(),
        None => "3306".to_owned(),
    };
    let options = if ssl_disabled == Some(Value::Bool(true)) {
        "?ssl-mode=DISABLED"
    } else {
        ""
    };
    Some(format!(
        "mysql://{}@{host}:{port}/{}{options}",
        escaped(user)?,
        escaped(database)?
    ))
}

fn take_table(sink: &mut JsonTable, key: &str) -> JsonTable {
    let value = sink.remove(key).unwrap_or_default();
    value.as_object().cloned().unwrap_or_default()
}
