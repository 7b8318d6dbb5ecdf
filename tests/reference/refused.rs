//! The keys and values that a sink always refuses, and that the documents therefore leave out.
//!
//! The schema has them because sinks share their settings structs. `sink_validation.rs` compares
//! this list with the real validation.

use crate::keys::{Key, Kind};

/// Each entry is the path of a key, or `path = value` for one value of a choice.
pub(crate) const REFUSED: &[&str] = &[
    "clickhouse.apply_pruned",
    "clickhouse.columns.NAME.insert_only",
    "clickhouse.existing_row = replace",
    "clickhouse.existing_row = undecided",
    "clickhouse.follow_source",
    "clickhouse.ledger",
    "clickhouse.merge_key",
    "clickhouse.replica",
    "clickhouse.sql",
    "elasticsearch.record = raw",
    "iceberg.columns.NAME.insert_only",
    "iceberg.columns.NAME.use_default",
    "object_store.columns.NAME.insert_only",
    "object_store.columns.NAME.use_default",
    "object_store.record = payload",
];

pub(crate) fn remove_from(sink: &mut Key) {
    remove_inside(&mut sink.kind, &sink.name);
}

fn remove_inside(kind: &mut Kind, path: &str) {
    match kind {
        Kind::Table(keys) | Kind::Tables(keys) => {
            keys.retain(|key| !is_refused(&format!("{path}.{}", key.name)));
            for key in keys.iter_mut() {
                remove_inside(&mut key.kind, &format!("{path}.{}", key.name));
            }
            keys.retain(|key| !matches!(&key.kind, Kind::Choice(values) if values.is_empty()));
        }
        Kind::Map(values) => remove_inside(values, &format!("{path}.NAME")),
        Kind::AnyOf(forms) => {
            for form in forms {
                remove_inside(form, path);
            }
        }
        Kind::Choice(values) => values.retain(|value| !is_refused(&format!("{path} = {value}"))),
        Kind::String(_) | Kind::Boolean | Kind::Number { .. } | Kind::Secret | Kind::List(_) => {}
    }
}

fn is_refused(entry: &str) -> bool {
    REFUSED.contains(&entry)
}
