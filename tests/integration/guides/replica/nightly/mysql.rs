//! The source and the copy are MySQL, or MariaDB. The source runs in local time.

use jetsink_base::backoff::Rng;
use jetsink_harness::servers::Mysql;
use jetsink_harness::{ensure, eventually};
use rustix::process::Signal;

use super::{Replica, SOURCE_PASSWORD, guide_properties, setup_guide};
use crate::guides::blocks;
use crate::guides::replica::reload_steps::checksums;
use crate::guides::table_recipes::database::Database;

/// More rows than one chunk of an incremental snapshot has.
const READINGS: usize = 1100;
const TABLES: &str = "
    CREATE TABLE customers (id int PRIMARY KEY, name varchar(40) DEFAULT 'unknown', points bigint unsigned,
        visitor binary(2), seen timestamp NULL, changes int, hidden int INVISIBLE);
    CREATE TABLE tags (name varchar(40) PRIMARY KEY) CHARACTER SET utf8mb4;
    CREATE TABLE readings (at datetime PRIMARY KEY, value double)";
/// In a copy, this trigger would count each change twice.
const TRIGGER: &str = "CREATE TRIGGER count_change BEFORE UPDATE ON customers FOR EACH ROW SET NEW.changes = NEW.changes + 1";
/// The time is in the hour that Berlin has twice.
const ROWS: &str = "SET time_zone = '+00:00';
    INSERT INTO customers (id, name, points, visitor, seen, changes, hidden) VALUES
        (1000, NULL, 18446744073709551615, x'b5c6', '2026-10-25 00:30:00', 0, 9), (1001, 'b', 0, NULL, NULL, 0, 8);
    INSERT INTO tags VALUES ('street')";

async fn start_source(program: &'static str) -> Mysql {
    let mut source = Mysql::start_program(program, Some("Europe/Berlin")).await;
    source
        .restart_with(vec!["--log-bin".into(), "--binlog-format=ROW".into()])
        .await;
    let readings: Vec<_> = (0..READINGS)
        .map(|second| format!("('2026-06-01' + INTERVAL {second} SECOND, {second} / 7e0)"))
        .collect();
    for sql in [
        TABLES,
        TRIGGER,
        ROWS,
        &format!("INSERT INTO readings VALUES {}", readings.join(", ")),
        &format!("CREATE USER debezium IDENTIFIED BY '{SOURCE_PASSWORD}'"),
        blocks(&setup_guide(), "sql")[1],
    ] {
        source.sql(sql).await;
    }
    let local = "SELECT seen FROM customers WHERE id = 1000";
    assert_eq!(source.sql(local).await, ["2026-10-25 02:30:00"]);
    source
}

/// The copy's database and user are `shop` and `sink`, and the user has only the guide's privileges.
async fn start_copy(program: &'static str, source: &Mysql) -> Replica {
    let server = Mysql::start_program(program, None).await;
    let logins = [source, &server]
        .map(|server| format!("--no-defaults -u root -S {}", server.socket().display()));
    let replica = Replica::new(Database::Mysql(server)).await;
    let recipe = replica.section("Make the copy");
    let grant = blocks(&recipe, "sql")[1].replace("replica.* TO jetsink", "shop.* TO sink");
    replica
        .sql(&format!("REVOKE ALL ON shop.* FROM sink; {grant}"))
        .await;
    if program == "mysqld" {
        let load = blocks(&recipe, "sh")[1].replace(" replica", " shop");
        let script = format!(
            "set -o pipefail; SOURCE='{}' COPY='{}'\n{load}",
            logins[0], logins[1]
        );
        replica.shell.run(&script).await.assert_success();
    } else {
        replica.sql(TABLES).await;
    }
    replica
}

