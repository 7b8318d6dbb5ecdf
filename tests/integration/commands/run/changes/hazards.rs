//! A start is refused if the destination's triggers, time zone or stored types would spoil its rows.

use std::fs;

use jetsink_harness::ServerKind;
use jetsink_harness::servers::{Bucket, Mysql, Postgres};
use jetsink_harness::shell::{Shell, assert_ended};
use serde_json::json;

use super::support::{RUN, accepting, entry, execute, printed, refusal, refused, select, succeeds};
use crate::guides::table_recipes::database::Database;

const CREATED: &str = "created datetime DEFAULT CURRENT_TIMESTAMP";
const SIGNUP: &str = r#"{"id":1,"seen":"2026-03-01T10:00:00Z"}"#;

/// Returns a shell whose stream has one message, and the line that stores it in a new table.
async fn signups(database: &Database, table: &str, columns: &str) -> (Shell, String) {
    let create = format!("CREATE TABLE {table} (id int PRIMARY KEY, {columns})");
    database.sql(&create).await;
    let shell = Shell::new(ServerKind::New).await;
    shell.client.publish("orders.new", SIGNUP).await;
    let (password, address) = (database.export_password(), database.address());
    let line = format!("{password}; {RUN} --stream ORDERS --to '{address}' --table {table}");
    (shell, line)
}

/// Returns by how many hours the column `created` is behind the server's clock.
async fn hours_behind(database: &Database, table: &str) -> Vec<String> {
    let hours = "TIMESTAMPDIFF(HOUR, created, CONVERT_TZ(now(), @@time_zone, '+09:00'))";
    database.sql(&format!("SELECT {hours} FROM {table}")).await
}

async fn server_in_tokyo() -> Database {
    let database = Database::Mysql(Mysql::start().await);
    database.sql("SET GLOBAL time_zone = '+09:00'").await;
    database
}

#[tokio::test]
async fn a_proposal_saves_the_zone_of_the_server_and_a_pipeline_keeps_it() {
    let database = server_in_tokyo().await;
    for (table, flags) in [("mirrored", ""), ("merged", "--existing-row merge")] {
        let (shell, line) = signups(&database, table, CREATED).await;
        succeeds(&shell, &format!("{line} --propose-columns {flags}")).await;
        assert_eq!(hours_behind(&database, table).await, ["0"], "{table}");

        let path = shell.path("jetsink.toml");
        let file = fs::read_to_string(&path).unwrap();
        fs::write(path, file.replace("time_zone =", "# time_zone =")).unwrap();
        let line = format!("{}; {RUN}", database.export_password());
        refused(&shell, &line, "setting_lost").await;
    }
}

