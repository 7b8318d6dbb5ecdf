//! Tables with a key that version 0.1.0 wrote before the server changed the creation time of the stream:
//! tests/stored/vectors/0.1.0-created-changed.

use std::fs;

use jetsink_harness::servers::{Clickhouse, Mysql, Postgres};
use jetsink_harness::{Daemon, Rig, RigPlan, Settings, dlq};
use serde_json::Value;

use super::{Database, settings};
use crate::sinks::object_store::upgrade::{server_with_changed_creation_time, written};

impl Database {
    /// Creates the table of the vector. Returns the settings for it.
    async fn restore(&self, rig: &Rig) -> Settings {
        let script = |sink: &str| fs::read_to_string(written(&format!("{sink}.sql"))).unwrap();
        let sink = match self {
            Self::Clickhouse(server) => {
                for statement in script("clickhouse").trim().split_terminator(';') {
                    server.sql(statement.trim()).await;
                }
                "clickhouse"
            }
            // That version had no such sink, so the table gets the rows of PostgreSQL's.
            Self::Mysql(server) => {
                let script = script("postgres").replace("+00'", "'").replace('"', "`");
                let (_, rows) = script.split_once("INSERT").unwrap();
                server
                    .sql(&format!(
                        "CREATE TABLE orders (n text, place varbinary(99) PRIMARY KEY, stream_sequence bigint,
                             stream_created datetime(6)); INSERT {rows}"
                    ))
                    .await;
                "mysql"
            }
            Self::Postgres(server) => {
                server.sql(&script("postgres")).await;
                "postgres"
            }
            Self::Sqlite(path) => {
                rusqlite::Connection::open(path)
                    .unwrap()
                    .execute_batch(&script("sqlite"))
                    .unwrap();
                "sqlite"
            }
        };
        let mut settings = settings(rig, self);
        settings
            .set(&format!("sink.{sink}.key"), vec!["place"])
            .set(&format!("sink.{sink}.columns.place"), "subject")
            .set(&format!("sink.{sink}.columns.n"), "payload.n");
        settings
    }

    /// The values of the rows `src._a` and `src._b`.
    async fn values(&self) -> Vec<String> {
        let sql = "SELECT n FROM orders ORDER BY place";
        match self {
            Self::Clickhouse(server) => server.sql(&sql.replace("orders", "orders FINAL")).await,
            Self::Mysql(server) => server.sql(sql).await,
            Self::Postgres(server) => server.sql(sql).await,
            Self::Sqlite(path) => {
                let file = rusqlite::Connection::open(path).unwrap();
                let mut rows = file.prepare(sql).unwrap();
                rows.query_map([], |row| row.get(0))
                    .unwrap()
                    .map(Result::unwrap)
                    .collect()
            }
        }
    }
}

/// Runs a daemon until it has settled everything.
async fn run(rig: &Rig, settings: &Settings) {
    let mut daemon = Daemon::start(settings, &[]);
    rig.drained().await;
    daemon.kill();
}

async fn keeps_the_newest_rows(database: &Database) {
    let rig = server_with_changed_creation_time().await;
    let settings = database.restore(&rig).await;
    // The rows are from messages 4 and 5. Messages 1 and 2 are older than the new creation time, and 3 is not.
    rig.client.delete_many("SRC", &[4, 5]).await;
    run(&rig, &settings).await;
    assert_eq!(
        database.values().await,
        ["4", "5"],
        "old messages replace no row"
    );

    rig.client.publish("src._a", "{\"n\":6}").await;
    run(&rig, &settings).await;
    assert_eq!(
        database.values().await,
        ["6", "5"],
        "a newer message replaces its row"
    );

    rig.client.delete_many("SRC", &[6]).await;
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    rig.client
        .create_consumer("SRC", &RigPlan::redelivering().durable)
        .await;
    run(&rig, &settings).await;
    assert_eq!(
        database.values().await,
        ["6", "5"],
        "the table has rows with both times now"
    );

    rig.client.api("STREAM.DELETE.SRC", &Value::Null).await;
    RigPlan::redelivering().make(&rig.client).await;
    rig.client.publish("src._a", "{\"n\":7}").await;
    rig.client.publish("src._b", "{\"n\":8}").await;
    run(&rig, &settings).await;
    assert_eq!(
        database.values().await,
        ["7", "8"],
        "a stream that was created again wins"
    );
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

#[tokio::test]
async fn postgres_keeps_the_newest_rows() {
    keeps_the_newest_rows(&Database::Postgres(Postgres::start().await)).await;
}

#[tokio::test]
async fn mysql_keeps_the_newest_rows() {
    keeps_the_newest_rows(&Database::Mysql(Mysql::start().await)).await;
}

#[tokio::test]
async fn clickhouse_keeps_the_newest_rows() {
    keeps_the_newest_rows(&Database::Clickhouse(Clickhouse::start().await)).await;
}

#[tokio::test]
async fn sqlite_keeps_the_newest_rows() {
    let folder = tempfile::tempdir().unwrap();
    keeps_the_newest_rows(&Database::Sqlite(folder.path().join("orders.db"))).await;
}

#[tokio::test]
async fn dead_letters_from_before_the_change_can_be_redriven_and_replace_no_newer_row() {
    let rig = server_with_changed_creation_time().await;
    let database = Database::Sqlite(rig.folder().join("orders.db"));
    let settings = database.restore(&rig).await;
    rig.client.delete_many("SRC", &[4, 5]).await;
    run(
        &rig,
        settings.clone().set("size_policy.max_payload_bytes", "1 B"),
    )
    .await;
    assert_eq!(rig.dead_letters().await.len(), 3);
    let configuration = rig.folder().join("jetsink.toml");
    fs::write(&configuration, settings.text()).unwrap();
    let words = [
        "redrive",
        "--through-pipeline",
        "--yes",
        "-c",
        configuration.to_str().unwrap(),
    ];
    dlq(&rig.server, &words).await.assert_success();
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    assert_eq!(database.values().await, ["4", "5"]);
}

/// A new durable would deliver everything again, and the file sink remembers its messages only for a while.
#[tokio::test]
async fn a_directory_still_shows_that_the_durable_of_its_stream_was_deleted() {
    let rig = server_with_changed_creation_time().await;
    run(&rig, &rig.settings()).await;
    let before_the_change = jetsink_jetstream::api::nanoseconds("2026-12-26T04:03:06.860173202Z");
    fs::write(
        rig.sink().join(".jetsink/stream"),
        before_the_change.to_string(),
    )
    .unwrap();
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    let mut settings = rig.settings();
    settings.set("consumer.mode", "create_if_missing");
    let mut daemon = Daemon::start(&settings, &[]);
    assert_ne!(daemon.exit_code().await, Some(0));
    assert!(
        rig.client
            .try_api("CONSUMER.INFO.SRC.w", &Value::Null)
            .await
            .is_err()
    );
}
