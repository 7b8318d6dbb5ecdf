use jetsink::disposition::Fault;
use jetsink::message::envelope::SourceNames;
use jetsink::sinks::SinkSettings as _;
use jetsink::sinks::clickhouse::ClickhouseSettings;
use jetsink::testing::conformance::write_now;

use super::{finding, findings, order};
use crate::harness::Clickhouse;

const COLUMNS: &str = "stream String, stream_sequence Nullable(UInt64), timestamp DateTime64(6)";

fn settings(url: &str, table: &str, more: &str) -> ClickhouseSettings {
    toml::from_str(&format!(
        "url = {url:?}\ntable = {table:?}\ncolumns.id = 'payload.id'\n{more}"
    ))
    .unwrap()
}

#[tokio::test]
async fn check_names_engines_and_columns_that_lose_double_or_stop_rows() {
    let server = Clickhouse::start().await;
    for (table, column, engine, words) in [
        ("nothing", "id", "Null", "engine Null"),
        ("volatile", "id", "Memory", "engine Memory"),
        ("upper", "ID", "Log", "has no column id, but ID"),
        ("log", "id", "Log", "before its disk has them"),
        (
            "usual",
            "id",
            "MergeTree ORDER BY id",
            "before its disk has them",
        ),
    ] {
        server
            .sql(&format!(
                "CREATE TABLE {table} ({column} Int32, {COLUMNS}) ENGINE = {engine}"
            ))
            .await;
        let settings = settings(&server.url(), table, "");
        if let Some(sql) = finding(&settings, words).await.remedy.strip_prefix("run: ") {
            server.sql(sql).await;
        }
    }
    assert_eq!(findings(&settings(&server.url(), "usual", "")).await, []);
}

#[tokio::test]
async fn a_url_cannot_make_the_server_skip_rows_and_a_password_arrives_as_it_is() {
    let (server, folder) = (Clickhouse::start().await, tempfile::tempdir().unwrap());
    server
        .sql(&format!(
            "CREATE TABLE t (id Int32, {COLUMNS}) ENGINE = MergeTree ORDER BY id"
        ))
        .await;
    let file = folder.path().join("password");
    std::fs::write(&file, "Xy%41z").unwrap();
    server.set_password("Xy%41z");
    let url = server.url().replace("://", "://sink@") + "?input_format_allow_errors_num=10";
    let settings = settings(&url, "t", &format!("password_file = {file:?}"));
    let sink = settings
        .open(&SourceNames::shared("ORDERS", "sink"))
        .await
        .unwrap();
    let failed = write_now(
        &*sink,
        vec![order(1, br#"{"id":1}"#), order(2, br#"{"id":"n/a"}"#)],
    )
    .await;
    assert!(matches!(failed[..], [(2, Fault::Refused(_))]), "{failed:?}");
    assert_eq!(server.sql("SELECT id FROM t").await, ["1"]);
}

#[tokio::test]
async fn an_error_behind_status_200_is_no_success() {
    let server = Clickhouse::start().await;
    server
        .sql(&format!(
            "CREATE TABLE t (id Int32, {COLUMNS}, CONSTRAINT small CHECK id < 2) ENGINE = Memory"
        ))
        .await;
    server.report_errors_late();
    let sink = settings(&server.url(), "t", "")
        .open(&SourceNames::shared("ORDERS", "sink"))
        .await
        .unwrap();
    let failed = write_now(
        &*sink,
        vec![order(1, br#"{"id":1}"#), order(2, br#"{"id":2}"#)],
    )
    .await;
    assert!(matches!(failed[..], [(2, Fault::Refused(_))]), "{failed:?}");
    assert_eq!(server.sql("SELECT id FROM t").await, ["1"]);
}
