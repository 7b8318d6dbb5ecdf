//! A proposal for an existing table is tried on its sample, and on the table's rows.

use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{CommandOutput, ServerKind};
use serde_json::{Value, json};

use crate::guides::table_recipes::database::Database;

struct Proposing<'a> {
    shell: Shell,
    database: &'a Database,
    command: String,
}

impl<'a> Proposing<'a> {
    /// `definition` begins with the name of the table.
    async fn new(database: &'a Database, definition: &str, events: &[Value]) -> Self {
        let shell = Shell::new(ServerKind::New).await;
        for event in events {
            shell.client.publish("orders.new", event.to_string()).await;
        }
        database.sql(&format!("CREATE TABLE {definition}")).await;
        let (table, _) = definition.split_once(' ').unwrap();
        let command = format!(
            "jetsink run --stream ORDERS --until-end --propose-columns --table {table} --to '{}'",
            database.address()
        );
        Self {
            shell,
            database,
            command,
        }
    }

    async fn run(&self, command: &str) -> CommandOutput {
        let password = self.database.export_password();
        self.shell.run(&format!("{password}; {command}")).await
    }

    async fn propose(&self, flags: &str) -> CommandOutput {
        self.run(&format!("{} {flags}", self.command)).await
    }
}

async fn refuses_only_a_column_that_takes_no_message(database: &Database) {
    let events = [
        json!({ "id": 1, "owner": "ada", "size": 1, "note": null }),
        json!({ "id": 2, "owner": "bo", "size": "large", "note": null }),
    ];
    // Any other table of SQLite takes every value.
    let strict = if matches!(database, Database::Sqlite(_)) {
        "STRICT"
    } else {
        ""
    };
    let definition = format!("boxes (id int PRIMARY KEY, owner int, size int, note int) {strict}");
    let proposing = Proposing::new(database, &definition, &events).await;
    let refused = proposing.propose("").await;
    assert_ended(&refused, 78, "would refuse 2 of 2 sampled messages");
    assert!(refused.err.contains("owner"), "{}", refused.err);
    assert!(!proposing.shell.path("jetsink.toml").exists());

    let warned = proposing
        .propose("--column 'owner=size(payload.owner)'")
        .await;
    assert_ended(&warned, 0, "would refuse 1 of 2 sampled messages");
    assert_eq!(database.sql("SELECT * FROM boxes").await, ["1|3|1|"]);
}

async fn takes_no_generated_key_silently(database: &Database, serial: &str) {
    let events = [
        json!({ "id": 1, "name": "new" }),
        json!({ "id": 9, "name": "newer" }),
    ];
    let definition = format!("people (id {serial}, remote_id int UNIQUE, name varchar(20))");
    let proposing = Proposing::new(database, &definition, &events).await;
    database
        .sql("INSERT INTO people (name) VALUES ('old')")
        .await;
    for command in ["run", "columns"] {
        let mut line = proposing.command.replacen("run", command, 1);
        if command == "columns" {
            line = line.replace("--until-end --propose-columns", "");
        }
        let refused = proposing.run(&line).await;
        assert_ended(&refused, 78, "would overwrite 1 existing row");
    }
    assert!(!proposing.shell.path("jetsink.toml").exists());

    let chosen = proposing
        .command
        .replace("run", "init")
        .replace("--until-end", "");
    for (flags, file) in [("--key id", "a.toml"), ("--existing-row replace", "b.toml")] {
        let line = format!("{chosen} {flags} -o {file}");
        proposing.run(&line).await.assert_success();
    }

    let ran = proposing.propose("--column remote_id=payload.id").await;
    assert_ended(&ran, 0, "the database generates id");
    let rows = database
        .sql("SELECT remote_id, name FROM people ORDER BY id")
        .await;
    assert_eq!(rows, ["|old", "1|new", "9|newer"]);
}

