use jetsink::disposition::Fault;
use jetsink::message::envelope::{Envelope, SourceNames};
use jetsink::sinks::SinkSettings as _;
use jetsink::sinks::postgres::PostgresSettings;
use jetsink::testing::conformance::write_now;
use tokio::net::TcpListener;

use super::{finding, findings, order};
use crate::harness::{Daemon, Postgres, Rig, SOON};

const COLUMNS: &str = "stream text, stream_sequence bigint, timestamp timestamptz";
const IDENTITY: &str = "stream, stream_sequence, timestamp";

fn settings(url: &str, table: &str, more: &str) -> PostgresSettings {
    toml::from_str(&format!("url = {url:?}\ntable = {table:?}\n{more}")).unwrap()
}

/// Runs the printed SQL of each of these findings. Then nothing may be left to find, and a message that comes twice has one row.
async fn mend(server: &Postgres, url: &str, (table, more): (&str, &str), expected: &[&str]) {
    let settings = settings(url, table, &format!("columns.id = 'payload.id'\n{more}"));
    for words in expected {
        let remedy = finding(&settings, words).await.remedy;
        server.sql(remedy.strip_prefix("run: ").unwrap()).await;
    }
    assert_eq!(findings(&settings).await, [], "{table}");
    let sink = settings
        .open(&SourceNames::shared("ORDERS", "sink"))
        .await
        .unwrap();
    sink.note_stream(1).await;
    for delivery_count in [1, 2] {
        let message = Envelope {
            delivery_count,
            ..order(1, br#"{"id":7}"#)
        };
        assert_eq!(write_now(&*sink, vec![message]).await, [], "{table}");
    }
    assert_eq!(
        server.sql(&format!("SELECT id FROM {table}")).await,
        ["7"],
        "{table}"
    );
}

#[tokio::test]
async fn the_printed_sql_mends_what_would_lose_double_or_stop_rows() {
    let server = Postgres::start().await;
    let usual = format!("{COLUMNS}, UNIQUE ({IDENTITY})");
    server
        .sql(&format!(
            "CREATE UNLOGGED TABLE fast (id int, {usual});
             CREATE TABLE parted (id int, {COLUMNS}) PARTITION BY LIST (id); CREATE TABLE rest PARTITION OF parted DEFAULT;
             CREATE TABLE not_distinct (id int, {COLUMNS}, UNIQUE NULLS NOT DISTINCT ({IDENTITY}, id));
             CREATE TABLE counted (id int GENERATED ALWAYS AS IDENTITY, {usual});
             CREATE TABLE keyed (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, stream_sequence bigint, stream_created timestamptz);
             CREATE ROLE sink LOGIN PASSWORD 'right'; CREATE SCHEMA sales; CREATE TABLE sales.t (id serial, number serial, {usual});
             GRANT SELECT, INSERT ON sales.t TO sink"
        ))
        .await;
    let url = server.url();
    mend(&server, &url, ("fast", ""), &["UNLOGGED"]).await;
    mend(
        &server,
        &url,
        ("parted", ""),
        &["has no unique index", "can be NULL"],
    )
    .await;
    mend(&server, &url, ("not_distinct", ""), &[]).await;
    mend(&server, &url, ("counted", ""), &[]).await;
    mend(
        &server,
        &url,
        ("keyed", "key = ['id']"),
        &["GENERATED ALWAYS"],
    )
    .await;
    mend(
        &server,
        &url,
        ("absent.t", ""),
        &["schema absent does not exist", "does not exist"],
    )
    .await;
    let as_sink = url.replace("postgres:of-the-tests@", "sink:right@");
    mend(
        &server,
        &as_sink,
        ("sales.t", ""),
        &["may not use schema sales", "lacks a privilege"],
    )
    .await;
}

#[tokio::test]
async fn check_and_start_name_a_table_that_cannot_work() {
    let server = Postgres::start().await;
    server
        .sql(&format!(
            "CREATE TABLE t (userId text, twice int GENERATED ALWAYS AS (stream_sequence * 2) STORED, {COLUMNS}, UNIQUE ({IDENTITY}));
             CREATE VIEW v AS SELECT * FROM t; CREATE TABLE parted (id int, region text, {COLUMNS}) PARTITION BY LIST (region)"
        ))
        .await;
    for (table, column, words) in [
        ("t", "userId", "has no column userId, but userid"),
        ("t", "twice", "computes column twice"),
        ("v", "userid", "is a view"),
        ("parted", "id", "partitioned by region"),
    ] {
        let settings = settings(
            &server.url(),
            table,
            &format!("columns.{column} = 'payload.id'"),
        );
        assert_eq!(finding(&settings, words).await.remedy, "");
        let refusal = settings
            .open(&SourceNames::shared("ORDERS", "sink"))
            .await
            .unwrap_err()
            .to_string();
        assert!(refusal.contains(words), "{refusal}");
    }
}

#[tokio::test]
async fn a_message_without_a_partition_waits_alone_whatever_the_name_of_the_column() {
    let server = Postgres::start().await;
    let create = format!(
        "CREATE TABLE t (event_timestamp date, {COLUMNS}, PRIMARY KEY ({IDENTITY}, event_timestamp))"
    );
    server
        .sql(&format!("{create} PARTITION BY RANGE (event_timestamp)"))
        .await;
    let settings = settings(&server.url(), "t", "columns.event_timestamp = 'payload.at'");
    let sink = settings
        .open(&SourceNames::shared("ORDERS", "sink"))
        .await
        .unwrap();
    let failed = write_now(&*sink, vec![order(1, br#"{"at":"1970-01-01"}"#)]).await;
    assert!(
        matches!(failed[..], [(1, Fault::PlaceDown { .. })]),
        "{failed:?}"
    );
}

#[tokio::test]
async fn a_silent_host_is_passed_over_and_the_password_comes_from_libpqs_variables() {
    let (server, rig) = (Postgres::start().await, Rig::start().await);
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hosts = format!(
        "{},localhost:{}",
        silent.local_addr().unwrap(),
        server.port()
    );
    let file = rig.folder().join("pgpass");
    std::fs::write(
        &file,
        format!(
            "localhost:1:*:*:wrong\nlocalhost:{}:*:postgres:of-the-tests\n",
            server.port()
        ),
    )
    .unwrap();
    let mut settings = rig.settings_with_usual_limits();
    settings
        .unset("sink")
        .set("sink.type", "postgres")
        .set("sink.postgres.table", "t");
    settings.set(
        "sink.postgres.url",
        format!("postgres://postgres@{hosts}/postgres?connect_timeout=2"),
    );
    for variable in [
        ("PGPASSWORD", "of-the-tests"),
        ("PGPASSFILE", file.to_str().unwrap()),
    ] {
        rig.client.publish("src.a", "{}").await;
        let daemon = Daemon::start(&settings, &[variable]);
        rig.drained(SOON).await;
        daemon.stop().await;
    }
    assert_eq!(server.sql("SELECT count(*) FROM t").await, ["2"]);
}
