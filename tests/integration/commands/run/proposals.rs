//! `jetsink run --propose-columns`: one command from a stream to a typed table.

use std::fs;

use jetsink_harness::servers::{Clickhouse, Mysql, Postgres};
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{CommandOutput, ServerKind};
use serde_json::{Value, json};

use crate::guides::table_recipes::database::Database;

const RUN: &str = "jetsink run --stream ORDERS --until-end";
pub(super) const PROPOSE: &str = "jetsink run --stream ORDERS --until-end --propose-columns";

pub(super) async fn shell_with(events: &[Value]) -> Shell {
    let shell = Shell::new(ServerKind::New).await;
    publish(&shell, events).await;
    shell
}

pub(super) async fn publish(shell: &Shell, events: &[Value]) {
    for event in events {
        shell.client.publish("orders.new", event.to_string()).await;
    }
}

fn order(id: u32) -> Value {
    json!({ "id": id, "buyer": { "name": format!("Buyer-{id}") } })
}

/// The commands that jetsink has printed as advice.
fn advised(ran: &CommandOutput) -> Vec<&str> {
    let lines = ran.err.lines().filter_map(|line| line.strip_prefix("  "));
    lines.filter(|line| line.contains("jetsink")).collect()
}

/// The address has the password, and no variable has it.
async fn a_repeated_command_runs_the_saved_file(database: &Database) {
    let shell = shell_with(&[order(1), order(2)]).await;
    let command = format!("{PROPOSE} --since 2h --to '{}'", database.address());
    let first = shell.run(&command).await;
    assert_ended(&first, 0, "2 stored");
    let saved = fs::read_to_string(shell.path("jetsink.toml")).unwrap();
    assert!(!saved.contains(Postgres::PASSWORD), "{saved}");
    assert!(!first.err.contains("Buyer-"), "{}", first.err);

    let edited = saved.replace(r#""payload.buyer.name""#, r#""payload.buyer.name + '!'""#);
    fs::write(shell.path("jetsink.toml"), &edited).unwrap();
    let later = json!({ "id": 3, "buyer": { "name": "Cy" }, "coupon": "NEW" });
    publish(
        &shell,
        &[later, json!({ "id": "none", "buyer": { "name": "" } })],
    )
    .await;
    let second = shell.run(&command).await;
    assert_ended(&second, 0, "1 stored, 0 skipped, 1 dead letter");
    assert!(!second.err.contains("edit wins"), "{}", second.err);
    assert_eq!(
        fs::read_to_string(shell.path("jetsink.toml")).unwrap(),
        edited
    );
    let rows = database
        .sql("SELECT id + 1, buyer_name FROM orders ORDER BY id")
        .await;
    assert_eq!(rows, ["2|Buyer-1", "3|Buyer-2", "4|Cy!"]);
    let payloads = database
        .sql("SELECT payload FROM orders WHERE id = 3")
        .await;
    assert!(payloads[0].contains("NEW"), "{payloads:?}");

    for flag in [
        "--table other",
        "--subject orders.old",
        "--key id",
        "--existing-row keep",
    ] {
        assert_ended(
            &shell.run(&format!("{command} {flag}")).await,
            78,
            "--output",
        );
    }
}

#[tokio::test]
async fn one_command_makes_a_typed_table_in_postgres() {
    a_repeated_command_runs_the_saved_file(&Database::Postgres(Postgres::start().await)).await;
}

#[tokio::test]
async fn one_command_makes_a_typed_table_in_mysql() {
    a_repeated_command_runs_the_saved_file(&Database::Mysql(Mysql::start().await)).await;
}

#[tokio::test]
async fn one_command_makes_a_typed_table_in_sqlite() {
    a_repeated_command_runs_the_saved_file(&Database::sqlite()).await;
}

#[tokio::test]
async fn one_command_makes_a_typed_table_in_clickhouse() {
    a_repeated_command_runs_the_saved_file(&Database::Clickhouse(Clickhouse::start().await)).await;
}

#[tokio::test]
async fn a_terminal_asks_once_and_a_no_leaves_nothing_behind() {
    let shell = shell_with(&[order(1)]).await;
    let command = format!("exec {PROPOSE} --to sqlite:shop.db --key id");
    let mut declined = shell.on_terminal(&command);
    declined.shows("[y/e/N]").await;
    for shown in ["Buyer-1", "Key: id", "ORDERS_DLQ"] {
        assert!(declined.text().contains(shown), "{}", declined.text());
    }
    declined.types("n");
    assert_eq!(declined.ends().await, Some(1));
    assert_eq!(fs::read_dir(shell.path("")).unwrap().count(), 0);
    assert_eq!(
        shell.run("nats stream ls --names").await.text().trim(),
        "ORDERS"
    );
    assert_eq!(
        shell.client.stream_info("ORDERS").await["state"]["consumer_count"],
        0
    );

    let mut agreed = shell.on_terminal(&command);
    agreed.shows("[y/e/N]").await;
    agreed.types("y");
    assert_eq!(agreed.ends().await, Some(0));
    for unasked in [
        command,
        format!("exec {PROPOSE} --to sqlite:other.db --output other.toml --yes"),
        format!("exec {RUN} --to sqlite:plain.db"),
    ] {
        assert_eq!(
            shell.on_terminal(&unasked).ends().await,
            Some(0),
            "{unasked}"
        );
    }
}

#[tokio::test]
async fn nothing_is_saved_without_the_table_or_without_a_choice_for_erased_values() {
    let shell = shell_with(&[json!({ "id": 1, "total": 5 }), json!({ "id": 1 })]).await;
    fs::write(shell.path("broken.db"), [b'x'; 4096]).unwrap();
    let unreadable = shell.run(&format!("{PROPOSE} --to sqlite:broken.db")).await;
    assert_ended(&unreadable, 69, "cannot be read");
    let misplaced = shell
        .run(&format!("{PROPOSE} --to sqlite:absent/shop.db"))
        .await;
    assert_ended(&misplaced, 69, "does not exist");

    let database = Database::sqlite();
    database
        .sql("CREATE TABLE orders (id int PRIMARY KEY, total int)")
        .await;
    let refused = shell
        .run(&format!("{PROPOSE} --to {}", database.address()))
        .await;
    assert_ended(&refused, 78, "--existing-row replace");
    assert!(!shell.path("jetsink.toml").exists());
    for stored in ["2 stored", "0 stored"] {
        assert_ended(&shell.run(advised(&refused)[0]).await, 0, stored);
    }
    assert_eq!(database.sql("SELECT * FROM orders").await, ["1|5"]);
}

#[tokio::test]
async fn a_lost_file_is_proposed_again_only_for_a_table_that_shows_its_columns() {
    let shell = shell_with(&[order(1)]).await;
    for (to, code) in [
        ("sqlite:shop.db", 0),
        ("lake --format parquet", 78),
        ("iceberg:ice", 78),
    ] {
        let command = format!("{PROPOSE} --to {to}");
        shell.run(&command).await.assert_success();
        shell.run(&command).await.assert_success();
        fs::remove_file(shell.path("jetsink.toml")).unwrap();
        let again = shell
            .run(&format!("{command} --output again{code}.toml"))
            .await;
        assert_eq!(again.code, Some(code), "{}", again.err);
    }
}

#[tokio::test]
async fn the_default_table_gets_typed_columns_with_the_values_of_its_rows() {
    let shell = shell_with(&[order(1)]).await;
    let database = Database::sqlite();
    let to = format!("--to {}", database.address());
    assert_ended(
        &shell.run(&format!("{RUN} {to}")).await,
        0,
        "--propose-columns",
    );
    // An interruption leaves the file without columns, and some of them in the table.
    shell
        .run(&format!(
            "jetsink init --stream ORDERS {to} --output half.toml"
        ))
        .await
        .assert_success();
    database
        .sql("ALTER TABLE orders ADD COLUMN id integer")
        .await;
    for (id, file) in [(2, "half.toml"), (3, "jetsink.toml")] {
        publish(&shell, &[order(id)]).await;
        assert_ended(
            &shell.run(&format!("{PROPOSE} {to} --output {file}")).await,
            0,
            "1 stored",
        );
    }
    let rows = database
        .sql("SELECT id, buyer_name, payload ->> 'id', subject FROM orders ORDER BY id")
        .await;
    assert_eq!(
        rows,
        [1, 2, 3].map(|id| format!("{id}|Buyer-{id}|{id}|orders.new"))
    );
}

#[tokio::test]
async fn a_key_without_columns_gets_the_command_that_proposes_them() {
    let shell = shell_with(&[order(1), order(1)]).await;
    let database = Database::sqlite();
    let refused = shell
        .run(&format!("{RUN} --to {} --key id", database.address()))
        .await;
    assert_ended(&refused, 78, "--key id --propose-columns");
    shell.run(advised(&refused)[0]).await.assert_success();
    assert_eq!(database.sql("SELECT id FROM orders").await, ["1"]);
}

#[tokio::test]
async fn the_row_of_an_event_is_read_from_its_nested_object_with_the_unit_of_its_time() {
    let event = |id: &str, cancel_at: Value| {
        let mut object = json!({ "id": "sub_1", "status": id, "cancel_at": cancel_at });
        (0..40).for_each(|number| object[format!("field_{number}")] = json!(0));
        json!({ "id": id, "data": { "object": object } })
    };
    let shell = shell_with(&[
        event("evt_1", Value::Null),
        event("evt_2", json!(1_797_760_800)),
    ])
    .await;
    let database = Database::sqlite();
    database
        .sql("CREATE TABLE orders (id text PRIMARY KEY, status text, cancel_at timestamp)")
        .await;
    let command = format!("{PROPOSE} --to {} --existing-row merge", database.address());
    let refused = shell.run(&command).await;
    assert_ended(&refused, 78, "payload.data.object");
    assert_ended(&shell.run(advised(&refused)[0]).await, 0, " 0 dead letters");
    let rows = database
        .sql("SELECT id, status, date(cancel_at) FROM orders")
        .await;
    assert_eq!(rows, ["sub_1|evt_2|2026-12-20"]);

    let chosen = format!(
        "jetsink init --stream ORDERS --to {} --propose-columns -o -",
        database.address()
    );
    shell
        .run(&format!("{chosen} --column id=payload.id"))
        .await
        .assert_success();
}

#[tokio::test]
async fn a_table_of_logs_in_clickhouse_keeps_the_time_and_the_stream_of_its_events() {
    let event = json!({ "timestamp": "2026-03-01T10:00:00Z", "stream": "stderr", "message": "m" });
    let shell = shell_with(&[event]).await;
    let database = Database::Clickhouse(Clickhouse::start().await);
    let table = "CREATE TABLE orders (timestamp DateTime('UTC'), stream String, message String) \
        ENGINE = MergeTree ORDER BY timestamp";
    database.sql(table).await;
    let to = format!("--to '{}'", database.address());
    let plain = shell.start(&format!("exec {RUN} {to}"));
    plain.logs("--until-end --to").await;
    assert!(!plain.log().contains("ALTER TABLE"), "{}", plain.log());
    drop(plain);

    let init = format!("jetsink init --stream ORDERS {to} --propose-columns");
    let written = shell.run(&init).await.assert_success();
    let statements: Vec<_> = written.err.match_indices("ALTER TABLE").collect();
    assert_eq!(statements.len(), 1, "{}", written.err);
    let (sql, _) = written
        .err
        .split_at(statements[0].0)
        .1
        .split_once(';')
        .unwrap();
    database.sql(sql).await;
    assert_ended(&shell.run(&format!("{PROPOSE} {to}")).await, 0, "1 stored");
    let rows = database
        .sql("SELECT timestamp, stream, message, nats_stream FROM orders")
        .await;
    assert_eq!(rows, ["2026-03-01 10:00:00|stderr|m|ORDERS"]);

    let again = shell
        .run(&format!("{init} -o -"))
        .await
        .assert_success()
        .text();
    assert!(again.contains(r#"nats_timestamp = "timestamp""#), "{again}");
}

#[tokio::test]
async fn a_user_without_create_gets_the_sql_for_the_ledger() {
    let shell = shell_with(&[order(1)]).await;
    let server = Postgres::start().await;
    server
        .sql("CREATE TABLE orders (id int); CREATE ROLE sink LOGIN PASSWORD 'made-up'; GRANT SELECT, INSERT ON orders TO sink")
        .await;
    let to = format!(
        "postgres://sink:made-up@127.0.0.1:{}/postgres",
        server.port()
    );
    let job = shell.start(&format!("exec {PROPOSE} --to {to}"));
    job.logs("or run: GRANT CREATE").await;
    let log = job.log();
    let (_, rest) = log.split_once("create the ledger with ").unwrap();
    server
        .sql(&rest.split_once(" or run").unwrap().0.replace("\\\"", "\""))
        .await;
    assert_ended(&job.ends().await, 0, "1 stored");
}

#[tokio::test]
async fn a_mysql_user_with_privileges_for_one_table_gets_the_sql_for_the_ledger() {
    let shell = shell_with(&[order(1)]).await;
    let server = Mysql::start().await;
    server
        .sql("CREATE TABLE orders (id int); CREATE USER narrow IDENTIFIED BY 'made-up'; GRANT SELECT, INSERT ON orders TO narrow")
        .await;
    let to = format!("mysql://narrow:made-up@127.0.0.1:{}/shop", server.port());
    let job = shell.start(&format!("exec {PROPOSE} --to {to}"));
    job.logs("@`%`;\n").await;
    let log = job.log();
    let (_, rest) = log.split_once("tables that exist: ").unwrap();
    server.sql(rest.lines().next().unwrap()).await;
    assert_ended(&job.ends().await, 0, "1 stored");
}

#[tokio::test]
async fn obvious_guesses_get_the_right_words() {
    let shell = Shell::new(ServerKind::New).await;
    assert_ended(
        &shell.run(&format!("{PROPOSE} --to sqlite:shop.db")).await,
        69,
        "--column",
    );
    assert_ended(
        &shell
            .run(&format!("{PROPOSE} --to sqlite:shop.db --table '*'"))
            .await,
        1,
        "publish some first",
    );

    let refused = shell
        .run("jetsink show-config --stream ORDERS --to archive")
        .await;
    let command = advised(&refused)[0]
        .replace("NAME", "ORDERS")
        .replace("DESTINATION", "archive");
    assert!(
        shell
            .run(&command)
            .await
            .assert_success()
            .text()
            .contains("ORDERS")
    );

    let compress = r#"echo '{"id":1}' | gzip | nats pub orders.new --force-stdin --no-templates"#;
    shell.run(compress).await.assert_success();
    let proposed = shell.run("jetsink columns --stream ORDERS").await;
    let (_, flag) = proposed.err.split_once("as with ").unwrap();
    let decoded = shell
        .run(&format!("jetsink columns --stream ORDERS {flag}"))
        .await;
    assert!(decoded.assert_success().text().contains("payload.id"));
}

#[tokio::test]
async fn a_message_that_the_policy_rejects_decides_no_type() {
    let shell = shell_with(&[json!({ "id": 1 }), json!({ "id": "five" })]).await;
    let schema = json!({ "properties": { "id": { "type": "integer" } } });
    fs::write(shell.path("schema.json"), schema.to_string()).unwrap();
    let database = Database::sqlite();
    let policy = r#"--set 'pre_sink_policy.rules=[{ json_schema = "schema.json" }]'"#;
    let line = format!("{PROPOSE} --to {} {policy}", database.address());
    assert_ended(&shell.run(&line).await, 0, "1 dead letter");
    let types = database.sql("SELECT typeof(id) FROM orders").await;
    assert_eq!(types, ["integer"]);
}