async fn tries_each_proposal(database: &Database, serial: &str) {
    Box::pin(refuses_only_a_column_that_takes_no_message(database)).await;
    Box::pin(takes_no_generated_key_silently(database, serial)).await;
}

#[tokio::test]
async fn in_postgres() {
    let database = Database::Postgres(Postgres::start().await);
    tries_each_proposal(&database, "serial PRIMARY KEY").await;
}

#[tokio::test]
async fn in_mysql() {
    let database = Database::Mysql(Mysql::start().await);
    tries_each_proposal(&database, "int AUTO_INCREMENT PRIMARY KEY").await;
}

#[tokio::test]
async fn in_sqlite() {
    tries_each_proposal(&Database::sqlite(), "integer PRIMARY KEY").await;
}

#[tokio::test]
async fn a_generated_key_is_refused_only_for_rows_that_a_message_would_overwrite() {
    let database = Database::sqlite();
    let events = Vec::from_iter((1..=1100).map(|id| json!({ "id": id, "name": "new" })));
    let definition = "people (id integer PRIMARY KEY, name text)";
    let proposing = Proposing::new(&database, definition, &events).await;
    database.sql("INSERT INTO people VALUES (1, 'old')").await;
    let words = "would overwrite 1 existing row";
    assert_ended(&proposing.propose("").await, 78, words);

    database.sql("UPDATE people SET id = 5000").await;
    proposing.propose("").await.assert_success();
    assert_eq!(database.sql("SELECT count(*) FROM people").await, ["1101"]);
}

#[tokio::test]
async fn each_object_that_has_the_key_gets_its_command() {
    let events = [
        json!({ "record": { "id": 1, "name": "a" }, "old_record": null }),
        json!({ "record": { "id": 1, "name": "b" }, "old_record": { "id": 1, "name": "a" } }),
    ];
    let database = Database::sqlite();
    let proposing =
        Proposing::new(&database, "users (id int PRIMARY KEY, name text)", &events).await;
    let advised = proposing.propose("").await;
    assert_ended(&advised, 78, "payload.record, which has the key in 2 of 2");
    assert_ended(
        &advised,
        78,
        "payload.old_record, which has the key in 1 of 2",
    );
    let mut commands = advised
        .err
        .lines()
        .filter(|line| line.starts_with("  jetsink"));
    proposing
        .run(commands.next().unwrap())
        .await
        .assert_success();
    assert_eq!(database.sql("SELECT * FROM users").await, ["1|b"]);
}

#[tokio::test]
async fn the_check_tries_the_messages_of_a_pipeline_with_a_ledger() {
    let database = Database::sqlite();
    let events = [json!({ "id": 1, "size": 1 })];
    let proposing = Proposing::new(
        &database,
        "boxes (id int PRIMARY KEY, size int) STRICT",
        &events,
    )
    .await;
    proposing.propose("").await.assert_success();
    let check = "jetsink check --connect";
    let fitting = proposing.run(check).await.text();
    assert!(!fitting.contains("sample_mismatch"), "{fitting}");
    let unfit = r#"{"id":2,"size":"large"}"#;
    proposing.shell.client.publish("orders.new", unfit).await;
    let report = proposing.run(check).await.text();
    assert!(report.contains("sample_mismatch"), "{report}");
}

#[tokio::test]
async fn a_column_flag_adds_to_the_proposal_but_doubles_no_field() {
    let database = Database::sqlite();
    let events = [json!({ "orderId": 1, "size": 2 })];
    let mut proposing = Proposing::new(&database, "other (id int)", &events).await;
    proposing.command = proposing.command.replace("--table other", "--table fresh");
    let ran = proposing
        .propose("--column orderid:integer=payload.orderId")
        .await;
    assert_ended(&ran, 0, "--column adds to the proposal");
    let names = "SELECT name FROM pragma_table_info('fresh') WHERE name LIKE 'order%' OR name = 'size' ORDER BY 1";
    assert_eq!(database.sql(names).await, ["orderid", "size"]);
}
