//! The postgres sink at a real server.

mod refusals;
mod stage;
pub(super) mod tls;

use std::sync::Arc;

use jetsink_conformance::{self as conformance, Rig, write_now};
use jetsink_delivery::Sink;
use jetsink_disposition::Fault;
use jetsink_harness::servers::Postgres;
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks_contract::{OpenError, SinkSettings as _};
use jetsink_sinks_kit::conformance::{large_message, message, messages};
use jetsink_sinks_postgres::PostgresSettings;
use jetsink_sinks_table::Sql;

pub(crate) async fn open(url: &str, settings: &str) -> Result<Arc<dyn Sink>, OpenError> {
    let settings: Sql<PostgresSettings> =
        toml::from_str(&format!("url = {url:?}\n{settings}")).unwrap();
    settings.open(&SourceNames::shared("ORDERS", "sink")).await
}

/// The stream sequences in a table, in the order in which they were stored.
pub(crate) async fn stored(server: &Postgres, table: &str) -> Vec<u64> {
    let rows = server
        .sql(&format!(
            "SELECT stream_sequence FROM {table} ORDER BY ctid"
        ))
        .await;
    rows.iter().map(|row| row.parse().unwrap()).collect()
}

/// Why the sink cannot be opened.
async fn refusal(url: &str, settings: &str) -> String {
    open(url, settings)
        .await
        .expect_err("the table lacks something")
        .to_string()
}

fn order(sequence: u64, body: &str) -> Envelope {
    Envelope {
        payload: body.to_owned().into(),
        ..message(sequence)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_postgres_sink_conforms() {
    let server = Arc::new(Postgres::start().await);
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
        let (server, runtime) = (Arc::clone(&server), tokio::runtime::Handle::current());
        Rig {
            sink,
            stored: Box::new(move || {
                tokio::task::block_in_place(|| runtime.block_on(stored(&server, &table)))
            }),
            ordered: true,
            refused: Some(order(3, "no JSON")),
            largest: large_message(2, 8 << 20),
        }
    })
    .await;
}

