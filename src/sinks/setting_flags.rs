//! What `--format` and `--set` mean for the keys of each sink.

use jetsink_base::value::InvalidValue;

use crate::shorthand;

/// The values of `--format`.
pub const FORMATS: [&str; 7] = [
    "ndjson",
    "ndjson.gz",
    "ndjson.zst",
    "parquet",
    "text",
    "text.gz",
    "text.zst",
];

/// Command lines for the help of `run` that set a key of a sink.
pub const DAILY_FILES_EXAMPLE: &str =
    "jetsink run --stream ORDERS --to archive --set sink.file.partition=day";
pub const JSON_ARRAYS_EXAMPLE: &str = "jetsink run --stream ORDERS --to https://hooks.example/orders \
    --set sink.http.batch=json_array --set delivery.batch_size=100";

/// What `jetsink settings` shows below the section and the keys that it names: a purpose, and its flags.
pub const RECIPES: [(&[&str], &str, &[&str]); 5] = [
    (
        &["sink.http", "sink.http.body"],
        "JSON with values of the message, in a text or with their own type",
        &[r#"--set 'sink.http.body={"text": "Hot in {payload.room}", "t": {payload.temp}}'"#],
    ),
    (
        &["sink.http", "sink.http.body"],
        "A default for a missing field, which otherwise makes a dead letter",
        &[r#"--set 'sink.http.body={"text": "Hot in {coalesce(payload.room, "a room")}"}'"#],
    ),
    (
        &["sink.http", "sink.http.body"],
        "Plain text with an escaped space, an optional part and a time; batch=lines sends many at once",
        &[
            "--format text",
            r#"--set 'sink.http.body="air,room={payload.room.replace(" ", "\\ ")} t={payload.temp}{has(payload.hum) ? ",hum={payload.hum}" : ""} {timestamp:%s%9f}"'"#,
        ],
    ),
    (
        &["sink.http", "sink.http.body", "sink.http.headers"],
        "A form",
        &[
            "-H 'Content-Type: application/x-www-form-urlencoded'",
            r#"--set 'sink.http.body={"To": {payload.phone}, "Body": "Hot in {payload.room}"}'"#,
        ],
    ),
    (
        &[
            "sink.http",
            "sink.http.body",
            "sink.http.delete_when",
            "sink.http.delete_url",
        ],
        "Each payload in an array, and each delete as a DELETE of the URL with /ID added",
        &[
            "--set 'sink.http.body=[{payload}]'",
            r#"--set 'sink.http.delete_when=has(payload.op) && payload.op == "delete"'"#,
            "--set 'sink.http.delete_url={payload.id}'",
        ],
    ),
];

/// The keys of sinks that say where messages go.
const DESTINATION_KEYS: [&str; 23] = [
    "brokers",
    "catalog",
    "cloud_id",
    "command",
    "context",
    "directory",
    "domain",
    "endpoint",
    "index",
    "location",
    "nodes",
    "path",
    "servers",
    "stream",
    "subject",
    "table",
    "tables",
    "topic",
    "url",
    "url_credential",
    "url_env",
    "url_file",
    "warehouse",
];

/// Whether the key with this whole path chooses the destination.
pub fn chooses_destination(path: &str) -> bool {
    match path.split('.').collect::<Vec<_>>()[..] {
        ["sink", "type"] => true,
        ["sink", _, key] => DESTINATION_KEYS.contains(&key),
        _ => false,
    }
}

/// The keys of the sink that stand for one of [`FORMATS`], with their values.
pub fn format_keys(sink: &str, format: &str) -> Result<Vec<(&'static str, String)>, InvalidValue> {
    let mut formats = shorthand::forms_of(sink).formats.iter();
    let (_, keys) = formats.find(|(name, _)| *name == format).ok_or_else(|| {
        InvalidValue::new(
            format!("the {sink} sink cannot write {format}"),
            "remove the flag, or use a bucket or jetsink export, which write every format",
        )
    })?;
    let raw = format.starts_with("text").then_some(&("record", "raw"));
    let keys = keys.iter().chain(raw);
    Ok(keys
        .map(|(key, value)| (*key, (*value).to_owned()))
        .collect())
}
