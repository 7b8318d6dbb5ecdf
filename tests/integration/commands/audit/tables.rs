//! Audits of tables with a key, with a row for each item, and with routing, in each database.

use std::path::PathBuf;

use async_nats::HeaderMap;
use jetsink_harness::audit::{audit, counts, finds_and_repairs, lose_next, store};
use jetsink_harness::servers::{Clickhouse, Mysql, Postgres};
use jetsink_harness::{Rig, RigPlan, Settings, jetsink};
use serde_json::{Value, json};

const PLAIN: &str = r#"table = "plain""#;
const KEYED: &str = r#"
    table = "stock"
    key = ["id"]
    delete_when = '"Deleted" in headers'
    columns = { id = { from = "payload.id", type = "integer" } }
"#;
/// The test creates a table whose types the configuration does not declare.
const UNDECLARED: &str = r#"
    table = "daily"
    key = ["day", "price"]
    columns = { day = "payload.at", price = "payload.price" }
"#;
const ITEMS: &str = r#"
    table = "lines_{tokens[1]}"
    tables = ["lines_a", "lines_b"]
    rows = "payload.items"
    columns = { sku = { from = "item", type = "text" } }
"#;

enum Database {
    Clickhouse(Clickhouse),
    Mysql(Mysql),
    Postgres(Postgres),
    Sqlite(PathBuf),
}

impl Database {
    fn settings(&self, rig: &Rig, table: &str) -> Settings {
        let (name, key, place) = match self {
            Self::Clickhouse(server) => ("clickhouse", "url", server.url()),
            Self::Mysql(server) => ("mysql", "url", server.url()),
            Self::Postgres(server) => ("postgres", "url", server.url()),
            Self::Sqlite(path) => ("sqlite", "path", path.display().to_string()),
        };
        let sink = format!("[sink]\ntype = {name:?}\n[sink.{name}]\n{key} = {place:?}\n{table}");
        let mut settings = rig.settings_with_usual_limits();
        settings.merge(&Settings::parse(&sink));
        settings.set("delivery.linger", "0s");
        settings
    }

    async fn execute(&self, sql: &str) {
        match self {
            Self::Clickhouse(server) => drop(server.sql(sql).await),
            Self::Mysql(server) => drop(server.sql(sql).await),
            Self::Postgres(server) => drop(server.sql(sql).await),
            Self::Sqlite(path) => {
                let connection = rusqlite::Connection::open(path).unwrap();
                connection.execute_batch(sql).unwrap();
            }
        }
    }
}

async fn recreate_stream(rig: &Rig) {
    rig.client.api("STREAM.DELETE.SRC", &Value::Null).await;
    RigPlan::unlimited_deliveries().make(&rig.client).await;
}

async fn publish_ids(rig: &Rig, ids: &[u32]) {
    for id in ids {
        rig.client
            .publish("src.a", format!("{{\"id\":{id}}}"))
            .await;
    }
}

