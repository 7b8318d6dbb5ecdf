//! Rows without their parents are left out of a batch, and cost few other rows a second write.

use jetsink_conformance::write_now;
use jetsink_disposition::Fault;
use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_message::envelope::builder;

use super::{Database, open};

const MESSAGES: u64 = 1000;
const BATCH: usize = 250;

/// One message in twenty, at irregular distances.
const fn is_orphan(sequence: u64) -> bool {
    sequence * sequence % 101 < 5
}

/// `serial` is the type of a column that counts the rows which were written, also undone ones.
async fn only_orphans_wait(database: &Database, serial: &str, text: &str, time: &str) -> u64 {
    let tables = format!(
        "CREATE TABLE parents (id integer PRIMARY KEY); INSERT INTO parents VALUES (1);
         CREATE TABLE orders (attempt {serial} PRIMARY KEY, parent integer, stream {text},
             stream_sequence bigint, timestamp {time}, UNIQUE (stream, stream_sequence, timestamp),
             FOREIGN KEY (parent) REFERENCES parents (id))"
    );
    database.sql(&tables).await;
    let sink = open(&database.sink("columns.parent = 'payload.parent'")).await;
    let message = |&sequence: &u64| {
        let body = format!("{{\"parent\":{}}}", u8::from(!is_orphan(sequence)));
        builder::envelope(sequence).payload(body).build()
    };
    let sequences: Vec<_> = (1..=MESSAGES).collect();
    let mut waiting = Vec::new();
    for batch in sequences.chunks(BATCH) {
        for (sequence, fault) in write_now(&*sink, batch.iter().map(message).collect()).await {
            assert!(matches!(fault, Fault::MissingReference { .. }), "{fault:?}");
            waiting.push(sequence);
        }
    }
    let orphans: Vec<_> = sequences
        .into_iter()
        .filter(|own| is_orphan(*own))
        .collect();
    assert_eq!(waiting, orphans);
    let stored = MESSAGES - u64::try_from(orphans.len()).unwrap();
    assert_eq!(database.counts().await, (stored, stored));

    database.sql("INSERT INTO parents VALUES (0)").await;
    let retried = orphans.iter().map(message).collect();
    assert_eq!(write_now(&*sink, retried).await, []);
    assert_eq!(database.counts().await, (MESSAGES, MESSAGES));
    let attempts = "SELECT concat(max(attempt), '') FROM orders";
    database.sql(attempts).await[0].parse().unwrap()
}

#[tokio::test]
async fn postgres_finds_orphans_cheaply() {
    let database = Database::Postgres(Postgres::start().await);
    let written = only_orphans_wait(&database, "serial", "text", "timestamptz").await;
    assert!(written < MESSAGES * 5 / 2, "{written}");
}

#[tokio::test]
async fn mysql_finds_orphans_cheaply() {
    let database = Database::Mysql(Mysql::start().await);
    let serial = "integer AUTO_INCREMENT";
    // The server reserves a number for each row of a statement, also for those after the error.
    let sent = only_orphans_wait(&database, serial, "varbinary(99)", "datetime(6)").await;
    assert!(sent < MESSAGES * 7 / 2, "{sent}");
}

#[tokio::test]
async fn sqlite_leaves_orphans_out() {
    let folder = tempfile::tempdir().unwrap();
    let database = Database::Sqlite(folder.path().join("orders.db"));
    only_orphans_wait(&database, "integer", "text", "text").await;
}
