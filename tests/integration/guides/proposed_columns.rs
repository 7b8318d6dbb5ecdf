//! Runs the manual's recipes with `--propose-columns`, and `jetsink columns` beside a table.

use jetsink_harness::servers::Postgres;
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{CommandOutput, ServerKind};
use serde_json::json;

use super::blocks;
use super::examples::guide;
use super::table_recipes::database::Database;

/// Runs the first commands of a recipe as a backfill into this database.
async fn follow(recipe: &str, shell: &Shell, database: &Database) {
    let script =
        database.backfill_script(blocks(recipe, "sh")[0], "postgres://jetsink@127.0.0.1/shop");
    let ran = shell.run_recipe(&script, recipe).await;
    assert_ended(&ran, 0, " 0 dead letters");
}

#[tokio::test]
async fn two_commands_mirror_all_keys_of_a_bucket() {
    let shell = Shell::new(ServerKind::New).await;
    let database = Database::Postgres(Postgres::start().await);
    let fill = "set -e; nats kv add stock --history 5; nats kv put stock a 1; nats kv put stock a 2
        nats kv put stock b none; nats kv put stock c 3; nats kv del stock c --force";
    shell.run(fill).await.assert_success();
    let suggested = shell.run("jetsink columns --stream KV_stock").await;
    assert_ended(&suggested, 0, r#"set key = ["kv_key"]"#);

    let recipe = guide("table-recipes#A key-value bucket as a table");
    follow(&recipe, &shell, &database).await;
    let rows = database
        .sql("SELECT kv_key, body, deleted FROM stock ORDER BY 1")
        .await;
    assert_eq!(rows, ["a|2|f", "b|none|f", "c||t"]);
}

#[tokio::test]
async fn one_command_gives_an_existing_table_each_event_once() {
    let shell = Shell::new(ServerKind::New).await;
    let database = Database::Postgres(Postgres::start().await);
    let recipe = guide("own-tables#From a stream into an existing table");
    database.sql(blocks(&recipe, "sql")[0]).await;
    shell
        .client
        .create_stream(&json!({ "name": "MAIL", "subjects": ["mail.>"] }))
        .await;
    for id in ["e1", "e2", "e1"] {
        let event =
            json!({ "eventId": id, "kind": "opened", "at": 1_797_760_800_000_u64, "agent": "x" });
        shell.client.publish("mail.events", event.to_string()).await;
    }
    follow(&recipe, &shell, &database).await;
    let query = "SELECT event_id, kind, at = '2026-12-20 10:00Z' FROM mail_events ORDER BY 1";
    assert_eq!(database.sql(query).await, ["e1|opened|t", "e2|opened|t"]);
}

#[tokio::test]
async fn init_writes_no_file_until_each_required_column_has_a_value() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 2).await;
    let database = Database::sqlite();
    database
        .sql(r#"CREATE TABLE orders ("order" int, kind text NOT NULL)"#)
        .await;
    let init = format!(
        "jetsink init --stream ORDERS --to {} --propose-columns",
        database.address()
    );
    assert_ended(&shell.run(&init).await, 78, "needs a value for kind");
    let corrected = format!(
        "{init} --set 'sink.sqlite.columns.kind=tokens[1]' && jetsink dlq init && jetsink run --until-end"
    );
    shell.run(&corrected).await.assert_success();
    assert_eq!(database.sql("SELECT * FROM orders").await, ["1|new"; 2]);
}

#[tokio::test]
async fn columns_needs_no_database_and_creates_none() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 1).await;
    std::fs::write(shell.path("broken.db"), [b'x'; 4096]).unwrap();
    shell
        .run("jetsink init --stream ORDERS --to sqlite:new.db")
        .await
        .assert_success();
    for (flags, name, has_note) in [
        ("--stream ORDERS", "order", false),
        ("--stream ORDERS --to sqlite:broken.db", "order", true),
        (
            "-c jetsink.toml --set sink.sqlite.key=Order",
            "Order",
            false,
        ),
    ] {
        let ran = shell.run(&format!("jetsink columns {flags}")).await;
        assert_eq!(ran.err.contains("cannot be read"), has_note, "{}", ran.err);
        let text = ran.assert_success().text();
        let line = format!(r#"{name} = {{ from = "payload.order", type = "integer" }}"#);
        assert!(text.contains(&line), "{text}");
    }
    assert!(!shell.path("new.db").exists());
}

/// A shell with these events, and a database with these statements.
async fn with_events(events: &[&str], statements: &[&str]) -> (Shell, Database, String) {
    let shell = Shell::new(ServerKind::New).await;
    for event in events {
        shell.client.publish("orders.changed", *event).await;
    }
    let database = Database::sqlite();
    for statement in statements {
        database.sql(statement).await;
    }
    let init = format!(
        "jetsink init --stream ORDERS --to {} --propose-columns",
        database.address()
    );
    (shell, database, init)
}

/// The commands that jetsink has printed as advice.
fn advised(ran: &CommandOutput) -> Vec<&str> {
    ran.err
        .lines()
        .filter_map(|line| line.strip_prefix("  "))
        .collect()
}

/// Runs an advised `init`, and then the backfill of its file.
async fn follow_advice(shell: &Shell, init: &str) {
    let written = shell.run(init).await.assert_success();
    let run = format!("{} --until-end", advised(&written).last().unwrap());
    assert_ended(&shell.run(&run).await, 0, " 0 dead letters");
}

