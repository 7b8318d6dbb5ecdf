//! From the shortest `jetsink run` to rows in a table, with only the commands that jetsink prints.

use jetsink_harness::ServerKind;
use jetsink_harness::servers::{Clickhouse, Mysql, Postgres};
use jetsink_harness::shell::{Shell, assert_ended};
use rustix::process::Signal;
use serde_json::json;

use crate::guides::table_recipes::database::Database;

/// 2026-12-20 at 10:00 UTC.
const MILLISECONDS: u64 = 1_797_760_800_000;
const TO_SQLITE: &str = "jetsink run --stream ORDERS --to sqlite:shop.db --until-end";

async fn shell_with_orders() -> Shell {
    let mut shell = Shell::new(ServerKind::New).await;
    // The advice names these variables in place of the password, which both servers share.
    shell.variables.extend([
        ("PGPASSWORD", Postgres::PASSWORD),
        ("MYSQL_PWD", Postgres::PASSWORD),
    ]);
    for order in [
        json!({ "id": 1, "buyer": { "name": "Ada" }, "placedAt": MILLISECONDS, "timestamp": MILLISECONDS }),
        json!({ "id": 2, "buyer": { "name": "Bo" } }),
    ] {
        shell.client.publish("orders.new", order.to_string()).await;
    }
    shell
}

/// What a terminal shows of a command that ends with this exit code.
async fn screen_of(shell: &Shell, line: &str, code: u8) -> String {
    let terminal = shell.on_terminal(&format!("{line}; echo \"exit $? is the end\""));
    terminal.shows("is the end").await;
    let screen = terminal.text();
    assert!(
        screen.contains(&format!("exit {code} is")),
        "{line}\n{screen}"
    );
    assert!(!screen.contains(Postgres::PASSWORD), "{screen}");
    screen
}

/// Runs a command that jetsink refuses, and then the commands that it prints.
async fn follow_advice(shell: &Shell, line: &str) {
    let screen = screen_of(shell, line, 78).await;
    assert!(!screen.contains("ALTER TABLE"), "{screen}");
    let commands: Vec<_> = screen
        .lines()
        .filter(|line| line.contains("  jetsink "))
        .collect();
    assert_eq!(commands.len(), 1, "{screen}");
    for command in commands {
        let answer = if command.contains("--propose-columns") {
            " --yes"
        } else {
            ""
        };
        screen_of(shell, &format!("{}{answer}", command.trim()), 0).await;
    }
}

async fn assert_times(database: &Database, table: &str, column: &str) {
    let rows = database
        .sql(&format!("SELECT id, {column} FROM {table} ORDER BY id"))
        .await;
    assert!(
        rows.len() == 2 && rows[0].starts_with("1|2026-12-20") && rows[1] == "2|",
        "{table}: {rows:?}"
    );
}

