use jetsink_conformance::write_now;
use jetsink_disposition::Fault;
use jetsink_harness::servers::Clickhouse;
use jetsink_harness::{Daemon, Rig};
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_clickhouse::ClickhouseSettings;
use jetsink_sinks_contract::SinkSettings as _;
use jetsink_sinks_table::Sql;

use super::{assert_refused, finding, findings, open, order, write};

const COLUMNS: &str = "stream String, stream_sequence Nullable(UInt64), timestamp DateTime64(6)";

fn settings(url: &str, table: &str, more: &str) -> Sql<ClickhouseSettings> {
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

#[tokio::test]
async fn values_that_clickhouse_would_change_are_refused_and_its_epoch_times_stay() {
    let server = Clickhouse::start().await;
    let columns = "id Int32, at DateTime('UTC'), small Float32, counts Map(String, UInt8), uuid UUID, \
        names Map(UInt8, String)";
    server
        .sql(&format!(
            "CREATE TABLE t ({columns}, {COLUMNS}) ENGINE = Memory"
        ))
        .await;
    let more = ["at", "small", "counts", "uuid", "names"]
        .map(|name| format!("columns.{name} = 'payload.{name}'\n"));
    let sink = open(&settings(&server.url(), "t", &more.concat())).await;
    let bodies = [
        r#"{"at":1798240615,"counts":{"a":255},"names":{"255":"a"}}"#,
        r#"{"at":"1798240615123"}"#,
        r#"{"at":"Fri, 25 Dec 2026 23:16:55 GMT"}"#,
        r#"{"at":"12"}"#,
        r#"{"at":"9999-12-31T23:59:59Z"}"#,
        r#"{"at":"31 Dec 9999"}"#,
        r#"{"at":"2026-02-30 10:00:00"}"#,
        r#"{"small":1e39}"#,
        r#"{"counts":{"a":300}}"#,
        r#"{"uuid":"zzzzzzzz-0000-0000-0000-000000000000"}"#,
        r#"{"names":{"300":"a"}}"#,
    ];
    assert_refused(
        &write(&*sink, 1, &bodies).await,
        &[
            (4, "set unit"),
            (5, "out of range"),
            (6, "column at"),
            (7, "column at"),
            (8, "column small"),
            (9, "column counts"),
            (10, "column uuid"),
            (11, "column names"),
        ],
    );
    assert_eq!(
        server
            .sql("SELECT toUInt32(at), count(), sum(counts['a']) FROM t GROUP BY at")
            .await,
        ["1798240615\t3\t255"]
    );

    server.sql("ALTER TABLE t MODIFY COLUMN id UInt8").await;
    assert_refused(
        &write(&*sink, 11, &[r#"{"id":300}"#]).await,
        &[(11, "column id (UInt8)")],
    );
}

#[tokio::test]
async fn a_typed_table_is_created_and_takes_any_body() {
    let server = Clickhouse::start().await;
    let columns = "columns.body = { from = 'payload', type = 'bytes', required = true }\n\
                   columns.at = { from = 'headers.At', type = 'timestamp', unit = 's' }";
    let settings: Sql<ClickhouseSettings> =
        toml::from_str(&format!("url = {:?}\ntable = 't'\n{columns}", server.url())).unwrap();
    let mut message = order(1, b"\x08\x96\x00\"\\\n\xff");
    message.headers.append("At", "1.5");
    assert_eq!(
        write_now(&*open(&settings).await, vec![message, order(2, b"a")]).await,
        []
    );
    assert_eq!(
        server
            .sql("SELECT hex(body), at FROM t ORDER BY stream_sequence")
            .await,
        ["089600225C0AFF\t1970-01-01 00:00:01.500000", "61\t\\N"]
    );
    assert_eq!(findings(&settings).await, []);
}

#[tokio::test]
async fn a_message_on_which_a_view_fails_is_a_dead_letter_and_the_views_get_all_others() {
    let (server, rig) = (Clickhouse::start().await, Rig::start().await);
    for sql in [
        &format!(
            "CREATE TABLE t (id String, n Nullable(Int8), unit String DEFAULT '0', digits UInt8 MATERIALIZED length(id), {COLUMNS}) ENGINE = MergeTree ORDER BY id"
        ),
        "CREATE TABLE `the numbers` (id Int32, n Int8) ENGINE = MergeTree ORDER BY id",
        "CREATE MATERIALIZED VIEW numbers TO `the numbers` AS SELECT toInt32(t.id) + toInt32(unit) AS id, n FROM t WHERE digits > 0",
        "CREATE MATERIALIZED VIEW counts ENGINE = SummingMergeTree ORDER BY stream AS SELECT stream, count() AS messages FROM t AS source GROUP BY stream",
    ] {
        server.sql(sql).await;
    }
    let bodies = (1..=100).map(|number| match number {
        30 => br#"{"id":"it's \\ CANARY","n":1}"#.to_vec(),
        70 => br#"{"id":70}"#.to_vec(),
        _ => format!(r#"{{"id":{number},"n":1}}"#).into_bytes(),
    });
    rig.client.publish_many("src.a", bodies.collect()).await;
    let mut settings = rig.settings_with_usual_limits();
    settings
        .unset("sink")
        .unset("delivery.batch_size")
        .set("sink.type", "clickhouse");
    settings
        .set("sink.clickhouse.url", server.url())
        .set("sink.clickhouse.table", "t");
    settings
        .set("sink.clickhouse.columns.id", "payload.id")
        .set("sink.clickhouse.columns.n", "payload.n");
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    let mut dead = rig.dead_letters().await;
    dead.sort_unstable();
    assert_eq!(dead, [30, 70]);
    let counts = "SELECT (SELECT count() FROM t), (SELECT count() FROM `the numbers`), (SELECT sum(messages) FROM counts)";
    assert_eq!(server.sql(counts).await, ["98\t98\t98"]);
    let letter = rig.client.messages("DLQ").await[0].json().to_string();
    assert!(
        letter.contains("materialized view default.numbers"),
        "{letter}"
    );
    assert!(!daemon.log().contains("CANARY"));

    // A constraint of the target is beyond the trial.
    server
        .sql("ALTER TABLE `the numbers` ADD CONSTRAINT small CHECK id < 200")
        .await;
    rig.client.publish("src.a", r#"{"id":200,"n":1}"#).await;
    daemon.logs("it can lack these messages").await;
    daemon.stop().await;
}

#[tokio::test]
async fn check_names_a_view_that_cannot_be_tried() {
    let server = Clickhouse::start().await;
    server.sql(&format!("CREATE TABLE t (id Int32, {COLUMNS}) ENGINE = MergeTree ORDER BY id SETTINGS fsync_after_insert = 1")).await;
    server.sql("CREATE MATERIALIZED VIEW v ENGINE = Memory AS SELECT id FROM t WHERE id IN (SELECT id FROM t)").await;
    finding(
        &settings(&server.url(), "t", ""),
        "cannot try rows on the materialized view default.v",
    )
    .await;
}

#[tokio::test]
async fn an_insert_waits_for_the_disk_whatever_the_table_and_the_url_say() {
    let server = Clickhouse::start().await;
    let table = format!(
        "CREATE TABLE t (id Int32, waits Bool DEFAULT getSetting('wait_for_async_insert'), \
         {COLUMNS}) ENGINE = MergeTree ORDER BY id SETTINGS async_insert = 1"
    );
    server.sql(&table).await;
    let url = format!("{}/?wait_for_async_insert=0", server.url());
    let sink = open(&settings(&url, "t", "")).await;
    assert_eq!(write(&*sink, 1, &[r#"{"id":7}"#]).await, []);
    assert_eq!(server.sql("SELECT id, waits FROM t").await, ["7\ttrue"]);
}