#[tokio::test]
async fn the_recipe_for_partial_events_keeps_the_other_values() {
    let shell = Shell::new(ServerKind::New).await;
    let database = Database::Postgres(Postgres::start().await);
    let recipe = guide("own-tables#What happens to an existing row");
    database.sql(blocks(&recipe, "sql")[0]).await;
    for event in blocks(&recipe, "json")[0].lines() {
        shell.client.publish("orders.changed", event).await;
    }
    follow(&recipe, &shell, &database).await;
    assert_eq!(
        database.sql("SELECT * FROM orders").await,
        ["A1|shipped|25.00"]
    );
}

#[tokio::test]
async fn init_warns_only_if_a_mirror_would_erase_values_and_its_advice_keeps_them() {
    let events = [
        r#"{"id":1,"state":"new","total":5}"#,
        r#"{"id":2,"state":"new"}"#,
    ];
    let table = "CREATE TABLE orders (id int PRIMARY KEY, state text, total int)";
    let (shell, database, init) = with_events(&events, &[table]).await;
    let harmless = shell.run(&format!("{init} -o -")).await.assert_success();
    assert!(!harmless.err.contains("warning"), "{}", harmless.err);

    shell
        .client
        .publish("orders.changed", r#"{"id":1,"state":"sent"}"#)
        .await;
    let chosen = shell
        .run(&format!("{init} -o - --existing-row replace"))
        .await;
    assert!(!chosen.err.contains("warning"), "{}", chosen.err);
    let warned = shell.run(&init).await;
    assert_ended(&warned, 0, "become NULL or get their defaults: total\n");
    let mirror = std::fs::read_to_string(shell.path("jetsink.toml")).unwrap();
    let is_from_proposal = |line: &&str| !line.starts_with("# flags:");
    let (undecided, others): (Vec<_>, Vec<_>) = mirror
        .lines()
        .filter(is_from_proposal)
        .partition(|line| line.starts_with("existing_row = \"undecided\""));
    assert_eq!(undecided.len(), 1);
    assert_eq!(
        others,
        Vec::from_iter(chosen.text().lines().filter(is_from_proposal))
    );

    follow_advice(&shell, advised(&warned)[0]).await;
    let rows = database.sql("SELECT * FROM orders ORDER BY id").await;
    assert_eq!(rows, ["1|sent|5", "2|new|"]);
}

#[tokio::test]
async fn a_required_column_gets_advice_for_a_nested_field_and_for_updates() {
    let event = r#"{"id":1,"state":"sent","customer":{"email":"new@example.com"}}"#;
    let statements = [
        "CREATE TABLE orders (id int PRIMARY KEY, email text NOT NULL, state text, subject text)",
        "INSERT INTO orders VALUES (1, 'old@example.com', 'new', 'Tea')",
    ];
    for (advice, expected) in [
        (0, "1|new@example.com|sent|Tea"),
        (1, "1|old@example.com|sent|Tea"),
    ] {
        let (shell, database, init) = with_events(&[event], &statements).await;
        let refused = shell.run(&init).await;
        assert_ended(&refused, 78, "did you mean payload.customer.email?");
        follow_advice(&shell, advised(&refused)[advice]).await;
        assert_eq!(database.sql("SELECT * FROM orders").await, [expected]);
    }
}

#[tokio::test]
async fn statements_are_refused_where_they_would_not_do_what_they_say() {
    let statements = [
        "CREATE TABLE orders (id int PRIMARY KEY, state text)",
        "CREATE TABLE log (id int, state text)",
        "CREATE TABLE own (id int PRIMARY KEY, state text, stream_sequence int, stream_created text)",
    ];
    let (shell, _database, init) = with_events(&[r#"{"id":1,"state":"a"}"#], &statements).await;
    let bucket = r#"nats kv add stock && nats kv put stock a '{"id":1,"state":"a"}'"#;
    shell.run(bucket).await.assert_success();
    let change =
        r#"{"op":"c","before":null,"after":{"id":1,"state":"a"},"source":{"table":"orders"}}"#;
    shell
        .client
        .create_stream(&json!({ "name": "CDC", "subjects": ["cdc"] }))
        .await;
    shell.client.publish("cdc", change).await;
    let debezium = r#"--table orders --set 'transform.rules=[{ decode = "debezium" }]'"#;
    for (stream, flags, code, words) in [
        ("ORDERS", "--table log", 78, "needs a key"),
        ("ORDERS", "--table absent", 78, "needs a table that exists"),
        ("ORDERS", "--table own", 78, "jetsink's own columns"),
        ("ORDERS", "--table '*'", 2, "is for one table"),
        (
            "ORDERS",
            "--column stat=payload.state",
            78,
            "no column stat",
        ),
        (
            "ORDERS",
            "--key id --set sink.sqlite.delete_when=payload.gone",
            78,
            "delete_when",
        ),
        (
            "ORDERS",
            "--set sink.sqlite.rows=payload.items",
            78,
            "not work with rows",
        ),
        ("KV_stock", "--table orders", 78, "key-value bucket"),
        ("CDC", debezium, 78, "Debezium"),
    ] {
        let line = format!(
            "{} --existing-row merge {flags}",
            init.replace("ORDERS", stream)
        );
        assert_ended(&shell.run(&line).await, code, words);
        assert!(!shell.path("jetsink.toml").exists(), "{flags}");
    }
    let with_key = format!("{init} --existing-row merge --table log --key id");
    follow_advice(&shell, &with_key).await;
}