async fn plain_table(rig: &Rig, database: &Database) {
    let settings = database.settings(rig, PLAIN);
    publish_ids(rig, &[1, 2]).await;
    store(rig, &settings).await;
    recreate_stream(rig).await;
    publish_ids(rig, &[1, 2]).await;
    lose_next(&rig.client, "SRC").await;
    store(rig, &settings).await;
    let after = finds_and_repairs(&settings, &["1"]).await;
    assert_eq!(counts(&after), json!({ "stored": 2 }));

    let absent = database.settings(rig, r#"table = "absent""#);
    let ran = jetsink(&absent, &["audit"]).await;
    assert_eq!(ran.code, Some(69), "{}", ran.text());
    assert!(ran.err.contains("absent"), "{}", ran.err);
}

async fn keyed_table(rig: &Rig, database: &Database) {
    let settings = database.settings(rig, KEYED);
    // The row of the earlier stream has the key and the sequence of the message that gets lost.
    recreate_stream(rig).await;
    publish_ids(rig, &[9]).await;
    store(rig, &settings).await;
    recreate_stream(rig).await;
    publish_ids(rig, &[9, 1, 2, 3, 1, 2]).await;
    let mut deleted = HeaderMap::new();
    deleted.insert("Deleted", "yes");
    rig.client
        .publish_with("src.a", deleted, "{\"id\":3}")
        .await;
    lose_next(&rig.client, "SRC").await;
    store(rig, &settings).await;
    let expected = json!({ "stored": 3, "superseded": 3, "missing": 1 });
    assert_eq!(counts(&audit(&settings, &[]).await), expected);
    let early = audit(&settings, &["--sequence", "2..4"]).await;
    assert_eq!(counts(&early), json!({ "superseded": 3 }));

    database.execute("DELETE FROM stock WHERE id = 2").await;
    let after = finds_and_repairs(&settings, &["1", "3", "6"]).await;
    assert_eq!(counts(&after), json!({ "stored": 4, "superseded": 3 }));
}

async fn keys_in_other_spellings(rig: &Rig, database: &Database) {
    let sql = match database {
        Database::Clickhouse(_) => {
            "CREATE TABLE daily (day Date, price Decimal(9, 2), stream_sequence UInt64, stream_created DateTime64(6, 'UTC'), \
             jetsink_version UInt128 MATERIALIZED \
             bitOr(bitShiftLeft(toUInt128(toUnixTimestamp64Micro(stream_created)), 64), toUInt128(stream_sequence))) \
             ENGINE = ReplacingMergeTree(jetsink_version) ORDER BY (day, price)"
        }
        Database::Mysql(_) => {
            "CREATE TABLE daily (day date, price decimal(9, 2), stream_sequence bigint, stream_created datetime(6), PRIMARY KEY (day, price))"
        }
        Database::Postgres(_) => {
            "CREATE TABLE daily (day date, price numeric, stream_sequence bigint, stream_created timestamptz, PRIMARY KEY (day, price))"
        }
        Database::Sqlite(_) => {
            "CREATE TABLE daily (day date, price real, stream_sequence integer, stream_created text, PRIMARY KEY (day, price))"
        }
    };
    database.execute(sql).await;
    let settings = database.settings(rig, UNDECLARED);
    recreate_stream(rig).await;
    // SQLite has no type for dates, so it keeps the whole time.
    let is_sqlite = matches!(database, Database::Sqlite(_));
    let last_hour = if is_sqlite { 10 } else { 11 };
    for (hour, price) in [(10, "2.5"), (10, "1.5"), (last_hour, "1.50")] {
        let body = format!(r#"{{"at":"2026-03-01T{hour}:00:00Z","price":{price}}}"#);
        rig.client.publish("src.a", body).await;
    }
    lose_next(&rig.client, "SRC").await;
    store(rig, &settings).await;
    let expected = json!({ "stored": 1, "superseded": 1, "missing": 1 });
    assert_eq!(counts(&audit(&settings, &[]).await), expected);
}

async fn table_of_items(rig: &Rig, database: &Database) {
    let settings = database.settings(rig, ITEMS);
    recreate_stream(rig).await;
    for (subject, items) in [
        ("src.a", json!(["x", "y", "z"])),
        ("src.b", json!(["x", "y"])),
        ("src.a", json!([])),
        ("src.b", json!("no array")),
    ] {
        let body = json!({ "items": items }).to_string();
        rig.client.publish(subject, body).await;
    }
    store(rig, &settings).await;
    database
        .execute("DELETE FROM lines_a WHERE item_index = 2")
        .await;
    let after = finds_and_repairs(&settings, &["1"]).await;
    let expected = json!({ "stored": 2, "skipped": 1, "dead_lettered": 1 });
    assert_eq!(counts(&after), expected);

    database
        .execute("INSERT INTO lines_a SELECT * FROM lines_b")
        .await;
    assert_eq!(audit(&settings, &[]).await["doubled"], json!(["2"]));
    let with_key = database.settings(rig, &format!("{ITEMS}\nkey = [\"sku\"]"));
    let refused = jetsink(&with_key, &["audit"]).await;
    assert_eq!(refused.code, Some(78));
    assert!(refused.err.contains("both rows and key"), "{}", refused.err);
}

async fn audits_every_kind_of_table(database: &Database) {
    let rig = RigPlan::unlimited_deliveries().start().await;
    Box::pin(plain_table(&rig, database)).await;
    Box::pin(keyed_table(&rig, database)).await;
    Box::pin(keys_in_other_spellings(&rig, database)).await;
    Box::pin(table_of_items(&rig, database)).await;
}

#[tokio::test]
async fn tables_of_postgres_are_audited_and_repaired() {
    audits_every_kind_of_table(&Database::Postgres(Postgres::start().await)).await;
}

#[tokio::test]
async fn tables_of_clickhouse_are_audited_and_repaired() {
    audits_every_kind_of_table(&Database::Clickhouse(Clickhouse::start().await)).await;
}

#[tokio::test]
async fn tables_of_sqlite_are_audited_and_repaired() {
    let folder = tempfile::tempdir().unwrap();
    audits_every_kind_of_table(&Database::Sqlite(folder.path().join("orders.db"))).await;
}

#[tokio::test]
async fn tables_of_mysql_are_audited_and_repaired() {
    audits_every_kind_of_table(&Database::Mysql(Mysql::start().await)).await;
}