async fn advice_leads_to_rows(database: &Database, time_type: &str) {
    let shell = shell_with_orders().await;
    let run = format!(
        "jetsink run --stream ORDERS --to '{}' --until-end",
        database.address()
    );

    let columns =
        format!("(id integer PRIMARY KEY, buyer_name varchar(5) NOT NULL, placed_at {time_type})");
    database
        .sql(&format!("CREATE TABLE orders {columns}"))
        .await;
    follow_advice(&shell, &run).await;
    assert_times(database, "orders", "placed_at").await;
    assert_eq!(
        database.sql("SELECT * FROM orders WHERE id = 2").await,
        ["2|Bo|"]
    );

    database
        .sql(&format!(
            "CREATE TABLE events (id integer, timestamp {time_type})"
        ))
        .await;
    let with_times = format!("{run} --column payload.id --column payload.timestamp");
    follow_advice(&shell, &format!("{with_times} --table events")).await;
    assert_times(database, "events", "timestamp").await;

    follow_advice(
        &shell,
        &format!("{with_times} --table fresh --column payload.buyer.name"),
    )
    .await;
    assert_times(database, "fresh", "payload_timestamp").await;
    assert_eq!(
        database
            .sql("SELECT buyer_name FROM fresh ORDER BY id")
            .await,
        ["Ada", "Bo"]
    );

    let without_unit = "--column payload.id:integer --column placed:timestamp=payload.placedAt";
    follow_advice(&shell, &format!("{run} --table typed {without_unit}")).await;
    assert_times(database, "typed", "placed").await;

    shell
        .run(&format!("{run} --table plain"))
        .await
        .assert_success();
    shell.client.publish("orders.new", r#"{"id":3}"#).await;
    follow_advice(&shell, &format!("{run} --table plain --column payload.id")).await;
    let newest = "SELECT id + 1, subject FROM plain WHERE stream_sequence = 3";
    assert_eq!(database.sql(newest).await, ["4|orders.new"]);
}

async fn a_wrong_login_ends_the_backfill(address: &str) {
    let shell = shell_with_orders().await;
    for (to, cause) in [
        (format!("{address}x"), "does not exist"),
        (address.replace(Postgres::PASSWORD, "wrong"), "the password"),
    ] {
        let screen = screen_of(
            &shell,
            &format!("jetsink run --stream ORDERS --to {to} --until-end"),
            78,
        )
        .await;
        assert!(screen.contains(cause), "{screen}");
    }
}

#[tokio::test]
async fn advice_leads_to_rows_in_postgres() {
    let database = Database::Postgres(Postgres::start().await);
    advice_leads_to_rows(&database, "timestamptz").await;
    a_wrong_login_ends_the_backfill(&database.address()).await;
}

#[tokio::test]
async fn advice_leads_to_rows_in_mysql() {
    let database = Database::Mysql(Mysql::start().await);
    advice_leads_to_rows(&database, "datetime(3)").await;
    a_wrong_login_ends_the_backfill(&database.address()).await;
}

#[tokio::test]
async fn advice_leads_to_rows_in_sqlite() {
    advice_leads_to_rows(&Database::sqlite(), "timestamp").await;
}

#[tokio::test]
async fn a_missing_database_of_clickhouse_or_sqlite_ends_the_backfill() {
    let shell = shell_with_orders().await;
    let server = Clickhouse::start().await;
    let address = server.url().replace("http://", "clickhouse://");
    let address = address.trim_end_matches('/');
    for (to, cause) in [
        (format!("{address}/shpo"), "code 81"),
        (format!("{address} --table shpo.orders"), "code 81"),
        (
            "sqlite:absent/shop.db".to_owned(),
            "does its directory exist",
        ),
    ] {
        let line = format!("jetsink run --stream ORDERS --until-end --to {to}");
        let screen = screen_of(&shell, &line, 78).await;
        assert!(screen.contains(cause), "{screen}");
    }
}

fn execute(shell: &Shell, sql: &str) {
    let database = rusqlite::Connection::open(shell.path("shop.db")).unwrap();
    database.execute_batch(sql).unwrap();
}

#[tokio::test]
async fn a_backfill_of_a_script_waits_for_the_repair_and_ends_with_the_cause() {
    let shell = shell_with_orders().await;
    execute(&shell, "CREATE TABLE orders (id integer)");
    let job = shell.start(&format!("exec {TO_SQLITE}"));
    job.logs("waits for a repair").await;
    job.signal(Signal::TERM);
    let stopped = job.ends().await;
    assert_ended(&stopped, 1, "could not be opened:\ntable orders exists");
    assert!(!stopped.err.contains("same command"), "{}", stopped.err);

    let mut terminal = shell.on_terminal(&format!("exec {TO_SQLITE} </dev/null"));
    terminal.shows("waits for a repair").await;
    execute(&shell, "DROP TABLE orders");
    terminal.shows("Backfill complete: 2 stored").await;
    assert_eq!(terminal.ends().await, Some(0));
    assert_eq!(terminal.text().matches("--propose-columns").count(), 1);
}

#[tokio::test]
async fn a_backfill_on_a_terminal_outlasts_a_lock_and_names_a_long_text() {
    let shell = shell_with_orders().await;
    let database = Postgres::start().await;
    let (client, connection) = tokio_postgres::connect(&database.url(), tokio_postgres::NoTls)
        .await
        .unwrap();
    tokio::spawn(connection);
    database
        .sql("CREATE TABLE orders (id integer, buyer_name varchar(2))")
        .await;
    client.batch_execute("BEGIN; LOCK orders").await.unwrap();
    let mut terminal = shell.on_terminal(&format!(
        "exec jetsink run --stream ORDERS --to {} --until-end --dlq-init --key id \
         --column payload.id:integer --column payload.buyer.name:text --set sink.postgres.ledger=ledger",
        database.url()
    ));
    terminal.shows("cannot open the sink yet").await;
    client.batch_execute("COMMIT").await.unwrap();
    terminal
        .shows("column buyer_name takes 2 characters, and the text has 3")
        .await;
    assert_eq!(terminal.ends().await, Some(0));
    assert!(
        !terminal.text().contains("advisories"),
        "{}",
        terminal.text()
    );
}

#[tokio::test]
async fn a_misspelt_column_gets_the_names_of_the_table() {
    let shell = shell_with_orders().await;
    execute(&shell, "CREATE TABLE orders (id integer, placed_at text)");
    let screen = screen_of(
        &shell,
        &format!("{TO_SQLITE} --column payload.placedAt"),
        78,
    )
    .await;
    assert!(screen.contains("choose from: id, placed_at"), "{screen}");
}

#[tokio::test]
async fn a_file_gets_advice_about_its_settings() {
    let shell = shell_with_orders().await;
    execute(&shell, "CREATE TABLE orders (id integer)");
    shell
        .run("jetsink init --stream ORDERS --to sqlite:shop.db")
        .await
        .assert_success();
    let run = "jetsink run --until-end --dlq-init";
    follow_advice(&shell, run).await;
    assert_ended(&shell.run(run).await, 0, "2 stored");
}

#[tokio::test]
async fn a_name_that_jetsink_does_not_need_stays() {
    let shell = shell_with_orders().await;
    let columns =
        "--column deleted=payload.id --column payload.timestamp --column payload.placedAt";
    follow_advice(&shell, &format!("{TO_SQLITE} {columns}")).await;
    execute(
        &shell,
        "UPDATE orders SET deleted = 1, payload_timestamp = placedAt",
    );
}

#[tokio::test]
async fn a_proposed_command_has_no_password_of_the_server() {
    let shell = shell_with_orders().await;
    let server = shell
        .server
        .url()
        .replace("//", &format!("//ada:{}@", Postgres::PASSWORD));
    for flag in ["--server=", "--durable named --set nats.servers="] {
        let screen = screen_of(
            &shell,
            &format!("{TO_SQLITE} --column payload.id {flag}{server}"),
            78,
        )
        .await;
        assert!(screen.contains("\"$"), "{screen}");
    }
}

#[tokio::test]
async fn a_command_that_is_proposed_for_parquet_has_types() {
    let shell = shell_with_orders().await;
    let line = "jetsink run --stream ORDERS --to lake --format parquet --column payload.timestamp --until-end";
    let screen = screen_of(&shell, line, 78).await;
    assert!(screen.contains("payload_timestamp:timestamp="), "{screen}");
    follow_advice(&shell, line).await;
}
