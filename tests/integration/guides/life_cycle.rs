//! Follows the guides to changing and removing a pipeline, and to erasing a person's data.

use std::fs;

use jetsink_harness::ServerKind;
use jetsink_harness::shell::{Shell, assert_ended};
use serde_json::{Value, json};

use super::examples::guide;
use super::{SQLITE, blocks};
use crate::commands::run::changes::support::{accepting_by_variable, entry};

const ADA: &str = "ada@example.org";
const TABLE: &str = "--stream ORDERS --to sqlite:orders.db";
const SMALL_PAYLOADS: &str = "--set size_policy.max_payload_bytes=200";

async fn order(shell: &Shell, name: &str, note_length: usize) {
    let id = if name == "Ada" { 17 } else { 18 };
    let email = format!("{}@example.org", name.to_lowercase());
    let order = json!({ "customer": { "id": id, "name": name, "email": email }, "note": "n".repeat(note_length) });
    shell.client.publish("orders.new", order.to_string()).await;
}

async fn output(shell: &Shell, commands: &str) -> String {
    let script = format!("set -eo pipefail\n{SQLITE}\n{commands}");
    shell.run(&script).await.assert_success().text()
}

/// Runs SQL with a commit, as the sqlite3 command does.
fn execute(shell: &Shell, sql: &str) {
    let database = rusqlite::Connection::open(shell.path("orders.db")).unwrap();
    database.execute_batch(sql).unwrap();
}

async fn rows(shell: &Shell) -> String {
    output(shell, "sqlite3 orders.db 'SELECT * FROM orders'").await
}

/// A typed table and an archive with orders of Ada and Bob, and a dead letter of each.
async fn shop() -> Shell {
    let shell = Shell::new(ServerKind::New).await;
    for (name, note_length) in [
        ("Bob", 1),
        ("Ada", 1),
        ("Ada", 300),
        ("Bob", 300),
        ("Bob", 1),
    ] {
        order(&shell, name, note_length).await;
    }
    let runs = format!(
        "jetsink run {TABLE} {SMALL_PAYLOADS} --propose-columns --until-end
        jetsink run --stream ORDERS --to archive --until-end"
    );
    output(&shell, &runs).await;
    assert!(rows(&shell).await.contains(ADA));
    shell
}

/// The statement of step 4.
fn clearing(page: &str) -> &str {
    blocks(page, "sh")[2].split('"').nth(1).unwrap()
}

#[tokio::test]
async fn an_erased_value_returns_with_no_repair_fill_redrive_or_new_durable() {
    let (shell, page) = (shop().await, guide("erasing"));
    let steps = blocks(&page, "sh");
    let search = steps[3].replace('\n', " || true\n") + " || true";
    assert!(output(&shell, &search).await.contains(ADA));

    output(&shell, &steps[..2].join("\n")).await;
    execute(&shell, clearing(&page));
    assert!(!output(&shell, &search).await.contains("orders.new"));
    let file = fs::read(shell.path("orders.db")).unwrap();
    assert!(!String::from_utf8_lossy(&file).contains(ADA));
    output(&shell, "jetsink audit").await;

    output(&shell, "jetsink audit --repair 1..5 --yes").await;
    let redrive = "jetsink dlq redrive --through-pipeline --all --yes";
    let said = shell.run(redrive).await.combined();
    assert!(said.contains("kept 1"), "{said}");
    let fill = "jetsink audit --fill customer_email,customer_name --yes";
    let said = shell.run(fill).await.combined();
    assert!(said.contains("customer_email: filled 0 rows"), "{said}");
    let replay = "jetsink run --until-end --set consumer.durable=again --set consumer.mode=create_if_missing";
    output(&shell, replay).await;
    let letters = shell.client.messages("ORDERS_DLQ").await;
    let is_bobs = |letter: &Value| letter["stream_sequence"] == 4;
    assert!(!letters.is_empty() && letters.iter().all(|letter| is_bobs(&letter.json())));
    let exported = output(&shell, "jetsink export --stream ORDERS").await;
    for (place, bobs) in [(rows(&shell).await, 2), (exported, 3)] {
        assert!(!place.to_lowercase().contains("ada"), "{place}");
        let of_bob = place.lines().filter(|line| line.contains("bob@"));
        assert_eq!(of_bob.count(), bobs, "{place}");
    }
}

#[tokio::test]
async fn the_condition_keeps_a_fill_a_repair_and_a_restore_from_storing_the_value() {
    let (shell, page) = (shop().await, guide("erasing"));
    let plain = fs::read_to_string(shell.path("jetsink.toml")).unwrap();
    let skipping = format!("{plain}\n{}\n", blocks(&page, "toml")[0]);
    fs::write(shell.path("skipping.toml"), skipping).unwrap();
    let delete = "DELETE FROM orders WHERE stream_sequence = 2";
    // The fill exits with 1 because of the large orders.
    for (erase, command, code) in [
        (clearing(&page), "audit --fill customer_email --yes", 1),
        (delete, "audit --repair 2 --yes", 0),
        (
            delete,
            "restore --from archive --sequence 1..2 --through-pipeline --yes",
            0,
        ),
    ] {
        execute(&shell, erase);
        for (file, returns) in [("skipping.toml", false), ("jetsink.toml", true)] {
            let ran = shell.run(&format!("jetsink {command} -c {file}")).await;
            assert_eq!(ran.code, Some(code), "{}", ran.err);
            assert_eq!(rows(&shell).await.contains(ADA), returns, "{command}");
        }
    }
}

#[tokio::test]
async fn a_changed_and_then_removed_pipeline_leaves_only_its_dead_letters() {
    let shell = Shell::new(ServerKind::New).await;
    order(&shell, "Ada", 1).await;
    order(&shell, "Bob", 300).await;
    let mask = r#"--set 'transform.rules=[{mask=["payload.customer.email"]}]' --set dead_letter.include_payload=true"#;
    let start = format!(
        "jetsink init {TABLE} --durable archive {SMALL_PAYLOADS} {mask}
        jetsink run --dlq-init --until-end
        sed -i s/customer.email/customer.name/ jetsink.toml"
    );
    output(&shell, &start).await;
    let changed = shell.run("jetsink check --connect").await;
    assert_eq!(changed.code, Some(78));
    let listed = entry(&changed.combined(), "mask_lost");
    output(
        &shell,
        &accepting_by_variable("jetsink consumer apply --yes", &listed),
    )
    .await;
    let accepted = shell.run("jetsink run --until-end").await;
    assert_ended(&accepted, 0, "Backfill complete");
    assert!(!accepted.err.contains("no longer hidden"));

    let page = guide("changes#Removing a pipeline");
    let removal = blocks(&page, "text")[0];
    let shown = output(&shell, "jetsink consumer show").await;
    assert!(shown.contains(removal), "{shown}");
    for command in removal.lines().skip(1) {
        output(&shell, &format!("{command} --force")).await;
    }
    let names = shell.client.api("STREAM.NAMES", &Value::Null).await;
    assert_eq!(names["streams"], json!(["ORDERS", "ORDERS_DLQ"]));
    for (stream, messages) in [("ORDERS", 2), ("ORDERS_DLQ", 1)] {
        let state = &shell.client.stream_info(stream).await["state"];
        assert_eq!(state["consumer_count"], 0);
        assert_eq!(state["messages"], messages);
    }
}
