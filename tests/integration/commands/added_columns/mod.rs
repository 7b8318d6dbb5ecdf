//! `jetsink columns --add`, and the other ways in which a typed table catches up with its messages
//! (docs/guides/tables.md#when-the-messages-change).

mod printed_sql;

use std::fs;

use jetsink_harness::servers::{Clickhouse, Mysql, Postgres};
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{CommandOutput, ServerKind};
use regex::Regex;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::guides::table_recipes::database::Database;

const HOSTILE: &str = r#"a'b"c\d; -- ü😀"#;
const BACKFILL: &str = "jetsink run --until-end --dlq-init";

/// A pipeline whose file has the columns that jetsink has proposed for `{"id": 1, "amount": 5}`.
struct TypedTable<'a> {
    shell: Shell,
    database: &'a Database,
    subject: String,
}

impl<'a> TypedTable<'a> {
    /// The stream is named like the table. `flags` are further flags of `jetsink init`.
    async fn new(database: &'a Database, name: &str, retention: &str, flags: &str) -> Self {
        let shell = Shell::new(ServerKind::New).await;
        let subject = format!("{name}.new");
        let stream = json!({ "name": name, "subjects": [subject], "retention": retention });
        shell.client.create_stream(&stream).await;
        let table = Self {
            shell,
            database,
            subject,
        };
        table.publish(&[json!({ "id": 1, "amount": 5 })]).await;
        let to = database.address();
        let init = format!(
            "jetsink init --stream {name} --durable d --to '{to}' --propose-columns {flags}"
        );
        table.run(&init).await.assert_success();
        table
    }

    async fn publish(&self, events: &[Value]) {
        for event in events {
            self.shell
                .client
                .publish(&self.subject, event.to_string())
                .await;
        }
    }

    async fn store(&self, events: &[Value]) -> CommandOutput {
        self.publish(events).await;
        self.run(BACKFILL).await.assert_success()
    }

    async fn run(&self, command: &str) -> CommandOutput {
        self.shell
            .run(&format!("{}; {command}", self.database.export_password()))
            .await
    }

    /// Changes the type in the file, and follows the advice of `jetsink check --connect`.
    async fn change_type_of_amount(&self, wanted: &str) {
        let report = self.advice_for_amount(wanted).await;
        assert!(
            report.contains("jetsink dlq redrive --through-pipeline"),
            "{report}"
        );
        self.run_statements_of(&report).await;
        self.run("jetsink dlq redrive --through-pipeline --yes")
            .await
            .assert_success();
    }

