//! What a backfill and `check --connect` do for each reason why an SQL sink cannot open.

use jetsink_harness::servers::{Clickhouse, Mysql, Postgres};
use jetsink_harness::shell::Shell;
use jetsink_harness::{ServerKind, free_port};
use rustix::process::Signal;

use self::Backfill::{Exits, Waits};
use crate::guides::table_recipes::database::Database;

const DOWN: &str = "sink_down";
const TABLE: &str = "sink_table";

/// What a backfill does in a terminal. That of a script always waits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Backfill {
    Exits,
    Waits,
}

/// The value of `--to` with further flags, the backfill's reaction, and the code and some words of
/// the finding.
type Case = (String, Backfill, &'static str, &'static str);

async fn assert_cases(cases: &[Case]) {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 1).await;
    for (to, backfill, code, words) in cases {
        let checked = shell
            .run(&format!(
                "jetsink check --connect --stream ORDERS --to {to}"
            ))
            .await;
        let findings = checked.text();
        let is_expected =
            |line: &str| line.starts_with(&format!("warning {code}: ")) && line.contains(words);
        assert!(
            findings.lines().any(is_expected),
            "{to}\n{findings}{}",
            checked.err
        );
        assert_eq!(checked.code, Some(2), "{to}\n{findings}{}", checked.err);

        let run = format!("exec jetsink run --stream ORDERS --until-end --to {to}");
        let mut terminal = shell.on_terminal(&run);
        let (exit_code, announcement) = if *backfill == Exits {
            (78, "waits for a repair")
        } else {
            terminal.shows("cannot open the sink yet").await;
            terminal.signal(Signal::TERM);
            (1, "cannot open the sink yet")
        };
        let ended = terminal.ends().await;
        assert_eq!(ended, Some(exit_code), "{to}\n{}", terminal.text());

        let script = shell.start(&run);
        script.logs(announcement).await;
        script.signal(Signal::TERM);
        let stopped = script.ends().await;
        assert_eq!(stopped.code, Some(1), "{to}\n{}", stopped.err);
    }
}

/// The flags for a table of an application, with a ledger and the column `id`.
fn ledger(sink: &str, table: &str) -> String {
    format!("--table {table} --column payload.id:integer --set sink.{sink}.ledger=ledger")
}

/// Creates tables that do not fit, and returns the cases that all databases with a ledger share.
async fn unfit_tables(database: &Database, sink: &str) -> Vec<Case> {
    for table in [
        "narrow (other integer)",
        "demanding (id integer, other integer NOT NULL)",
        "fitting (id integer)",
        "ledger (other integer)",
    ] {
        database.sql(&format!("CREATE TABLE {table}")).await;
    }
    let to = database.address();
    let with_ledger = |table| format!("{to} {}", ledger(sink, table));
    vec![
        (format!("{to} --table narrow"), Exits, TABLE, "narrow"),
        (with_ledger("absent"), Exits, TABLE, "does not exist"),
        (with_ledger("narrow"), Exits, TABLE, "has no column id"),
        (with_ledger("demanding"), Exits, TABLE, "other"),
        (with_ledger("fitting"), Waits, TABLE, "columns of a ledger"),
    ]
}

#[tokio::test]
async fn each_failure_of_postgres_has_its_exit_code_and_finding() {
    let server = Postgres::start().await;
    let port = server.port();
    server
        .sql(
            "CREATE ROLE guest LOGIN PASSWORD 'right';
             CREATE ROLE crowded LOGIN PASSWORD 'right' CONNECTION LIMIT 0;
             CREATE SCHEMA hidden;
             CREATE TABLE hidden.orders (id integer)",
        )
        .await;
    let to = |user: &str, rest: &str| format!("postgres://{user}@127.0.0.1:{port}/{rest}");
    let as_guest = |flags: &str| to("guest:right", &format!("postgres {flags}"));
    let with_ledger = |table| as_guest(&ledger("postgres", table));
    let absent_file = "postgres --set sink.postgres.password_file=/run/absent/password";
    let unreachable = format!("postgres://guest@127.0.0.1:{}/shop", free_port());

    let database = Database::Postgres(server);
    let mut cases = unfit_tables(&database, "postgres").await;
    cases.extend([
        (to("guest:wrong", "postgres"), Exits, DOWN, "28P01"),
        (to("guest:right", "absent"), Exits, DOWN, "3D000"),
        (to("guest", "postgres"), Waits, DOWN, "wants a password"),
        (to("guest", absent_file), Waits, DOWN, "/run/absent"),
        (to("crowded:right", "postgres"), Waits, DOWN, "PgBouncer"),
        (unreachable, Waits, DOWN, "server is running"),
        (as_guest("--table hidden.orders"), Exits, TABLE, "GRANT"),
        (with_ledger("absent.orders"), Exits, TABLE, "absent"),
        (with_ledger("hidden.orders"), Exits, TABLE, "42501"),
        (with_ledger("fitting"), Waits, TABLE, "42501"),
    ]);
    assert_cases(&cases).await;
}

