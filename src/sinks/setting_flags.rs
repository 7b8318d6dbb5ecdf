//! What `--format`, `--header` and `--set` mean for the keys of each sink.

use crate::base::value::InvalidValue;

/// The values of `--format`.
pub(crate) const FORMATS: [&str; 7] = [
    "ndjson",
    "ndjson.gz",
    "ndjson.zst",
    "parquet",
    "text",
    "text.gz",
    "text.zst",
];

/// Command lines for the help of `run` that set a key of a sink.
pub(crate) const DAILY_FILES_EXAMPLE: &str =
    "jetsink run --stream ORDERS --to archive --set sink.file.partition=day";
pub(crate) const JSON_ARRAYS_EXAMPLE: &str = "jetsink run --stream ORDERS --to https://hooks.example/orders \
    --set sink.http.batch=json_array --set delivery.batch_size=100";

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
pub(crate) fn chooses_destination(path: &str) -> bool {
    match path.split('.').collect::<Vec<_>>()[..] {
        ["sink", "type"] => true,
        ["sink", _, key] => DESTINATION_KEYS.contains(&key),
        _ => false,
    }
}

/// The keys of the sink that stand for one of [`FORMATS`], with their values.
pub(crate) fn format_keys(
    sink: &str,
    format: &str,
) -> Result<Vec<(&'static str, String)>, InvalidValue> {
    let (content, compression) = match format.split_once('.') {
        Some((content, "gz")) => (content, "gzip"),
        Some((content, _)) => (content, "zstd"),
        None => (format, "none"),
    };
    let mut keys = match (sink, content, compression) {
        ("object_store", ..) => vec![("format", format.replace("text", "ndjson"))],
        ("file", "ndjson" | "text", _) | ("http", "text", "none" | "gzip") => {
            vec![("compression", compression.into())]
        }
        ("http", "ndjson", "none" | "gzip") => vec![
            ("batch", "ndjson".into()),
            ("compression", compression.into()),
        ],
        ("stdout", "ndjson" | "text", "none") | ("kafka" | "mqtt" | "nats", "text", "none") => {
            Vec::new()
        }
        _ => {
            return Err(InvalidValue::new(
                format!("the {sink} sink cannot write {format}"),
                "remove the flag, or use a bucket or jetsink export, which write every format",
            ));
        }
    };
    if content == "text" {
        keys.push(("record", "raw".into()));
    }
    Ok(keys)
}

/// Whether the address of the sink is a directory, below which each stream can have its own.
pub(crate) fn has_directories(sink: &str) -> bool {
    matches!(sink, "file" | "object_store")
}

/// The keys that can name the directory, table or index of one pipeline. A sink without such parts
/// has none of them.
pub(crate) fn own_part_keys(sink: &str) -> &'static [&'static str] {
    match sink {
        "file" | "files" => &["directory"],
        "object_store" => &["url", "directory"],
        "elasticsearch" => &["index"],
        _ => &["table"],
    }
}

/// Whether the sink takes the headers of `--header`.
pub(crate) fn takes_headers(sink: &str) -> bool {
    sink == "http"
}

/// Whether `--key` names the id of the sink's documents, and not columns.
pub(crate) fn has_documents(sink: &str) -> bool {
    sink == "elasticsearch"
}
