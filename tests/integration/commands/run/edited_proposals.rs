//! The question of `jetsink run --propose-columns`: its list, its editor, and the steps after it.

use std::fs;

use jetsink_harness::recipe::warnings_in;
use jetsink_harness::servers::Postgres;
use jetsink_harness::shell::{assert_ended, printed_command};
use serde_json::json;

use super::proposals::{PROPOSE, publish, shell_with};
use crate::guides::table_recipes::database::Database;

/// Applies the next line of the file `edits` as a script of sed.
const EDITOR: &str = r#"export EDITOR=false VISUAL='sh ./editor'; echo 'sed -i "$(head -n 1 edits)" "$1" && sed -i 1d edits' > editor"#;

#[tokio::test]
async fn the_saved_file_has_the_edits_and_each_edit_is_checked() {
    let payment = |id| json!({ "id": id, "amount": "836.16", "email": "ada@example.org" });
    let shell = shell_with(&[payment(1), payment(2)]).await;
    let database = Database::Postgres(Postgres::start().await);
    let edits = [
        r#"/^amount/s/"text"/"money"/; /^email\|^payload/d"#,
        r#"s/"money"/"integer"/"#,
        r#"/^amount/s/"integer"/"decimal"/"#,
    ];
    fs::write(shell.path("edits"), edits.join("\n")).unwrap();
    let mut terminal = shell.on_terminal(&format!(
        "{EDITOR}; exec {PROPOSE} --to '{}'",
        database.address()
    ));
    terminal.shows("[y/e/N]").await;
    for shown in ["payload.amount", "always numeric: use decimal"] {
        assert!(terminal.text().contains(shown), "{}", terminal.text());
    }
    assert!(
        !terminal.text().contains("advisories"),
        "{}",
        terminal.text()
    );
    terminal.types("e");
    terminal.shows("[e/N]").await;
    // A yes must neither save the invalid file nor lose the edit.
    terminal.types("y");
    terminal.types("e");
    terminal.shows("would refuse 2 of 2 sampled messages").await;
    assert!(!shell.path("jetsink.toml").exists());
    terminal.types("e");
    terminal.types("y");
    assert_eq!(terminal.ends().await, Some(0), "{}", terminal.text());

    let text = terminal.text();
    let (_, run) = text.split_once("Wrote jetsink.toml").unwrap();
    assert_eq!(warnings_in(run), [""; 0]);
    assert_eq!(
        database.sql("SELECT sum(amount) FROM orders").await,
        ["1672.32"]
    );
    let stored = database
        .sql("SELECT orders::text FROM orders")
        .await
        .concat();
    assert!(!stored.contains("ada@"), "{stored}");
}

#[tokio::test]
async fn a_failed_editor_keeps_the_proposal() {
    let shell = shell_with(&[json!({ "id": 1 })]).await;
    let mut terminal = shell.on_terminal(&format!(
        "export EDITOR=false; exec {PROPOSE} --to sqlite:shop.db"
    ));
    terminal.shows("[y/e/N]").await;
    terminal.types("e");
    terminal.shows("the editor has failed").await;
    terminal.types("y");
    terminal.shows("1 stored").await;
}

#[tokio::test]
async fn binary_and_compressed_payloads_get_the_hint_and_text_does_not() {
    let compressed = zstd::encode_all(&b"{}"[..], 0).unwrap();
    for (payload, hint) in [
        (compressed, Some(r#"decode = ["zstd"]"#)),
        (vec![0x08, 0x96, 0x01], Some("jetsink settings protobuf")),
        (
            b"\x08\x01\x12\x03Ada".to_vec(),
            Some("jetsink settings protobuf"),
        ),
        (b"\x1b[31mERROR\x1b[0m\tdisk full\n".to_vec(), None),
    ] {
        let shell = shell_with(&[]).await;
        shell.client.publish("orders.new", payload).await;
        let ran = shell.run("jetsink columns --stream ORDERS").await;
        assert_ended(&ran, 0, hint.unwrap_or_default());
        assert_eq!(ran.err.contains("decode"), hint.is_some(), "{}", ran.err);
    }
}

#[tokio::test]
async fn a_required_time_gets_a_command_that_inserts_and_keeps_the_time_of_creation() {
    let database = Database::Postgres(Postgres::start().await);
    database
        .sql(
            "CREATE TABLE orders (id int PRIMARY KEY, total int, created_at timestamptz NOT NULL);
             INSERT INTO orders VALUES (1, 0, '2020-01-01');
             CREATE TABLE visits (id int, created_at timestamptz NOT NULL)",
        )
        .await;
    let shell = shell_with(&[
        json!({ "id": 1, "total": 5 }),
        json!({ "id": 2, "total": 6 }),
    ])
    .await;
    let follow = async |flags: &str, suggestion: &str| {
        let refused = shell
            .run(&format!("{PROPOSE} --to '{}' {flags}", database.address()))
            .await;
        assert_ended(&refused, 78, suggestion);
        let command = format!(
            "{}; {}",
            database.export_password(),
            printed_command(&refused)
        );
        shell.run(&command).await.assert_success();
    };
    follow("", "created_at=timestamp").await;
    let rows = "SELECT id, total, created_at < '2021-01-01' FROM orders ORDER BY id";
    assert_eq!(database.sql(rows).await, ["1|5|t", "2|6|f"]);

    shell.client.api("STREAM.PURGE.ORDERS", &json!({})).await;
    publish(
        &shell,
        &[json!({ "id": 3, "seen": "2020-05-05T00:00:00Z" })],
    )
    .await;
    follow("--table visits -o visits.toml", "created_at=payload.seen").await;
    assert_eq!(
        database
            .sql("SELECT created_at < '2021-01-01' FROM visits")
            .await,
        ["t"]
    );
}

#[tokio::test]
async fn the_next_steps_export_only_a_variable_that_is_missing() {
    let shell = shell_with(&[]).await;
    let init = "jetsink init --stream ORDERS --to postgres://ada:hunter2@127.0.0.1:1/shop";
    let without = shell.run(&format!("{init} -o new/directory/a.toml")).await;
    assert_ended(&without, 0, "Next:\n  export PGPASSWORD=SECRET");
    assert!(shell.path("new/directory/a.toml").exists());
    let with = shell.run(&format!("PGPASSWORD=hunter2 {init}")).await;
    assert_ended(&with, 0, "Next:\n  jetsink ");
}
