//! The daemon and its commands with each database, when the server goes back in time. The parts of
//! one database share its server.

#![allow(clippy::future_not_send, reason = "each test has a thread of its own")]

use std::path::Path;

use async_nats::ConnectOptions;
use jetsink_delivery::SinkNotice;
use jetsink_harness::audit::{audit, finds_and_repairs};
use jetsink_harness::servers::{Clickhouse, Mysql, Postgres};
use jetsink_harness::{Client, Daemon, Rig, RigPlan, Server, ServerPlan, Settings};
use jetsink_message::envelope::SourceNames;
use serde_json::{Value, json};

use super::{Database, histories, load_settings, open};
use crate::sinks::reused_sequences::{each_new_message_arrives, set_back, snapshot};

const KEYED: &str = "key = ['id']
    columns.id = { from = 'payload.id', type = 'integer' }
    columns.state = { from = 'payload.state', type = 'text' }";

fn settings(rig: &Rig, database: &Database, lines: &str) -> Settings {
    let mut settings = rig.settings_with_usual_limits();
    settings.unset("sink").merge(&database.sink(lines));
    settings
}

async fn publish(rig: &Rig, state: &str, ids: &[u64]) {
    for id in ids {
        let body = json!({ "id": id, "state": state }).to_string();
        rig.client.publish("src.a", body).await;
    }
}

/// Runs a daemon until it has settled everything.
async fn run(rig: &Rig, settings: &Settings) {
    let mut daemon = Daemon::start(settings, &[]);
    rig.drained().await;
    daemon.kill();
}

/// Replaces the durable by one that begins at this sequence.
async fn start_durable_at(rig: &Rig, sequence: u64) {
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    let plan = RigPlan::redelivering()
        .durable("deliver_policy", "by_start_sequence")
        .durable("opt_start_seq", sequence);
    rig.client.create_consumer("SRC", &plan.durable).await;
}

