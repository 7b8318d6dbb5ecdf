//! One destination of several fails, at the sinks that can have several. Kafka and OpenSearch have
//! this test with their servers, and the sinks without a server beside their code.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_conformance::destinations;
use jetsink_harness::Endpoint;
use jetsink_harness::servers::{Clickhouse, Mysql, Postgres};

use crate::sinks::{clickhouse, http, mysql, postgres};

const TABLES: &str = "table = 'orders_{tokens[1]}'\ntables = ['orders_0', 'orders_1', 'orders_2']";
const ALL: &str = "(SELECT stream_sequence FROM orders_0 UNION ALL SELECT stream_sequence FROM orders_1 \
                   UNION ALL SELECT stream_sequence FROM orders_2) AS every_table";

fn sorted(mut sequences: Vec<u64>) -> Vec<u64> {
    sequences.sort_unstable();
    sequences
}

fn numbers(rows: &[String]) -> Vec<u64> {
    sorted(rows.iter().map(|row| row.parse().unwrap()).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_url_that_fails_stops_no_other() {
    for status in [403, 404, 503] {
        let endpoint = Endpoint::start();
        let is_repaired = Arc::new(AtomicBool::new(false));
        let works = Arc::clone(&is_repaired);
        endpoint.answer(move |request| {
            let fails = request.target.ends_with("/0") && !works.load(Ordering::Relaxed);
            StatusCode::from_u16(if fails { status } else { 200 })
                .unwrap()
                .into_response()
        });
        let sink = http::open(&format!("{}/{{tokens[1]}}", endpoint.url()), "").await;
        let repair = async || is_repaired.store(true, Ordering::Relaxed);
        let expected = destinations::run(sink, repair).await;
        assert_eq!(sorted(http::numbers(&endpoint)), expected, "{status}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_postgres_table_that_is_missing_or_locked_stops_no_other() {
    let server = Postgres::start().await;
    let other = jetsink_harness::servers::postgres::connect(server.port())
        .await
        .unwrap();
    for (fail, repair) in [
        (
            "ALTER TABLE orders_0 RENAME TO gone",
            "ALTER TABLE gone RENAME TO orders_0",
        ),
        ("BEGIN; LOCK TABLE orders_0", "ROLLBACK"),
    ] {
        let sink = postgres::open(&server.url(), TABLES).await.unwrap();
        other.batch_execute(fail).await.unwrap();
        let repair = async || other.batch_execute(repair).await.unwrap();
        let expected = destinations::run(sink, repair).await;
        let rows = server.sql(&format!("SELECT * FROM {ALL}")).await;
        assert_eq!(numbers(&rows), expected, "{fail}");
        server.sql("DROP TABLE orders_0, orders_1, orders_2").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mysql_table_that_is_missing_stops_no_other() {
    let server = Mysql::start().await;
    let sink = mysql::open(&server.url(), TABLES).await.unwrap();
    server.sql("RENAME TABLE orders_0 TO gone").await;
    let repair = async || drop(server.sql("RENAME TABLE gone TO orders_0").await);
    let expected = destinations::run(sink, repair).await;
    let rows = server.sql(&format!("SELECT * FROM {ALL}")).await;
    assert_eq!(numbers(&rows), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clickhouse_table_that_is_missing_stops_no_other() {
    let server = Clickhouse::start().await;
    let sink = clickhouse::open(&server.url(), TABLES).await.unwrap();
    server.sql("RENAME TABLE orders_0 TO gone").await;
    let repair = async || drop(server.sql("RENAME TABLE gone TO orders_0").await);
    let expected = destinations::run(sink, repair).await;
    let rows = server.sql(&format!("SELECT * FROM {ALL}")).await;
    assert_eq!(numbers(&rows), expected);
}