    /// Changes the type in the file. Returns the report of `jetsink check --connect` on one line.
    async fn advice_for_amount(&self, wanted: &str) -> String {
        self.write_file(&self.file().replace(
            r#"amount", type = "integer""#,
            &format!(r#"amount", type = "{wanted}""#),
        ));
        let report = self.run("jetsink check --connect").await.text();
        report.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    async fn run_statements_of(&self, text: &str) {
        let pattern = Regex::new("(ALTER TABLE|UPDATE|CREATE UNIQUE INDEX) [^;]+").unwrap();
        let statements = Vec::from_iter(pattern.find_iter(text).map(|found| found.as_str()));
        assert!(!statements.is_empty(), "{text}");
        for statement in statements {
            let is_mutation = is_clickhouse(self.database) && statement.contains(" UPDATE ");
            let wait = if is_mutation {
                " SETTINGS mutations_sync = 2"
            } else {
                ""
            };
            self.database.sql(&format!("{statement}{wait}")).await;
        }
    }

    fn file(&self) -> String {
        fs::read_to_string(self.shell.path("jetsink.toml")).unwrap()
    }

    fn write_file(&self, text: &str) {
        fs::write(self.shell.path("jetsink.toml"), text).unwrap();
    }
}

fn is_clickhouse(database: &Database) -> bool {
    matches!(database, Database::Clickhouse(_))
}

async fn fills_the_rows_from_the_stream(database: &Database) {
    let table = TypedTable::new(database, "filled", "limits", "--key id").await;
    let events = [
        json!({ "id": 2, "couponCode": "old", "card": "4111" }),
        json!({ "id": 2, "couponCode": HOSTILE, "shipping": { "grams": 20 } }),
    ];
    table.store(&events).await;
    for _ in 0..2 {
        let add = "jetsink columns --add payload.couponCode payload.shipping.grams --yes";
        let added = table.run(add).await.assert_success();
        assert_eq!(added.text(), "", "{}", added.err);
    }
    table
        .store(&[json!({ "id": 3, "couponCode": "new" })])
        .await;
    let rows = database
        .sql("SELECT id, coupon_code, shipping_grams + 1 FROM filled ORDER BY id")
        .await;
    assert_eq!(
        rows,
        [
            "1||".to_owned(),
            format!("2|{HOSTILE}|21"),
            "3|new|".to_owned()
        ]
    );
    assert!(!table.file().contains("card"), "{}", table.file());
}

async fn prints_an_update_for_a_work_queue(database: &Database) {
    let table = TypedTable::new(database, "jobs", "workqueue", "").await;
    let events = [
        json!({ "id": 2, "it's": HOSTILE, "n": { "count": 9_007_199_254_740_993_u64 }, "price": 2.5, "ok": true }),
        json!({ "id": 3, "it's": 7, "n": { "count": "4" }, "price": 3, "ok": false }),
        json!({ "id": 4, "it's": null, "n": { "count": 1.5 }, "price": "free", "ok": "maybe" }),
    ];
    table.store(&events).await;
    let untyped = table.run("jetsink columns --add payload.price --yes").await;
    assert_ended(&untyped, 78, "price:text=payload.price");
    let fields = r#""note:text=payload[\"it's\"]" payload.n.count:integer payload.price:float payload.ok:boolean due:bytes=payload.due"#;
    let added = table
        .run(&format!("jetsink columns --add {fields} --yes"))
        .await;
    assert_ended(&added, 0, "For due, write an UPDATE");
    table.run_statements_of(&added.text()).await;
    let query = "SELECT id, n_count, price * 2, CASE WHEN ok THEN 'y' WHEN NOT ok THEN 'n' END FROM jobs ORDER BY id";
    assert_eq!(
        database.sql(query).await,
        ["1|||", "2|9007199254740993|5|y", "3|4|6|n", "4|||"]
    );
    let notes = database
        .sql(
            "SELECT hex(note) FROM jobs ORDER BY id"
                .replace("hex(note)", hex(database))
                .as_str(),
        )
        .await;
    let expected = ["", HOSTILE, "7", ""].map(|text| {
        text.bytes()
            .map(|byte| format!("{byte:02X}"))
            .collect::<String>()
    });
    assert_eq!(notes, expected);
}

/// The SQL for the bytes of column `note`, which no client escapes.
const fn hex(database: &Database) -> &'static str {
    match database {
        Database::Postgres(_) => "upper(encode(convert_to(note, 'UTF8'), 'hex'))",
        Database::Sqlite(_) | Database::Clickhouse(_) | Database::Mysql(_) => "hex(note)",
    }
}

async fn leads_from_a_fraction_to_its_row(database: &Database) {
    let table = TypedTable::new(database, "sales", "limits", "").await;
    table
        .store(&[json!({ "id": 2 }), json!({ "id": 3, "amount": 12.5 })])
        .await;
    let letter = table.run("jetsink dlq show 1").await.text();
    assert!(letter.contains("check --connect"), "{letter}");
    table.change_type_of_amount("decimal").await;
    let rows = database
        .sql("SELECT id FROM sales WHERE amount * 2 IN (10, 25) OR amount IS NULL ORDER BY id")
        .await;
    assert_eq!(rows, ["1", "2", "3"]);
    assert_eq!(
        database
            .sql("SELECT id FROM sales WHERE amount IS NULL")
            .await,
        ["2"]
    );
}

async fn leads_from_a_text_to_its_row(database: &Database) {
    let table = TypedTable::new(database, "labels", "limits", "").await;
    table.store(&[json!({ "id": 2, "amount": "five" })]).await;
    table.change_type_of_amount("text").await;
    let rows = database.sql("SELECT amount FROM labels ORDER BY id").await;
    assert_eq!(rows, ["5", "five"]);
}

async fn catches_up(database: &Database) {
    if !is_clickhouse(database) {
        fills_the_rows_from_the_stream(database).await;
    }
    prints_an_update_for_a_work_queue(database).await;
    leads_from_a_fraction_to_its_row(database).await;
    leads_from_a_text_to_its_row(database).await;
    Box::pin(printed_sql::respects_a_view_an_index_and_a_key(database)).await;
}

#[tokio::test]
async fn a_postgres_table_catches_up() {
    catches_up(&Database::Postgres(Postgres::start().await)).await;
}

#[tokio::test]
async fn a_mysql_table_catches_up() {
    catches_up(&Database::Mysql(Mysql::start().await)).await;
}

#[tokio::test]
async fn a_sqlite_table_catches_up() {
    catches_up(&Database::sqlite()).await;
}

#[tokio::test]
async fn a_clickhouse_table_catches_up() {
    catches_up(&Database::Clickhouse(Clickhouse::start().await)).await;
}

#[tokio::test]
async fn only_a_field_that_nothing_stores_gets_a_warning_and_it_has_no_name() {
    let database = Database::sqlite();
    let table = TypedTable::new(&database, "events", "limits", "").await;
    let event = [json!({ "id": 2, "amount": 1, "coupon": "A" })];
    let kept = table.store(&event).await;
    assert!(!kept.err.contains("no column stores"), "{}", kept.err);
    table.publish(&event).await;
    let mut watched = table.shell.on_terminal(&format!("exec {BACKFILL}"));
    watched.shows("Note: the messages have 1 field").await;
    assert_eq!(watched.ends().await, Some(0));
    let check = table
        .run("jetsink check --connect")
        .await
        .assert_success()
        .text();
    assert!(check.contains("payload.coupon"), "{check}");

    table.write_file(&table.file().replace("\npayload = ", "\n# payload = "));
    let lost = table.store(&event).await;
    assert_ended(
        &lost,
        0,
        "Warning: the messages have 1 field that no column stores",
    );
    assert!(!lost.err.contains("coupon"), "{}", lost.err);
}

#[tokio::test]
async fn a_fill_fails_for_a_value_that_does_not_fit_but_not_for_a_dead_letter() {
    let database = Database::sqlite();
    let table = TypedTable::new(&database, "parcels", "limits", "").await;
    table.write_file(&format!(
        "{}[size_policy]\nmax_payload_bytes = '64 B'\n",
        table.file()
    ));
    table.shell.client.publish(&table.subject, "ping").await;
    let events = [
        json!({ "id": 2, "coupon": "A", "grams": 1.5 }),
        json!({ "id": 3, "coupon": "B".repeat(64) }),
    ];
    table.store(&events).await;
    let added = table
        .run("jetsink columns --add payload.coupon --yes")
        .await;
    assert_ended(&added, 0, "coupon: filled 1 row;");
    let refused = table
        .run("jetsink columns --add grams:integer=payload.grams --yes")
        .await;
    assert_ended(&refused, 1, "--add 'grams=payload.grams' --yes");
}

#[tokio::test]
async fn a_running_daemon_prevents_a_new_line_but_not_a_fill() {
    let database = Database::sqlite();
    let table = TypedTable::new(&database, "events", "limits", "").await;
    table.store(&[json!({ "id": 2, "coupon": "A" })]).await;
    let before = table.file();
    let daemon = table.shell.start("exec jetsink run");
    daemon.logs("has bound").await;
    let add = "jetsink columns --add payload.coupon --yes";
    assert_ended(&table.run(add).await, 1, "stop all daemons");
    assert_eq!(table.file(), before);
    assert!(
        !database
            .sql("SELECT sql FROM sqlite_schema")
            .await
            .concat()
            .contains("coupon")
    );

    database.sql("UPDATE events SET amount = NULL").await;
    table
        .run("jetsink columns --add payload.amount --yes")
        .await
        .assert_success();
    daemon.signal(Signal::TERM);
    daemon.ends().await.assert_success();
    table.run(add).await.assert_success();
    assert_eq!(
        database
            .sql("SELECT amount, coupon FROM events ORDER BY id")
            .await,
        ["5|", "|A"]
    );
}

#[tokio::test]
async fn all_fields_are_added_only_after_a_person_has_seen_them() {
    let database = Database::sqlite();
    let table = TypedTable::new(&database, "events", "limits", "").await;
    table.store(&[json!({ "id": 2, "coupon": "SECRET" })]).await;
    let before = table.file();
    for (flags, code) in [("", 1), ("--yes", 2)] {
        let refused = table.run(&format!("jetsink columns --add {flags}")).await;
        assert_ended(&refused, code, "coupon=payload.coupon");
        assert!(!refused.err.contains("SECRET"), "{}", refused.err);
    }
    for (answer, code) in [("n", 1), ("y", 0)] {
        assert_eq!(table.file(), before);
        let mut terminal = table.shell.on_terminal("exec jetsink columns --add");
        terminal.shows("[y/N]").await;
        terminal.types(answer);
        assert_eq!(terminal.ends().await, Some(code));
    }
    assert!(table.file().starts_with(&before));
    assert_eq!(
        database.sql("SELECT coupon FROM events ORDER BY id").await,
        ["", "SECRET"]
    );
}

#[tokio::test]
async fn a_file_that_inherits_its_sink_gets_its_lines_by_hand() {
    let database = Database::sqlite();
    let table = TypedTable::new(&database, "events", "limits", "").await;
    table.store(&[json!({ "id": 2, "coupon": "A" })]).await;
    fs::write(table.shell.path("child.toml"), "extends = 'jetsink.toml'").unwrap();
    let add = "jetsink columns -c child.toml --add payload.coupon --yes";
    let printed = table.run(add).await;
    assert_ended(&printed, 78, "has changed nothing");
    table.write_file(&format!("{}{}", table.file(), printed.text()));
    table.run(add).await.assert_success();
    assert_eq!(
        database.sql("SELECT coupon FROM events ORDER BY id").await,
        ["", "A"]
    );
}

#[tokio::test]
async fn a_pipeline_with_statements_gets_the_steps_by_hand() {
    let database = Database::sqlite();
    database
        .sql("CREATE TABLE events (id int PRIMARY KEY, amount int)")
        .await;
    let table = TypedTable::new(&database, "events", "limits", "--existing-row merge").await;
    let before = table.file();
    let refused = table
        .run("jetsink columns --add coupon:text=payload.coupon --yes")
        .await;
    assert_ended(&refused, 78, "statements in sql");
    assert_eq!(table.file(), before);
}
