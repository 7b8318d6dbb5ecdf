//! Runs the manual's recipes with `init --propose-columns`, and `jetsink columns` beside a table.

use serde_json::json;

use super::blocks;
use super::examples::guide;
use super::table_recipes::database::Database;
use crate::servers::Postgres;
use crate::support::ServerKind;
use crate::support::shell::{Shell, assert_ended};

/// Runs the first commands of a recipe as a backfill into this database.
async fn follow(recipe: &str, shell: &Shell, database: &Database) {
    let script =
        database.backfill_script(blocks(recipe, "sh")[0], "postgres://jetsink@127.0.0.1/shop");
    let ran = shell.run(&script).await;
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
async fn two_commands_give_an_existing_table_each_event_once() {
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