/// An existing table with typed columns, as a new user has it. The error says how to add what is missing.
#[tokio::test]
async fn a_table_of_the_operator_gets_typed_columns_and_refuses_single_rows() {
    let server = Postgres::start().await;
    server
        .sql(
            "CREATE TABLE customers (id int PRIMARY KEY);
             INSERT INTO customers VALUES (1);
             CREATE TABLE sales (number serial, id int NOT NULL UNIQUE, total numeric CHECK (total > 0), paid boolean,
                 at timestamptz, tags jsonb, region text, customer int REFERENCES customers);",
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
        region = "tokens[1]"
        customer = "payload.customer"
    "#;
    let why = refusal(&server.url(), settings).await;
    server.sql(why.split_once("run: ").unwrap().1).await;
    let sink = open(&server.url(), settings).await.unwrap();
    let good = r#"{"id":7,"total":12345678901234567890.10,"paid":true,"at":"2026-12-20T10:00:00+02:00","tags":["a\\b\tc"],"customer":1}"#;
    let batch = vec![
        order(1, good),
        order(2, r#"{"id":"CANARY"}"#),
        order(3, r#"{"id":8,"total":-1}"#),
        order(4, r#"{"total":1}"#),
        order(6, r#"{"id":9,"total":1e40}"#),
        order(7, r#"{"id":10}"#),
    ];
    let failed = write_now(&*sink, batch).await;
    let reasons: Vec<_> = failed
        .iter()
        .map(|(sequence, fault)| (*sequence, fault.detail()))
        .collect();
    assert_eq!(
        reasons,
        [
            (
                2,
                "column id (integer): the value is not a number; for texts, give the column the type text in the configuration, and follow jetsink check --connect"
            ),
            (
                3,
                "a CHECK refuses the row (SQLSTATE 23514, table sales, constraint sales_total_check)"
            ),
            (
                4,
                "a value is missing (SQLSTATE 23502, table sales, column id)"
            ),
        ]
    );
    let rows = server.sql("SELECT id, total, paid, at AT TIME ZONE 'UTC', tags, region, stream_sequence FROM sales ORDER BY id").await;
    assert_eq!(
        rows[0],
        r#"7|12345678901234567890.10|t|2026-12-20 08:00:00|["a\\b\tc"]|1|1"#
    );
    assert_eq!(rows.len(), 3);
    let failed = write_now(&*sink, vec![order(5, r#"{"id":7}"#)]).await;
    let expected =
        "a unique value is there already (SQLSTATE 23505, table sales, constraint sales_id_key)";
    assert!(
        matches!(&failed[..], [(5, Fault::Refused(refusal))] if refusal.detail == expected),
        "{failed:?}"
    );
    // The customer may come a moment later.
    let early = order(8, r#"{"id":11,"customer":2}"#);
    let failed = write_now(&*sink, vec![early.clone()]).await;
    assert!(
        matches!(&failed[..], [(8, Fault::MissingReference { .. })]),
        "{failed:?}"
    );
    server.sql("INSERT INTO customers VALUES (2)").await;
    assert_eq!(write_now(&*sink, vec![early]).await, []);
}

#[tokio::test]
async fn the_newest_message_of_a_key_wins() {
    let server = Postgres::start().await;
    server.sql("CREATE TABLE state (place text, n int)").await;
    let settings = "table = \"state\"\nkey = [\"place\"]\ncolumns = { place = \"subject\", n = \"payload.n\" }";
    let why = refusal(&server.url(), settings).await;
    assert!(
        why.contains("has no column stream_sequence, stream_created"),
        "{why}"
    );
    server.sql(why.split_once("run: ").unwrap().1).await;
    server
        .sql("INSERT INTO state VALUES ('orders.0', 100)")
        .await;
    let sink = open(&server.url(), settings).await.unwrap();
    let rows = async || {
        server
            .sql("SELECT place, n, stream_sequence FROM state ORDER BY place")
            .await
    };
    sink.memory().note_stream(1_000_000, None, None).await;
    assert_eq!(write_now(&*sink, messages(1..7)).await, []);
    assert_eq!(
        write_now(&*sink, messages([2, 4])).await,
        [],
        "old messages that come again"
    );
    assert_eq!(
        rows().await,
        ["orders.0|6|6", "orders.1|4|4", "orders.2|5|5"]
    );
    sink.memory().note_stream(2_000_000, None, None).await;
    assert_eq!(
        write_now(&*sink, messages([1])).await,
        [],
        "a stream that was created again"
    );
    assert_eq!(rows().await[1], "orders.1|1|1");
}

/// PostgreSQL cannot store NUL characters. Otherwise any publisher could make it refuse messages.
#[tokio::test]
async fn characters_that_postgres_cannot_store_are_no_reason_to_refuse() {
    let server = Postgres::start().await;
    let sink = open(&server.url(), "table = \"orders\"").await.unwrap();
    let mut odd = vec![
        order(1, "{\"a\":\"\\u0000\"}"),
        order(2, "\0"),
        order(3, "{\"a\":\"\\\\u0000\"}"),
    ];
    odd[1].headers.append("Nats-Msg-Id", "a\0b");
    assert_eq!(write_now(&*sink, odd).await, []);
    let rows = server
        .sql("SELECT payload->>'payload', message_id FROM orders ORDER BY stream_sequence")
        .await;
    assert_eq!(
        rows,
        ["eyJhIjoiXHUwMDAwIn0=|NULL", "AA==|a\u{fffd}b", "NULL|NULL"]
    );
}

/// The new month's partition is missing. Once it is there, the sink works without a restart.
#[tokio::test]
async fn a_missing_partition_stops_the_sink_and_refuses_nothing() {
    let server = Postgres::start().await;
    server
        .sql(
            "CREATE TABLE orders (stream text, stream_sequence bigint, timestamp timestamptz, subject text, message_id text,
                headers jsonb, payload jsonb, PRIMARY KEY (stream, stream_sequence, timestamp)) PARTITION BY RANGE (timestamp);
             CREATE TABLE orders_old PARTITION OF orders FOR VALUES FROM ('2000-01-01') TO ('2010-01-01')",
        )
        .await;
    let sink = open(&server.url(), "table = \"orders\"").await.unwrap();
    let failed = write_now(&*sink, messages(1..=10)).await;
    assert_eq!(failed.len(), 10);
    assert!(
        failed
            .iter()
            .all(|(_, fault)| matches!(fault, Fault::SinkDown { .. })),
        "{failed:?}"
    );
    assert!(
        failed[0].1.detail().contains("has no partition"),
        "{failed:?}"
    );
    server
        .sql("CREATE TABLE orders_new PARTITION OF orders FOR VALUES FROM ('2010-01-01') TO ('2100-01-01')")
        .await;
    assert_eq!(write_now(&*sink, messages(1..=20)).await, []);
    assert_eq!(server.sql("SELECT count(*) FROM orders").await, ["20"]);
}

/// A value of the message decides about the partition. Its publisher must not be able to stop the others.
#[tokio::test]
async fn a_message_without_a_partition_of_its_own_making_waits_alone() {
    let server = Postgres::start().await;
    server
        .sql(
            "CREATE TABLE orders (region text, stream text, stream_sequence bigint, timestamp timestamptz,
                UNIQUE (stream, stream_sequence, timestamp, region)) PARTITION BY LIST (region);
             CREATE TABLE orders_eu PARTITION OF orders FOR VALUES IN ('eu')",
        )
        .await;
    let sink = open(
        &server.url(),
        "table = \"orders\"\ncolumns = { region = \"payload.region\" }",
    )
    .await
    .unwrap();
    let from = |sequence, region: &str| order(sequence, &format!("{{\"region\":\"{region}\"}}"));
    let failed = write_now(&*sink, vec![from(1, "eu"), from(2, "mars"), from(3, "eu")]).await;
    assert!(
        matches!(&failed[..], [(2, Fault::PlaceDown { .. })]),
        "{failed:?}"
    );
    assert_eq!(
        write_now(&*sink, vec![from(3, "eu"), from(4, "eu")]).await,
        []
    );
    assert_eq!(stored(&server, "orders_eu").await, [1, 3, 4]);
}

#[tokio::test]
async fn a_lost_privilege_or_table_stops_the_sink_and_names_the_remedy() {
    let server = Postgres::start().await;
    server
        .sql("CREATE ROLE sink LOGIN PASSWORD 'right'; GRANT CREATE ON SCHEMA public TO sink")
        .await;
    let url = server
        .url()
        .replace("postgres:of-the-tests@", "sink:right@");
    let sink = open(&url, "table = \"orders\"").await.unwrap();
    assert_eq!(write_now(&*sink, messages([1])).await, []);
    for (breaks, repairs) in [
        (
            "REVOKE INSERT ON orders FROM sink",
            "GRANT INSERT ON \"orders\" TO sink;",
        ),
        (
            "ALTER TABLE orders RENAME TO away",
            "ALTER TABLE away RENAME TO orders",
        ),
        (
            "ALTER TABLE orders DROP COLUMN headers",
            "ALTER TABLE \"orders\" ADD COLUMN \"headers\" jsonb;",
        ),
    ] {
        server.sql(breaks).await;
        let failed = write_now(&*sink, messages([2])).await;
        assert!(
            matches!(&failed[..], [(2, Fault::SinkDown { .. })]),
            "{breaks}: {failed:?}"
        );
        let why = sink.probe().await.unwrap_err();
        assert!(
            why.detail().contains(repairs) || breaks.contains("RENAME"),
            "{why:?}"
        );
        server.sql(repairs).await;
        sink.probe().await.unwrap();
        assert_eq!(write_now(&*sink, messages([2])).await, []);
    }
    server
        .sql("ALTER TABLE orders FORCE ROW LEVEL SECURITY; ALTER TABLE orders ENABLE ROW LEVEL SECURITY")
        .await;
    server
        .sql("CREATE POLICY all_rows ON orders USING (true)")
        .await;
    assert_eq!(
        write_now(&*sink, messages([1, 2])).await,
        [],
        "COPY cannot write into such a table"
    );
    assert_eq!(stored(&server, "orders").await.len(), 2);
    assert_eq!(
        sink.memory().remembers(message(2).identity()).await,
        Some(true)
    );
    assert_eq!(
        sink.memory().remembers(message(3).identity()).await,
        Some(false)
    );
    // jetsink would take the messages of one day for the same one.
    server
        .sql("ALTER TABLE orders DISABLE ROW LEVEL SECURITY; ALTER TABLE orders ALTER timestamp TYPE date")
        .await;
    let why = refusal(&url, "table = \"orders\"").await;
    assert!(
        why.ends_with(
            "ALTER TABLE \"orders\" ALTER COLUMN \"timestamp\" TYPE timestamptz \
             USING CAST(\"timestamp\" AS timestamptz);"
        ),
        "{why}"
    );
}