async fn new_messages_replace_the_rows_of_lost_ones(database: &Database) {
    let mut rig = RigPlan::redelivering().start().await;
    let settings = settings(&rig, database, &format!("table = 'stock'\n{KEYED}"));
    let mut daemon = Daemon::start(&settings, &[]);
    publish(&rig, "old", &[1, 2, 3]).await;
    rig.drained().await;
    let saved = snapshot(&mut rig).await;
    publish(&rig, "lost", &[1, 2, 3, 1, 2, 3]).await;
    rig.drained().await;

    set_back(&mut rig, &saved).await;
    publish(&rig, "new", &[3, 2, 1]).await;
    rig.drained().await;
    assert_eq!(database.states("stock").await, ["new"; 3]);
    daemon.logs("uses their sequences again").await;
    assert_eq!(audit(&settings, &[]).await["clean"], true);

    daemon.kill();
    set_back(&mut rig, &saved).await;
    publish(&rig, "newer", &[1, 2]).await;
    run(&rig, &settings).await;
    publish(&rig, "newest", &[3, 2]).await;
    run(&rig, &settings).await;
    let expected = ["newer", "newest", "newest"];
    assert_eq!(database.states("stock").await, expected);
    assert_eq!(audit(&settings, &[]).await["clean"], true);
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

/// The new messages are acknowledged without a row, as by a version that dropped them. With a time
/// column that shows even when the stream is as long as before, and has the same keys again.
async fn a_repair_mends_rows_that_were_hit(database: &Database, has_time: bool) {
    let mut rig = RigPlan::redelivering().start().await;
    let (table, time) = if has_time {
        ("timed", "columns.stored_at = 'timestamp'")
    } else {
        ("untimed", "")
    };
    let settings = settings(
        &rig,
        database,
        &format!("table = '{table}'\n{KEYED}\n{time}"),
    );
    let saved = snapshot(&mut rig).await;
    publish(&rig, "lost", &[1, 2, 1, 2]).await;
    run(&rig, &settings).await;
    set_back(&mut rig, &saved).await;
    let (ids, missing): (&[u64], _) = if has_time {
        (&[1, 2, 1, 2], "1..4")
    } else {
        (&[1, 2], "1..2")
    };
    publish(&rig, "new", ids).await;
    for _ in ids {
        jetsink_harness::audit::lose_next(&rig.client, "SRC").await;
    }
    finds_and_repairs(&settings, &[missing]).await;
    assert_eq!(database.states(table).await, ["new"; 2]);
}

async fn the_printed_statement_ends_the_rows_of_an_earlier_bucket(database: &Database) {
    let rig = RigPlan::redelivering().start().await;
    let lines = "table = 'mirror'\nkey = ['id']
        columns.id = { from = 'kv_key', type = 'text' }
        columns.state = { from = 'payload.state', type = 'text' }";
    let mut settings = settings(&rig, database, lines);
    settings.set("consumer.stream", "KV_stock");
    let fill_bucket = async |state: &str, keys: &[&str]| {
        let bucket =
            json!({ "name": "KV_stock", "subjects": ["$KV.stock.>"], "max_msgs_per_subject": 1 });
        rig.client.create_stream(&bucket).await;
        let durable = RigPlan::redelivering().durable;
        rig.client.create_consumer("KV_stock", &durable).await;
        for key in keys {
            let body = json!({ "state": state }).to_string();
            rig.client.publish(&format!("$KV.stock.{key}"), body).await;
        }
        let daemon = Daemon::start(&settings, &[]);
        rig.settled("KV_stock", "w").await;
        daemon
    };
    let warning = "has rows of an earlier bucket";
    let mut daemon = fill_bucket("old", &["a", "b"]).await;
    daemon.kill();
    assert!(!daemon.log().contains(warning), "{}", daemon.log());
    rig.client.api("STREAM.DELETE.KV_stock", &Value::Null).await;
    let mut daemon = fill_bucket("new", &["a"]).await;
    daemon.logs(warning).await;
    daemon.kill();
    assert_eq!(database.states("mirror").await, ["new", "old"]);

    let log = daemon.log();
    let (_, rest) = log.split_once("delete those rows with: ").unwrap();
    let (statement, _) = rest.lines().next().unwrap().rsplit_once(';').unwrap();
    database.sql(statement).await;
    assert_eq!(database.states("mirror").await, ["new"]);
}

/// The table has the messages 1 to 6, of the keys 1, 2, 3, 1, 2, 3.
async fn a_table_of_release_d1fd5cf_is_continued(database: &Database) {
    let written = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored/keyed/d1fd5cf");
    let script = written.join(format!("{}.sql", database.kind()));
    database
        .sql(&std::fs::read_to_string(script).unwrap())
        .await;
    let mut server = Server::start(&ServerPlan::default()).await;
    server.stop().await;
    server.set_back("", written.join("server"));
    server.restart().await;
    let client = Client::connect(&server, ConnectOptions::new()).await;
    let plan = RigPlan::redelivering();
    client.create_stream(&plan.dead_letters).await;
    client.create_consumer("SRC", &plan.durable).await;
    let rig = Rig::on(server, client);
    let settings = settings(&rig, database, &format!("table = 'released'\n{KEYED}"));

    // Otherwise they would repair what the older messages break.
    rig.client.delete_many("SRC", &[4, 5, 6]).await;
    run(&rig, &settings).await;
    assert_eq!(database.states("released").await, ["second"; 3]);
    publish(&rig, "third", &[2]).await;
    start_durable_at(&rig, 2).await;
    run(&rig, &settings).await;
    let expected = ["second", "third", "second"];
    assert_eq!(database.states("released").await, expected);
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

async fn only_the_sink_that_creates_a_table_says_so(database: &Database) {
    let sink = database.sink("table = 'fresh'");
    let source = SourceNames::shared("SRC", "w");
    let name = "table fresh".to_owned();
    for expected in [vec![name], vec![]] {
        let settings = load_settings(&sink).sink;
        let check = settings.chosen().check_destination(&source).await;
        assert_eq!(check.to_be_created, expected);
        let notice = |name| SinkNotice::NewDestination { name };
        let notices: Vec<_> = expected.into_iter().map(notice).collect();
        assert_eq!(open(&sink).await.take_notices(), notices);
    }
}

async fn survives_lost_writes(database: &Database) {
    only_the_sink_that_creates_a_table_says_so(database).await;
    histories::idle_daemons_notice(database).await;
    let without_key = database.sink("");
    let stored = async || database.counts().await.0.try_into().unwrap();
    tokio::join!(
        Box::pin(each_new_message_arrives(&without_key, stored)),
        Box::pin(new_messages_replace_the_rows_of_lost_ones(database)),
        Box::pin(async {
            a_repair_mends_rows_that_were_hit(database, true).await;
            a_repair_mends_rows_that_were_hit(database, false).await;
            the_printed_statement_ends_the_rows_of_an_earlier_bucket(database).await;
            a_table_of_release_d1fd5cf_is_continued(database).await;
        }),
    );
}

#[tokio::test]
async fn postgres_survives_lost_writes() {
    survives_lost_writes(&Database::Postgres(Postgres::start().await)).await;
}

#[tokio::test]
async fn mysql_survives_lost_writes() {
    survives_lost_writes(&Database::Mysql(Mysql::start().await)).await;
}

#[tokio::test]
async fn clickhouse_survives_lost_writes() {
    survives_lost_writes(&Database::Clickhouse(Clickhouse::start().await)).await;
}

#[tokio::test]
async fn sqlite_survives_lost_writes() {
    let folder = tempfile::tempdir().unwrap();
    survives_lost_writes(&Database::Sqlite(folder.path().join("orders.db"))).await;
}
