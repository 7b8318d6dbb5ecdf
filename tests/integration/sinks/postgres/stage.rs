//! The temporary table of a table with `key`.

use std::sync::Arc;
use std::time::Duration;

use jetsink_conformance::write_now;
use jetsink_delivery::Sink;
use jetsink_harness::servers::{Pooler, Postgres};
use jetsink_harness::{ensure, eventually};

use super::{open, order};

const TEMPORARY: &str =
    "SELECT oid FROM pg_class WHERE relpersistence = 't' AND relkind = 'r' ORDER BY oid";

async fn keyed(server: &Postgres, url: &str, table: &str, kind: &str) -> Arc<dyn Sink> {
    let create = format!(
        "CREATE TABLE {table} (k {kind} PRIMARY KEY, stream_created timestamptz, stream_sequence bigint)"
    );
    server.sql(&create).await;
    let settings = format!("table = '{table}'\ncolumns.k = 'payload.k'\nkey = ['k']");
    let sink = open(url, &settings).await.unwrap();
    sink.memory().note_stream(1_000_000_000, None, None).await;
    sink
}

async fn store(sink: &Arc<dyn Sink>, sequence: u64, key: &str) {
    let message = order(sequence, &format!("{{\"k\":\"{key}\"}}"));
    assert_eq!(write_now(&**sink, vec![message]).await, []);
}

#[tokio::test]
async fn a_pooled_session_keeps_one_for_each_table_and_version() {
    let server = Postgres::start().await;
    let pooler = Pooler::start(&server).await;
    let url = server
        .url()
        .replace(&server.port().to_string(), &pooler.port().to_string());
    let numbers = keyed(&server, &url, "numbers", "int").await;
    let words = keyed(&server, &url, "words", "text").await;
    store(&numbers, 1, "1").await;
    store(&words, 1, "a").await;
    let kept = server.sql(TEMPORARY).await;
    assert_eq!(kept.len(), 2);

    server.sql("DELETE FROM numbers").await;
    store(&numbers, 2, "2").await;
    assert_eq!(server.sql(TEMPORARY).await, kept);
    server.sql("ALTER TABLE numbers ALTER k TYPE text").await;
    store(&numbers, 3, "three").await;
    assert_eq!(
        server.sql("SELECT k FROM numbers ORDER BY k").await,
        ["2", "three"]
    );
}

#[tokio::test]
async fn a_migration_can_drop_the_type_of_a_column() {
    let server = Postgres::start().await;
    server.sql("CREATE TYPE letter AS ENUM ('a')").await;
    let sink = keyed(&server, &server.url(), "t", "letter").await;
    store(&sink, 1, "a").await;
    server
        .sql("ALTER TABLE t ALTER k TYPE text; DROP TYPE letter")
        .await;
    store(&sink, 2, "b").await;
}

#[tokio::test]
async fn an_idle_sink_does_not_let_it_grow_old() {
    let server = Postgres::start().await;
    let sink = keyed(&server, &server.url(), "t", "text").await;
    store(&sink, 1, "a").await;
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(3600)).await;
    tokio::time::resume();
    eventually("the temporary table is gone", async || {
        let tables = server.sql(TEMPORARY).await;
        ensure(tables.is_empty(), tables.concat())
    })
    .await;
    store(&sink, 2, "b").await;
}
