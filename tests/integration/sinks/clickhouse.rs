//! The clickhouse sink at the real engine.

use std::sync::Arc;

use jetsink_conformance::{self as conformance, Rig, write_now};
use jetsink_delivery::Sink;
use jetsink_disposition::Fault;
use jetsink_harness::servers::Clickhouse;
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks_clickhouse::ClickhouseSettings;
use jetsink_sinks_contract::{OpenError, SinkSettings as _};
use jetsink_sinks_kit::conformance::{large_message, message, messages};
use jetsink_sinks_table::Sql;

fn settings(url: &str, settings: &str) -> Sql<ClickhouseSettings> {
    toml::from_str(&format!("url = {url:?}\n{settings}")).unwrap()
}

pub(crate) async fn open(url: &str, more: &str) -> Result<Arc<dyn Sink>, OpenError> {
    settings(url, more)
        .open(&SourceNames::shared("ORDERS", "sink"))
        .await
}

/// The stream sequences in a table, each as often as it is stored.
pub(crate) async fn stored(server: &Clickhouse, table: &str) -> Vec<u64> {
    let rows = server
        .sql(&format!(
            "SELECT stream_sequence FROM {table} ORDER BY stream_sequence"
        ))
        .await;
    rows.iter().map(|row| row.parse().unwrap()).collect()
}

fn order(sequence: u64, body: &str) -> Envelope {
    Envelope {
        payload: body.to_owned().into(),
        ..message(sequence)
    }
}

