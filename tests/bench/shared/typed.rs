//! Orders for a PostgreSQL table of ten typed columns.

const COLUMNS: &str = r#"
[sink.postgres.columns]
id = { from = "payload.id", type = "integer" }
placed = { from = "payload.placed", type = "timestamp", unit = "ms" }
due = { from = "payload.due", type = "date" }
total = { from = "payload.total", type = "decimal(12,2)" }
weight = { from = "payload.weight", type = "float" }
paid = { from = "payload.paid", type = "boolean" }
buyer = { from = "payload.buyer.name", type = "text" }
session = { from = "payload.session", type = "uuid" }
tags = { from = "payload.tags", type = "text[]" }
address = { from = "payload.address", type = "json" }
"#;
pub(crate) const SESSION: &str = "0b9e6c1e-52b4-4f6b-9d0a-3f1c2a7d8e90";
pub(crate) const ADDRESS: &str = r#"{"city":"Lyon","zip":"69001"}"#;

/// The `[sink]` table of a configuration.
pub(crate) fn sink(url: &str, table: &str) -> String {
    format!(
        "[sink]\ntype = \"postgres\"\n[sink.postgres]\nurl = {url:?}\ntable = {table:?}\n{COLUMNS}"
    )
}

/// When the order was placed, in milliseconds since 1970.
pub(crate) fn placed(sequence: u64) -> i64 {
    1_798_240_615_123 + i64::try_from(sequence).unwrap()
}

pub(crate) fn total(sequence: u64) -> String {
    format!("{}.90", sequence % 1000)
}

/// A body of about 256 bytes.
pub(crate) fn order(sequence: u64) -> String {
    let (placed, total) = (placed(sequence), total(sequence));
    format!(
        r#"{{"id":{sequence},"placed":{placed},"due":"2027-01-15","total":{total},"weight":1.375,"paid":true,"buyer":{{"name":"Ada Lovelace"}},"session":"{SESSION}","tags":["gift","express"],"address":{ADDRESS}}}"#
    )
}
