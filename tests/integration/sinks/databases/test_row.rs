//! The test row tells a healthy table from a broken one, also if the table has its own primary key.

use jetsink_conformance::write_now;
use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_sinks_kit::conformance::messages;

use super::{Database, open};

async fn only_a_healthy_table_passes(database: &Database, text: &str, time: &str) {
    let create = |name: &str, more: &str| {
        format!(
            "CREATE TABLE {name} (n integer PRIMARY KEY, stream {text}, stream_sequence bigint,
                 timestamp {time}, more {more}, UNIQUE (stream, stream_sequence, timestamp))"
        )
    };
    database.sql(&create("orders", "integer")).await;
    let sink = open(&database.sink("columns.n = 'payload.n'")).await;
    assert_eq!(sink.rehearsal().unwrap().still_accepts().await, None);
    assert_eq!(write_now(&*sink, messages([1])).await, []);
    assert_eq!(sink.rehearsal().unwrap().still_accepts().await, Some(true));

    for (more, is_healthy) in [
        ("integer DEFAULT 0 CHECK (more > 0)", false),
        ("integer NOT NULL", false),
        ("integer", true),
    ] {
        // SQLite cannot alter a column. The stored row stays, so its copy still conflicts with it.
        let migration = format!(
            "{}; INSERT INTO migrated SELECT n, stream, stream_sequence, timestamp, 1 FROM orders;
             DROP TABLE orders; ALTER TABLE migrated RENAME TO orders",
            create("migrated", more)
        );
        database.sql(&migration).await;
        let passes = sink.rehearsal().unwrap().still_accepts().await == Some(true);
        assert_eq!(passes, is_healthy, "{more}");
        assert_eq!(database.counts().await, (1, 1));
    }
}

#[tokio::test]
async fn postgres_tests_a_table_with_its_own_primary_key() {
    let database = Database::Postgres(Postgres::start().await);
    only_a_healthy_table_passes(&database, "text", "timestamptz").await;
}

#[tokio::test]
async fn mysql_tests_a_table_with_its_own_primary_key() {
    let database = Database::Mysql(Mysql::start().await);
    only_a_healthy_table_passes(&database, "varbinary(99)", "datetime(6)").await;
}

#[tokio::test]
async fn sqlite_tests_a_table_with_its_own_primary_key() {
    let folder = tempfile::tempdir().unwrap();
    let database = Database::Sqlite(folder.path().join("orders.db"));
    only_a_healthy_table_passes(&database, "text", "text").await;
}