fn refusals(failed: &[(u64, Fault)]) -> Vec<(u64, &str)> {
    let refusal = |fault: &Fault| matches!(fault, Fault::Refused(_));
    assert!(failed.iter().all(|(_, fault)| refusal(fault)), "{failed:?}");
    failed
        .iter()
        .map(|(sequence, fault)| (*sequence, fault.detail()))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_clickhouse_sink_conforms() {
    let server = Arc::new(Clickhouse::start().await);
    let mut tables = (1..).map(|number| format!("orders_{number}"));
    let tables = std::cell::RefCell::new(&mut tables);
    conformance::run(async || {
        let table = tables.borrow_mut().next().unwrap();
        let sink = open(
            &server.url(),
            &format!("table = {table:?}\npayload_mode = \"json_only\""),
        )
        .await
        .unwrap();
        // Otherwise ClickHouse would remove rows that are there twice, after a while.
        server.sql(&format!("SYSTEM STOP MERGES {table}")).await;
        let (server, runtime) = (Arc::clone(&server), tokio::runtime::Handle::current());
        Rig {
            sink,
            stored: Box::new(move || {
                tokio::task::block_in_place(|| runtime.block_on(stored(&server, &table)))
            }),
            ordered: false,
            refused: Some(order(3, "no JSON")),
            largest: large_message(2, 8 << 20),
        }
    })
    .await;
}

/// An existing table with typed columns, as a new user has it. The error says how to add what is missing.
#[tokio::test]
async fn a_table_of_the_operator_gets_typed_columns_and_refuses_single_rows() {
    let server = Clickhouse::start().await;
    server
        .sql(
            "CREATE TABLE sales (id UInt32, total Nullable(Decimal(18, 2)), paid Bool, at DateTime, tags Array(String),
                 about Map(String, String), region LowCardinality(String), size Enum('small' = 1, 'large' = 2), CONSTRAINT positive CHECK total > 0 OR total IS NULL)
             ENGINE = MergeTree ORDER BY (region, at)",
        )
        .await;
    let settings = r#"
        table = "sales"
        [columns]
        id = "payload.id"
        total = "payload.total"
        paid = "payload.paid"
        at = "payload.at"
        tags = "payload.tags"
        about = "payload.about"
        size = "payload.size"
        region = "tokens[1]"
    "#;
    let why = open(&server.url(), settings)
        .await
        .expect_err("columns are missing")
        .to_string();
    for statement in why.split_once("run: ").unwrap().1.split_terminator(';') {
        server.sql(statement).await;
    }
    let sink = open(&server.url(), settings).await.unwrap();
    let good = r#"{"id":7,"total":12.50,"paid":true,"at":"2026-12-20T10:00:00+02:00","tags":["a'\\b","c"],"about":{"a":"b"}}"#;
    let batch = vec![
        order(1, good),
        order(2, r#"{"id":"CANARY"}"#),
        order(3, r#"{"id":8,"total":-1}"#),
        order(4, r#"{"id":4294967296}"#),
    ];
    let mut failed = write_now(&*sink, batch).await;
    failed.sort_by_key(|(sequence, _)| *sequence);
    let wrong_type = "column id (UInt32): the value is not a number; for texts, give the column the type text in the configuration, and follow jetsink check --connect";
    assert_eq!(
        refusals(&failed),
        [
            (2, wrong_type),
            (
                3,
                "a constraint refuses the row (code 469, table sales, constraint positive)"
            ),
            (
                4,
                "column id (UInt32): the number is out of range; widen the column"
            ),
        ]
    );
    let late = write_now(
        &*sink,
        vec![order(7, r#"{"id":10,"at":"2200-01-01T00:00:00Z"}"#)],
    )
    .await;
    assert_eq!(
        refusals(&late),
        [(
            7,
            "column at (DateTime): the time is out of range; if it is a number, check the column's unit"
        )]
    );
    // A publisher who knows the errors of ClickHouse blames the neighbour.
    let pair = [
        order(5, r#"{"id":5,"size":"x (at row 2)"}"#),
        order(6, r#"{"id":9}"#),
    ];
    let failed = write_now(&*sink, pair.to_vec()).await;
    assert!(
        matches!(
            failed[..],
            [
                (5, Fault::RefusedSomewhere(_)),
                (6, Fault::RefusedSomewhere(_))
            ]
        ),
        "{failed:?}"
    );
    let [forged, neighbour] = pair;
    assert_eq!(
        refusals(&write_now(&*sink, vec![forged]).await),
        [(
            5,
            "a value does not have the type of its column (code 691, table sales, column size)"
        )]
    );
    assert_eq!(write_now(&*sink, vec![neighbour]).await, []);
    let rows = server
        .sql("SELECT id, total, paid, toUnixTimestamp(at), tags, about, region, size, stream_sequence FROM sales ORDER BY id")
        .await;
    assert_eq!(
        rows[0],
        "7\t12.5\ttrue\t1797753600\t['a\\'\\\\b','c']\t{'a':'b'}\t1\tsmall\t1"
    );
    assert_eq!(rows[1], "9\t\\N\tfalse\t0\t[]\t{}\t0\tsmall\t6");
    assert_eq!(rows.len(), 2);
}

#[tokio::test]
async fn the_newest_message_of_a_key_wins() {
    let server = Clickhouse::start().await;
    let state = "table = \"state\"\nkey = [\"subject\"]";
    let sink = open(&server.url(), state).await.unwrap();
    let rows = async || {
        server
            .sql("SELECT subject, stream_sequence FROM state FINAL ORDER BY subject")
            .await
    };
    sink.memory().note_stream(1_000_000, None, None).await;
    assert_eq!(write_now(&*sink, messages(1..7)).await, []);
    assert_eq!(
        write_now(&*sink, messages([2, 4])).await,
        [],
        "old messages that come again"
    );
    assert_eq!(rows().await, ["orders.0\t6", "orders.1\t4", "orders.2\t5"]);
    sink.memory().note_stream(2_000_000, None, None).await;
    assert_eq!(
        write_now(&*sink, messages([1])).await,
        [],
        "a stream that was created again"
    );
    assert_eq!(rows().await[1], "orders.1\t1");
    // A table that cannot replace rows is refused, and the SQL in the error makes one that can.
    server.sql("CREATE TABLE plain (place String, stream_sequence UInt64, stream_created DateTime64(6, 'UTC')) ENGINE = MergeTree ORDER BY place").await;
    let plain = "table = \"plain\"\nkey = [\"place\"]\ncolumns = { place = \"subject\" }";
    let why = open(&server.url(), plain)
        .await
        .expect_err("it keeps all rows")
        .to_string();
    for statement in why.split_once("run: ").unwrap().1.split_terminator(';') {
        server.sql(statement).await;
    }
    let sink = open(&server.url(), plain).await.unwrap();
    sink.memory().note_stream(1_000_000, None, None).await;
    assert_eq!(write_now(&*sink, messages(1..7)).await, []);
    assert_eq!(server.sql("SELECT count() FROM plain FINAL").await, ["3"]);
}

/// ClickHouse itself would store a row again, or drop one that was deleted on purpose and comes again.
#[tokio::test]
async fn a_message_that_comes_again_has_one_row_also_after_a_restart() {
    let server = Clickhouse::start().await;
    let table = "table = \"orders\"";
    let sink = open(&server.url(), table).await.unwrap();
    server.sql("SYSTEM STOP MERGES orders").await;
    server
        .sql("ALTER TABLE orders MODIFY SETTING non_replicated_deduplication_window = 100")
        .await;
    assert_eq!(write_now(&*sink, messages(1..=100)).await, []);
    assert_eq!(write_now(&*sink, messages(50..=150)).await, []);
    let sink = open(&server.url(), table).await.unwrap();
    assert_eq!(write_now(&*sink, messages(140..=200)).await, []);
    assert_eq!(write_now(&*sink, messages(1..=200)).await, []);
    assert_eq!(
        stored(&server, "orders").await,
        (1..=200).collect::<Vec<_>>()
    );
    assert_eq!(
        sink.memory().remembers(message(200).identity()).await,
        Some(true)
    );
    assert_eq!(
        sink.memory().remembers(message(201).identity()).await,
        Some(false)
    );
    server.sql("SYSTEM START MERGES orders").await;
    server.sql("DELETE FROM orders WHERE 1").await;
    assert_eq!(write_now(&*sink, messages(1..=100)).await, []);
    assert_eq!(
        stored(&server, "orders").await,
        (1..=100).collect::<Vec<_>>()
    );
}

#[tokio::test]
async fn a_lost_table_or_column_stops_the_sink_and_names_the_remedy() {
    let server = Clickhouse::start().await;
    let sink = open(&server.url(), "table = \"orders\"").await.unwrap();
    assert_eq!(write_now(&*sink, messages([1])).await, []);
    for (sequence, (breaks, repairs)) in (2..).zip([
        ("RENAME TABLE orders TO away", "RENAME TABLE away TO orders"),
        (
            "ALTER TABLE orders DROP COLUMN headers",
            "ALTER TABLE \"orders\" ADD COLUMN \"headers\" String CODEC(ZSTD);",
        ),
    ]) {
        server.sql(breaks).await;
        let failed = write_now(&*sink, messages([sequence])).await;
        assert!(
            matches!(&failed[..], [(_, Fault::SinkDown { .. })]),
            "{breaks}: {failed:?}"
        );
        let why = sink.probe().await.unwrap_err();
        assert!(
            why.detail().contains(repairs) || breaks.contains("RENAME"),
            "{why:?}"
        );
        server.sql(repairs.trim_end_matches(';')).await;
        sink.probe().await.unwrap();
        assert_eq!(write_now(&*sink, messages([sequence])).await, []);
    }
    server.sql("CREATE TABLE coarse (stream String, stream_sequence UInt64, timestamp DateTime, subject String, message_id String, headers String, payload String) ENGINE = MergeTree ORDER BY stream").await;
    let why = open(&server.url(), "table = \"coarse\"")
        .await
        .expect_err("seconds are not enough")
        .to_string();
    let repair = why.split_once("run: ").unwrap().1.trim_end_matches(';');
    server.sql(repair).await;
    open(&server.url(), "table = \"coarse\"").await.unwrap();
}

/// A server that confirms rows before its disk has them is named, with the statement that changes it.
#[tokio::test]
async fn the_check_names_a_table_that_can_lose_confirmed_rows() {
    let server = Clickhouse::start().await;
    let source = SourceNames::shared("ORDERS", "sink");
    let check = async |table: &str| {
        let settings = settings(&server.url(), &format!("table = {table:?}"));
        settings.check_destination(&source).await.findings
    };
    open(&server.url(), "table = \"orders\"").await.unwrap();
    assert_eq!(check("orders").await, []);
    server
        .sql(
            "CREATE TABLE plain AS orders ENGINE = MergeTree ORDER BY (stream, stream_sequence, timestamp) SETTINGS fsync_after_insert = 0",
        )
        .await;
    let findings = check("plain").await;
    assert_eq!(findings.len(), 1, "{findings:?}");
    let repair = findings[0].remedy.strip_prefix("run: ").unwrap();
    server.sql(repair.trim_end_matches(';')).await;
    assert_eq!(check("plain").await, []);
}
