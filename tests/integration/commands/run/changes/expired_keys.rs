//! The mirror of a bucket deletes the keys whose markers have expired while it was down.

use jetsink_harness::servers::{Clickhouse, Mysql, Postgres};
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{ServerKind, ensure, eventually};
use serde_json::{Value, json};

use super::support::{RUN, Service, assert_quiet, succeeds};
use crate::guides::table_recipes::database::Database;

const HOUR_NANOS: u64 = 3_600_000_000_000;
const MIRROR: &str = "--stream KV_sessions --durable d --table sessions \
    --column name:text=kv_key --column n:integer=payload.n --key name";

fn bucket() -> Value {
    json!({ "name": "KV_sessions", "subjects": ["$KV.sessions.>"], "max_msgs_per_subject": 1, "max_age": HOUR_NANOS,
            "allow_rollup_hdrs": true, "allow_msg_ttl": true, "subject_delete_marker_ttl": HOUR_NANOS })
}

async fn put(shell: &Shell, key: &str, value: Value) {
    let (subject, body) = (format!("$KV.sessions.{key}"), json!({ "n": value }));
    shell.client.publish(&subject, body.to_string()).await;
}

/// A bucket with the keys `expires` and `refreshed`.
pub(crate) async fn shell_with_sessions() -> Shell {
    let shell = Shell::new(ServerKind::New).await;
    shell.client.create_stream(&bucket()).await;
    put(&shell, "expires", json!(1)).await;
    put(&shell, "refreshed", json!(1)).await;
    shell
}

/// Lets each value and then its marker expire, and sets the key `refreshed` again.
pub(crate) async fn long_outage(shell: &Shell) {
    let mut brief = bucket();
    brief["max_age"] = json!(1_000_000_000);
    brief["duplicate_window"] = json!(1_000_000_000);
    shell.client.update_stream(&brief).await;
    eventually("the bucket is empty", async || {
        let state = &shell.client.stream_info("KV_sessions").await["state"];
        ensure(state["messages"] == 0, state.to_string())
    })
    .await;
    shell.client.update_stream(&bucket()).await;
    put(shell, "refreshed", json!(2)).await;
}

async fn live_rows(database: &Database) -> Vec<String> {
    let newest = database.newest();
    let sql = format!(
        "SELECT name, n FROM sessions {newest} WHERE deleted IS NULL OR deleted = '0' ORDER BY 1"
    );
    database.sql(&sql).await
}

fn line(database: &Database) -> String {
    let (password, address) = (database.export_password(), database.address());
    format!("{password}; {RUN} {MIRROR} --to '{address}' --fail-on-loss=false")
}

async fn heals(database: Database) {
    let (shell, line) = (shell_with_sessions().await, line(&database));
    succeeds(&shell, &line).await;
    long_outage(&shell).await;
    succeeds(&shell, &line).await;
    assert_eq!(live_rows(&database).await, ["refreshed|2"]);
    let values = format!(
        "SELECT n FROM sessions {} WHERE name = 'expires'",
        database.newest()
    );
    assert_eq!(database.sql(&values).await, [""]);

    put(&shell, "expires", json!(3)).await;
    succeeds(&shell, &line).await;
    assert_eq!(live_rows(&database).await, ["expires|3", "refreshed|2"]);
}

#[tokio::test]
async fn sqlite_deletes_them() {
    heals(Database::sqlite()).await;
}

#[tokio::test]
async fn postgres_deletes_them() {
    heals(Database::Postgres(Postgres::start().await)).await;
}

#[tokio::test]
async fn mysql_deletes_them() {
    heals(Database::Mysql(Mysql::start().await)).await;
}

#[tokio::test]
async fn clickhouse_deletes_them() {
    heals(Database::Clickhouse(Clickhouse::start().await)).await;
}

#[tokio::test]
async fn a_daemon_deletes_them_and_leaves_the_rows_of_another_bucket() {
    let (shell, database) = (shell_with_sessions().await, Database::sqlite());
    let mut other = bucket();
    other["name"] = json!("KV_other");
    other["subjects"] = json!(["$KV.other.>"]);
    shell.client.create_stream(&other).await;
    shell
        .client
        .publish("$KV.other.foreign", r#"{"n":7}"#)
        .await;
    let line = line(&database);
    succeeds(&shell, &line.replace("KV_sessions", "KV_other")).await;
    succeeds(&shell, &line).await;
    long_outage(&shell).await;
    let service = Service::start(&shell, &format!("{MIRROR} --to {}", database.address()));
    eventually("the expired key is deleted", async || {
        let log = service.log();
        ensure(log.contains("has deleted keys"), log)
    })
    .await;
    service.stop().await;
    assert_eq!(live_rows(&database).await, ["foreign|7", "refreshed|2"]);
}

#[tokio::test]
async fn refreshed_keys_stay() {
    let (shell, database) = (shell_with_sessions().await, Database::sqlite());
    let line = line(&database);
    succeeds(&shell, &line).await;
    for value in [2, 3] {
        put(&shell, "expires", json!(value)).await;
        put(&shell, "refreshed", json!(value)).await;
    }
    // A backfill that ends before the newest messages has not caught up.
    let early = line.replace("--until-end", "--until-sequence 5");
    assert_ended(&shell.run(&early).await, 0, "1 stored");
    assert_eq!(live_rows(&database).await, ["expires|3", "refreshed|1"]);
    assert_quiet(&shell.run(&line).await);
    assert_eq!(live_rows(&database).await, ["expires|3", "refreshed|3"]);
}

#[tokio::test]
async fn the_row_of_a_redriven_message_stays() {
    let (shell, database) = (shell_with_sessions().await, Database::sqlite());
    succeeds(
        &shell,
        &format!("jetsink init {MIRROR} --to {}", database.address()),
    )
    .await;
    let rejecting = format!("{RUN} --set size_policy.max_payload_bytes=2B");
    assert_ended(&shell.run(&rejecting).await, 0, "2 dead letters");
    succeeds(
        &shell,
        &format!("jetsink dlq redrive --all --yes && {RUN} && {RUN}"),
    )
    .await;
    assert_eq!(
        shell.client.stream_info("KV_sessions").await["state"]["first_seq"],
        3
    );
    assert_eq!(live_rows(&database).await, ["expires|1", "refreshed|1"]);
}
