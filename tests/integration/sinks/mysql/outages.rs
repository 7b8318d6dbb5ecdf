//! A server that is busy, read-only or changed blames no message.

use jetsink_conformance::write_now;
use jetsink_disposition::Fault;
use jetsink_harness::servers::Mysql;
use jetsink_harness::{Daemon, RigPlan, small};
use jetsink_sinks_kit::conformance::messages;
use mysql_async::prelude::Queryable as _;

use super::{open, stored};

#[tokio::test]
async fn locks_and_outages_make_no_dead_letters_and_end_by_themselves() {
    let server = Mysql::start().await;
    server.sql("REVOKE ALL ON shop.* FROM sink; GRANT CREATE, SELECT, INSERT, UPDATE ON shop.* TO sink").await;
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = rig.settings_with_usual_limits();
    settings
        .unset("sink")
        .set("sink.type", "mysql")
        .set("sink.mysql.url", server.url())
        .set("sink.mysql.table", "orders");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;

    let mut other = server.root().await;
    other
        .query_drop("BEGIN; SELECT * FROM orders FOR UPDATE")
        .await
        .unwrap();
    rig.client.publish_many("src.a", small(50)).await;
    daemon.logs("another session holds a lock").await;
    other.query_drop("ROLLBACK").await.unwrap();
    rig.drained().await;

    for (breaks, repairs, words) in [
        (
            "SET GLOBAL read_only = 1",
            "SET GLOBAL read_only = 0",
            "the server is read-only",
        ),
        (
            "RENAME TABLE orders TO away",
            "RENAME TABLE away TO orders",
            "does not exist",
        ),
        (
            "REVOKE UPDATE ON shop.* FROM sink",
            "GRANT UPDATE ON orders TO sink",
            "GRANT SELECT, INSERT, UPDATE ON `orders` TO `sink`@`%`;",
        ),
        (
            "ALTER TABLE orders ENGINE=MyISAM, DROP PRIMARY KEY",
            "ALTER TABLE orders ENGINE=InnoDB, ADD PRIMARY KEY (stream, stream_sequence, timestamp)",
            "ENGINE=InnoDB;",
        ),
    ] {
        daemon.ready().await;
        server.sql(breaks).await;
        // A session keeps its privileges for a database.
        if breaks.starts_with("REVOKE") {
            server.disconnect_sink().await;
        }
        rig.client.publish_many("src.a", small(50)).await;
        daemon.not_ready_because(words).await;
        server.sql(repairs).await;
        rig.drained().await;
    }
    daemon.stop().await;
    assert_eq!(stored(&server, "orders").await, Vec::from_iter(1..=250));
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

#[tokio::test]
async fn an_idle_connection_is_replaced_and_a_missing_partition_is_an_outage() {
    let server = Mysql::start().await;
    let sink = open(&server.url(), "table = 'orders'").await.unwrap();
    server.disconnect_sink().await;
    assert_eq!(write_now(&*sink, messages([1])).await, []);

    let partition = |name, end| format!("(PARTITION {name} VALUES LESS THAN ('{end}'))");
    let by_time = "TRUNCATE orders; ALTER TABLE orders PARTITION BY RANGE COLUMNS (timestamp)";
    server
        .sql(&format!("{by_time} {}", partition("old", "2020-01-01")))
        .await;
    let failed = write_now(&*sink, messages([2])).await;
    assert!(
        matches!(&*failed, [(2, Fault::SinkDown { detail })] if detail.contains("no partition")),
        "{failed:?}"
    );
    server
        .sql(&format!(
            "ALTER TABLE orders ADD PARTITION {}",
            partition("later", "2100-01-01")
        ))
        .await;
    assert_eq!(write_now(&*sink, messages([2])).await, []);
    assert_eq!(stored(&server, "orders").await, [2]);
}