async fn change_customers(source: &Database, random: &mut Rng) {
    let statement = |_| {
        let [id, other] = [100; 2].map(|bound| random.below(bound));
        match random.below(5) {
            0 | 1 => format!(
                "INSERT IGNORE INTO customers (id, points, changes, hidden) VALUES ({id}, {other}, 0, {id})"
            ),
            2 => format!("UPDATE customers SET name = 'ä{other}', seen = now() WHERE id = {id}"),
            3 => format!("UPDATE IGNORE customers SET id = {other} WHERE id = {id}"),
            _ => format!("DELETE FROM customers WHERE id = {id}"),
        }
    };
    source
        .sql(&Vec::from_iter((0..500).map(statement)).join("; "))
        .await;
}

async fn follow_the_guide(program: &'static str, connector: &str) {
    let source = start_source(program).await;
    let properties = guide_properties(1)
        .replace("mysql.MySqlConnector", connector)
        .replace("port=3306", &format!("port={}", source.port()));
    let replica = start_copy(program, &source).await;
    let source = Database::Mysql(source);
    let mut debezium = replica.start_debezium(&properties).await;
    let page = replica.section("Make the copy");
    replica.shell.run_recipe(&replica.recipe(), &page).await;
    assert_eq!(checksums(&replica.database).await, checksums(&source).await);

    let mut random = Rng::seeded(1);
    let daemon = replica.start("jetsink run -c pipelines");
    source
        .sql("TRUNCATE tags; INSERT INTO tags VALUES ('street')")
        .await;
    change_customers(&source, &mut random).await;
    // Without a position, Debezium would publish a second snapshot, and miss the deletes in the gap.
    eventually(
        "Debezium has saved a position after its snapshot",
        async || {
            let offsets = debezium.file("offsets.dat");
            ensure(
                offsets.contains("\"pos\"") && !offsets.contains("snapshot"),
                offsets,
            )
        },
    )
    .await;
    change_customers(&source, &mut random).await;
    daemon.signal(Signal::KILL);
    assert_eq!(daemon.ends().await.code, None);
    let _daemon = replica.start("jetsink run -c pipelines");
    change_customers(&source, &mut random).await;
    debezium.restart(&replica.with_server(&properties));
    change_customers(&source, &mut random).await;
    source
        .sql("UPDATE tags SET name = 'straße'; INSERT INTO tags VALUES ('later')")
        .await;
    replica.comes_to_equal(&source).await;

    replica
        .sql("UPDATE customers SET visitor = x'b5c7' WHERE id = 1000; DELETE FROM readings ORDER BY at DESC LIMIT 1")
        .await;
    assert_ne!(checksums(&replica.database).await, checksums(&source).await);
    for (table, problems) in [("shop.customers", 1), ("shop.readings", 0)] {
        let steps = replica.reload_steps(table);
        // The guide's `column.exclude.list` solves the problem of the invisible column.
        assert_eq!(steps.check(&source).await.len(), problems, "{table}");
        steps.ask_for_snapshot(&source).await;
    }
    replica.comes_to_equal(&source).await;

    // The source has deleted this row while Debezium missed its changes.
    replica
        .sql("INSERT INTO readings VALUES ('2020-01-01', 0)")
        .await;
    let steps = replica.reload_steps("shop.readings");
    let sequence = steps.next_sequence().await;
    steps.ask_for_snapshot(&source).await;
    source.sql("DELETE FROM readings ORDER BY at LIMIT 3").await;
    replica
        .has_snapshot_of("shop.readings", sequence, READINGS - 3)
        .await;
    assert_ne!(checksums(&replica.database).await, checksums(&source).await);
    steps.truncate().await;
    steps.ask_for_snapshot(&source).await;
    replica.comes_to_equal(&source).await;
    replica.assert_letters(&[]).await;
}

#[tokio::test]
async fn a_copy_of_mysql_equals_its_source_after_kills_and_reloads() {
    Box::pin(follow_the_guide("mysqld", "mysql.MySqlConnector")).await;
}

#[tokio::test]
async fn a_copy_of_mariadb_equals_its_source_after_kills_and_reloads() {
    Box::pin(follow_the_guide("mariadb", "mariadb.MariaDbConnector")).await;
}