#[tokio::test]
async fn each_failure_of_mysql_has_its_exit_code_and_finding() {
    let server = Mysql::start().await;
    let port = server.port();
    server
        .sql(
            "CREATE USER reader IDENTIFIED BY 'right';
             CREATE USER crowded IDENTIFIED BY 'right' WITH MAX_USER_CONNECTIONS 1;
             GRANT SELECT ON shop.* TO reader, crowded;
             GRANT ALL ON absent.* TO reader",
        )
        .await;
    let to = |user: &str, rest: &str| format!("mysql://{user}@127.0.0.1:{port}/{rest}");
    let crowded = to("crowded:right", "shop");
    let _only_connection = mysql_async::Conn::from_url(&crowded).await.unwrap();
    let of_reader = format!("shop {}", ledger("mysql", "fitting"));
    let absent_file = "shop --set sink.mysql.password_file=/run/absent/password";
    let unreachable = format!("mysql://reader@127.0.0.1:{}/shop", free_port());

    let database = Database::Mysql(server);
    let mut cases = unfit_tables(&database, "mysql").await;
    cases.extend([
        (to("reader:wrong", "shop"), Exits, DOWN, "error 1045"),
        (to("reader:right", "absent"), Exits, DOWN, "error 1049"),
        (to("reader:right", "mysql"), Exits, DOWN, "error 1044"),
        (to("reader", absent_file), Waits, DOWN, "/run/absent"),
        (crowded, Waits, DOWN, "raise the limit"),
        (unreachable, Waits, DOWN, "server is running"),
        (
            to("reader:right", "shop --table mysql.orders"),
            Waits,
            DOWN,
            "GRANT",
        ),
        (to("reader:right", &of_reader), Waits, TABLE, "error 1142"),
    ]);
    assert_cases(&cases).await;
}

#[tokio::test]
async fn each_failure_of_sqlite_has_its_exit_code_and_finding() {
    let database = Database::sqlite();
    let absent_file = format!("sqlite:absent.db {}", ledger("sqlite", "orders"));
    let mut cases = unfit_tables(&database, "sqlite").await;
    cases.extend([
        (
            "sqlite:absent/shop.db".to_owned(),
            Exits,
            TABLE,
            "directory",
        ),
        (absent_file, Exits, DOWN, "does not exist"),
    ]);
    assert_cases(&cases).await;
}

#[tokio::test]
async fn each_failure_of_clickhouse_has_its_exit_code_and_finding() {
    let server = Clickhouse::start().await;
    server.set_password("right");
    server
        .sql("CREATE TABLE narrow (other Int32) ENGINE = MergeTree ORDER BY other")
        .await;
    let port = server.port();
    let to = |user: &str, rest: &str| format!("clickhouse://{user}@127.0.0.1:{port}{rest}");
    let absent_file = " --set sink.clickhouse.password_file=/run/absent/password";
    let unreachable = format!("clickhouse://127.0.0.1:{}", free_port());
    assert_cases(&[
        (to("sink:wrong", ""), Exits, DOWN, "code 516"),
        (to("sink:right", " --table narrow"), Exits, TABLE, "narrow"),
        (to("sink:right", "/absent"), Exits, DOWN, "code 81"),
        (to("sink", absent_file), Waits, DOWN, "/run/absent"),
        (unreachable, Waits, DOWN, "server is running"),
    ])
    .await;
}
