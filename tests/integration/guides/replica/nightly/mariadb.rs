//! The source and the copy are MariaDB.

use super::{Replica, SOURCE_PASSWORD, checksums, setup_guide};
use crate::guides::blocks;
use crate::guides::table_recipes::database::Database;
use crate::servers::Mysql;

const SCHEMA: &str = "CREATE TABLE customers \
    (id int PRIMARY KEY, name varchar(40) DEFAULT 'unknown', points bigint unsigned)";
const SUBJECT: &str = "shop.shop.customers";

/// Changes the guide's configuration for PostgreSQL as the guide says.
fn properties(source: &Mysql) -> String {
    let guide = setup_guide();
    let (_, instruction) = guide.split_once("Replace the lines with").unwrap();
    let (instruction, _) = instruction.split_once("by these:").unwrap();
    let replaced: Vec<_> = instruction.split('`').skip(1).step_by(2).collect();
    let shown = blocks(&guide, "properties");
    let lines: Vec<_> = shown[0]
        .lines()
        .filter(|line| !replaced.iter().any(|word| line.contains(word)))
        .chain(shown[1].lines())
        .collect();
    lines
        .join("\n")
        .replace("port=3306", &format!("port={}", source.port()))
}

async fn start_source() -> Mysql {
    let mut source = Mysql::start().await;
    source
        .restart_with(vec!["--log-bin".into(), "--binlog-format=ROW".into()])
        .await;
    let guide = setup_guide();
    for sql in [
        SCHEMA,
        blocks(&guide, "sql")[0].lines().next().unwrap(),
        &format!("CREATE USER debezium IDENTIFIED BY '{SOURCE_PASSWORD}'"),
        "GRANT RELOAD, SHOW DATABASES, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO debezium",
        "GRANT SELECT ON shop.* TO debezium",
        "GRANT INSERT ON shop.debezium_signal TO debezium",
    ] {
        source.sql(sql).await;
    }
    source
}

async fn assert_equal_after_backfill(replica: &Replica, source: &Mysql) {
    replica.backfill().await.assert_success();
    replica.assert_letters(&[]).await;
    let rows = "SELECT json_array(id, name, points) FROM customers ORDER BY id";
    assert_eq!(replica.sql(rows).await, source.sql(rows).await);
}

#[tokio::test]
async fn a_copy_equals_its_source_after_snapshot_changes_and_reload() {
    let source = start_source().await;
    source
        .sql("INSERT INTO customers VALUES (1, 'a', 18446744073709551615), (2, NULL, 0)")
        .await;
    let replica = Replica::new(Database::Mysql(Mysql::start().await)).await;
    replica.sql(SCHEMA).await;
    let _debezium = replica.start_debezium(&properties(&source)).await;
    assert_equal_after_backfill(&replica, &source).await;

    for sql in [
        "TRUNCATE customers",
        "INSERT INTO customers VALUES (3, 'b', 1), (4, 'c', 2), (5, 'd', 3)",
        "UPDATE customers SET name = NULL, points = 18446744073709551614 WHERE id = 3",
        "UPDATE customers SET id = 6 WHERE id = 4",
        "DELETE FROM customers WHERE id = 5",
        "INSERT INTO customers VALUES (7, 'newest', NULL)",
    ] {
        source.sql(sql).await;
    }
    replica.newest_event_has(SUBJECT, "newest").await;
    assert_equal_after_backfill(&replica, &source).await;

    // The source has deleted this row while Debezium missed its changes.
    replica.sql("INSERT INTO customers (id) VALUES (100)").await;
    let reload = replica
        .section("Reloading a table")
        .replace("public.", "shop.")
        .replace("gen_random_uuid", "uuid");
    let truncate = blocks(&reload, "sh")[0];
    replica.shell.run(truncate).await.assert_success();
    source.sql(blocks(&reload, "sql")[1]).await;
    replica.newest_event_has(SUBJECT, "newest").await;
    assert_equal_after_backfill(&replica, &source).await;

    let source = Database::Mysql(source);
    let expected = checksums(&source, 1).await;
    assert!(expected[0].starts_with("customers|3|"), "{expected:?}");
    assert_eq!(checksums(&replica.database, 1).await, expected);
    replica
        .sql("UPDATE customers SET name = 'NULL' WHERE id = 3")
        .await;
    assert_ne!(checksums(&replica.database, 1).await, expected);
}