#[tokio::test]
async fn only_a_new_pipeline_must_choose_a_zone() {
    let database = server_in_tokyo().await;
    let (shell, line) = signups(
        &database,
        "both_types",
        &format!("seen timestamp NULL, {CREATED}"),
    )
    .await;
    let undecided = shell.run(&format!("{line} --propose-columns")).await;
    assert_ended(&undecided, 78, "must stay in UTC");
    assert!(hours_behind(&database, "both_types").await.is_empty());

    let (shell, line) = signups(&database, "later", "name text").await;
    let line = format!("{line} --column id=payload.id --set sink.mysql.ledger=first");
    succeeds(&shell, &line).await;
    database
        .sql("ALTER TABLE later ADD changed datetime ON UPDATE CURRENT_TIMESTAMP")
        .await;
    shell.client.publish("orders.new", r#"{"id":2}"#).await;
    succeeds(&shell, &line).await;

    let second = format!(
        "{} --key id --durable second",
        line.replace("=first", "=second")
    );
    assert_ended(&shell.run(&second).await, 78, r#"time_zone = "+09:00""#);
    succeeds(
        &shell,
        &format!("{second} --set sink.mysql.time_zone=+00:00"),
    )
    .await;
    assert_eq!(database.sql("SELECT count(*) FROM later").await, ["2"]);
}

#[tokio::test]
async fn a_statement_stores_no_timestamp_in_a_local_zone() {
    let database = server_in_tokyo().await;
    let (shell, line) = signups(&database, "visits", "seen timestamp NULL").await;
    let line =
        format!("{line} --propose-columns --existing-row merge --set sink.mysql.time_zone=+09:00");
    assert_ended(&shell.run(&line).await, 78, "times_shifted");
    assert_eq!(database.sql("SELECT count(*) FROM visits").await, ["0"]);
}

#[tokio::test]
async fn a_replica_in_mysql_runs_its_triggers_only_if_that_is_accepted() {
    let database = Database::Mysql(Mysql::start().await);
    let (shell, line) = signups(&database, "copies", "mark int").await;
    let line = format!(
        "{line} --column id=payload.id --key id --set sink.mysql.ledger=copied --set sink.mysql.replica=true \
         --set sink.mysql.follow_source=false"
    );
    let trigger = "CREATE TRIGGER marks BEFORE INSERT ON copies FOR EACH ROW SET NEW.mark = 7";
    database.sql(trigger).await;
    assert_ended(&shell.run(&line).await, 78, "DROP TRIGGER `shop`.`marks`;");
    assert_eq!(
        refused(&shell, &line, "triggers_fire").await,
        "triggers_fire"
    );
    // The entries of earlier releases have a digest.
    succeeds(&shell, &accepting(&line, "triggers_fire:1a2b3c")).await;
    assert_eq!(database.sql("SELECT * FROM copies").await, ["1|7"]);
}

/// The line is refused until its entry is listed, or the printed SQL has run.
async fn needs_entry_or_sql(database: &Database, shell: &Shell, line: &str, name: &str) {
    let output = refusal(shell, line).await;
    assert_eq!(entry(&output, name), name);
    succeeds(shell, &accepting(line, name)).await;
    refused(shell, line, name).await;
    let sql = printed(&output, "ALTER TABLE");
    database.sql(sql.split(';').next().unwrap()).await;
    succeeds(shell, line).await;
}

#[tokio::test]
async fn an_unlogged_table_is_refused_with_or_without_a_ledger() {
    let database = Database::Postgres(Postgres::start().await);
    let identity = "stream text, stream_sequence bigint, timestamp timestamptz, UNIQUE (stream, stream_sequence, timestamp)";
    for (table, columns, flags) in [
        ("plain", identity, ""),
        ("own", "name text", "--set sink.postgres.ledger=applied"),
    ] {
        let (shell, line) = signups(&database, table, columns).await;
        database
            .sql(&format!(
                "ALTER TABLE {table} DROP CONSTRAINT {table}_pkey, SET UNLOGGED"
            ))
            .await;
        let line = format!("{line} --column id=payload.id {flags}");
        needs_entry_or_sql(&database, &shell, &line, "table_unlogged").await;
    }
}

#[tokio::test]
async fn deletes_are_refused_for_a_table_that_cannot_mark_them() {
    let database = Database::sqlite();
    let (shell, line) = signups(
        &database,
        "users",
        "stream_sequence integer, stream_created text",
    )
    .await;
    let line = format!("{line} --column id=payload.id --key id");
    succeeds(&shell, &line).await;
    let deleting = format!("{line} --set 'sink.sqlite.delete_when=payload.id == 2'");
    needs_entry_or_sql(&database, &shell, &deleting, "deletes_unmarked").await;
    shell.client.publish("orders.gone", r#"{"id":2}"#).await;
    succeeds(&shell, &deleting).await;
    assert_eq!(
        database.sql("SELECT id FROM users WHERE deleted").await,
        ["2"]
    );
}

async fn a_parquet_column_keeps_its_type(shell: &Shell, destination: &str) {
    let write_file = |column: &str, data_type: &str| {
        let text = format!(
            "consumer = {{ stream = 'ORDERS', durable = 'lake' }}
             dead_letter.subject = 'dlq.lake'
             [sink]
             type = 'object_store'
             [sink.object_store]
             {destination}
             format = 'parquet'
             columns.{column} = {{ from = 'payload.total', type = '{data_type}' }}"
        );
        fs::write(shell.path("jetsink.toml"), text).unwrap();
    };
    let store = async |line: &str, total: &str| {
        let body = format!(r#"{{"total":{total}}}"#);
        shell.client.publish("orders.new", body).await;
        succeeds(shell, line).await;
    };
    write_file("total", "integer");
    store(RUN, "10").await;
    write_file("total", "decimal(12,2)");
    let listed = refused(shell, RUN, "type_changed").await;
    let check = shell.run("jetsink check --connect").await;
    assert!(check.text().contains(&listed), "{check:?}");

    store(&accepting(RUN, &listed), "4.49").await;
    // The newest object has the new type now.
    store(RUN, "5.5").await;
    write_file("exact", "text");
    store(RUN, "6").await;
}

#[tokio::test]
async fn a_changed_type_is_refused_in_a_directory() {
    let shell = Shell::new(ServerKind::New).await;
    a_parquet_column_keeps_its_type(&shell, "directory = 'lake'").await;
}

#[tokio::test]
async fn a_changed_type_is_refused_in_a_bucket() {
    let (shell, bucket) = (Shell::new(ServerKind::New).await, Bucket::start().await);
    let destination = format!(
        "url = 's3://events/lake'\nendpoint = '{}'\naccess_key_id = 'jetsink'\nsecret_access_key_file = {:?}",
        bucket.endpoint(),
        bucket.key()
    );
    a_parquet_column_keeps_its_type(&shell, &destination).await;
}

#[tokio::test]
async fn a_proposal_that_deletes_rows_needs_no_column_deleted() {
    let shell = Shell::new(ServerKind::New).await;
    let bucket =
        json!({ "name": "KV_flags", "subjects": ["$KV.flags.>"], "max_msgs_per_subject": 1 });
    shell.client.create_stream(&bucket).await;
    shell.client.publish("$KV.flags.a", r#"{"n":1}"#).await;
    execute(
        &shell,
        "CREATE TABLE app (kv_key text PRIMARY KEY, n integer)",
    );
    let init = "jetsink init --stream KV_flags --to sqlite:a.db --table app --propose-columns --key kv_key";
    let written = succeeds(&shell, init).await;
    assert!(!written.err.contains("refused"), "{}", written.err);
    succeeds(&shell, RUN).await;
    assert_eq!(select::<i64>(&shell, "a.db", "SELECT n FROM app"), [1]);
}
