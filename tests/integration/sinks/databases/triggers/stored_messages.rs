//! A message that comes again meets no trigger, and is not refused because of its own row.

use jetsink_conformance::write_now;
use jetsink_delivery::Sink;
use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_message::envelope::builder;
use mysql_async::prelude::Queryable as _;

use super::bookings::{Bookings, good_order, ids};
use crate::sinks::databases::{Database, open};

/// Writes the orders up to `last`, of which every tenth is bad. Asserts that only those fail.
async fn write(sink: &dyn Sink, last: u64, deliveries: u64) {
    let is_bad = |id: &u64| id.is_multiple_of(10);
    let batch = (1..=last).map(|id| {
        let mut order = good_order(id);
        if is_bad(&id) {
            order["kind"] = "raise".into();
        }
        let envelope = builder::envelope(id).delivery_count(deliveries);
        envelope.payload(order.to_string()).build()
    });
    let failed = write_now(sink, batch.collect()).await;
    let sequences: Vec<_> = failed.iter().map(|(sequence, _)| *sequence).collect();
    assert_eq!(
        sequences,
        Vec::from_iter((1..=last).filter(is_bad)),
        "{failed:?}"
    );
}

/// `count_before_insert` creates a trigger that adds each offered order to `booked`.
async fn stored_messages_are_recognized(database: &Database, count_before_insert: &str) {
    for (has_key, way_to_raise) in [(false, 0), (false, 2), (true, 0), (true, 2)] {
        let table = Bookings {
            has_key,
            timing: "BEFORE",
            is_deferred: false,
            way_to_raise,
        };
        table.create(database).await;
        let sink = open(&database.sink(&table.settings())).await;
        sink.memory().note_stream(1, None, None).await;
        write(&*sink, 120, 1).await;
        // Nothing says that these messages have come before.
        write(&*sink, 130, 1).await;
        assert_eq!(ids(database, "booked").await.len(), 117, "{table:?}");

        let table = Bookings {
            timing: "AFTER",
            ..table
        };
        table.create(database).await;
        database.run_script(count_before_insert).await;
        write(&*sink, 2, 1).await;
        write(&*sink, 9, 2).await;
        // A reset durable delivers everything as new, after a bind.
        sink.memory().note_stream(1, None, None).await;
        write(&*sink, 9, 1).await;
        assert_eq!(ids(database, "booked").await.len(), 2 * 9, "{table:?}");
    }
}

#[tokio::test]
async fn postgres_recognizes_stored_messages() {
    let trigger =
        "CREATE TRIGGER offer BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION book()";
    stored_messages_are_recognized(&Database::Postgres(Postgres::start().await), trigger).await;
}

const COUNTING_TRIGGER: &str = "CREATE TRIGGER offer BEFORE INSERT ON orders FOR EACH ROW
    BEGIN INSERT INTO booked (id) VALUES (NEW.id); END";

#[tokio::test]
async fn mysql_recognizes_stored_messages() {
    stored_messages_are_recognized(&Database::Mysql(Mysql::start().await), COUNTING_TRIGGER).await;
}

#[tokio::test]
async fn sqlite_recognizes_stored_messages() {
    let folder = tempfile::tempdir().unwrap();
    let database = Database::Sqlite(folder.path().join("orders.db"));
    stored_messages_are_recognized(&database, COUNTING_TRIGGER).await;
}

/// Writes redelivered messages with these sequences and keys. Returns the sequences that fail.
async fn write_keys(database: &Database, keys: &[(u64, &str)]) -> Vec<u64> {
    let sink = open(&database.sink("columns.id = 'payload.id'\nkey = ['id']")).await;
    sink.memory().note_stream(1, None, None).await;
    let batch = keys.iter().map(|(sequence, key)| {
        let envelope = builder::envelope(*sequence).delivery_count(2);
        envelope.payload(format!(r#"{{"id":"{key}"}}"#)).build()
    });
    let failed = write_now(&*sink, batch.collect()).await;
    failed.into_iter().map(|(sequence, _)| sequence).collect()
}

#[tokio::test]
async fn a_key_that_postgres_cannot_read_fails_no_other_lookup() {
    let database = Database::Postgres(Postgres::start().await);
    let table = "CREATE TYPE color AS ENUM ('red', 'blue');
        CREATE TABLE orders (id color PRIMARY KEY, stream_created timestamptz, stream_sequence bigint)";
    database.sql(table).await;
    assert_eq!(
        write_keys(&database, &[(1, "red"), (2, "o'clock"), (3, "blue")]).await,
        [2]
    );
    assert_eq!(database.counts().await, (2, 2));
}

#[tokio::test]
async fn a_similar_key_in_mysql_does_not_count_as_stored() {
    let database = Database::Mysql(Mysql::start().await);
    let table = "CREATE TABLE orders (id varchar(9) CHARACTER SET latin1 PRIMARY KEY,
        stream_created datetime(6), stream_sequence bigint)";
    database.sql(table).await;
    assert_eq!(write_keys(&database, &[(8, "a"), (9, "?")]).await, [0; 0]);
    assert_eq!(
        write_keys(&database, &[(1, "A"), (2, "😀"), (3, "a")]).await,
        [1, 2]
    );
}

#[tokio::test]
async fn an_uncommitted_row_in_mysql_does_not_count_as_stored() {
    let server = Mysql::start().await;
    let mut other = server.root().await;
    let script = "SET GLOBAL TRANSACTION ISOLATION LEVEL READ UNCOMMITTED;
        CREATE TABLE orders (id varbinary(9) PRIMARY KEY, stream_created datetime(6), stream_sequence bigint);
        BEGIN; INSERT INTO orders VALUES ('a', '2000-01-01', 9)";
    other.query_drop(script).await.unwrap();
    assert_eq!(write_keys(&Database::Mysql(server), &[(1, "a")]).await, [1]);
}
