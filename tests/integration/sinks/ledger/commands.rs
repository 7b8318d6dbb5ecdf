//! Daemons and commands with a ledger.

use jetsink_harness::audit::{audit, store};
use jetsink_harness::{Daemon, Rig, Settings, ensure, eventually, jetsink};
use serde_json::json;

use super::Database;

/// A pipeline that appends each payload to a new table. A unique index refuses the payload 0 until
/// the table's first row is deleted.
async fn appending(database: &Database, rig: &Rig, table: &str, payloads: &[&str]) -> Settings {
    database.create(&format!("{table} (n int UNIQUE)")).await;
    database
        .sql(&format!("INSERT INTO {table} VALUES (0)"))
        .await;
    for payload in payloads {
        rig.client.publish("src.a", *payload).await;
    }
    database.pipeline(
        rig,
        &format!(
            "[sink.postgres]\nledger = '{table}_ledger'\ntable = '{table}'\ncolumns.n = 'payload'"
        ),
    )
}

pub(super) async fn old_entries_are_pruned_and_their_messages_refused(database: &Database) {
    let rig = Rig::start().await;
    let mut settings = appending(database, &rig, "aging", &["0", "2", "3", "4", "5"]).await;
    settings.set("delivery.watch_interval", "1s");
    store(&rig, &settings).await;
    let long_ago = database.pick(["2020-01-01", "2020-01-01", "2020-01-01T00:00:00.000000Z"]);
    database
        .sql(&format!(
            "UPDATE aging_ledger SET applied_at = '{long_ago}' WHERE stream_sequence < 5"
        ))
        .await;
    rig.client.delete_many("SRC", &[1, 2, 4, 5]).await;
    let daemon = Daemon::start(&settings, &[]);
    eventually("old entries of removed messages are pruned", async || {
        let left = database
            .sql("SELECT stream_sequence FROM aging_ledger ORDER BY 1")
            .await;
        ensure(left == ["3", "5"], format!("{left:?}\n{}", daemon.log()))
    })
    .await;
    daemon.stop().await;
    let report = audit(&settings, &[]).await;
    assert_eq!(report["clean"], true, "{report}");

    database.sql("DELETE FROM aging").await;
    let redrive = ["dlq", "redrive", "--through-pipeline", "--yes"];
    let refused = jetsink(&settings, &redrive).await;
    assert!(
        refused.code == Some(1) && refused.combined().contains("apply_pruned"),
        "{}",
        refused.combined()
    );
    let sink = database.pick(["postgres", "mysql", "sqlite"]);
    settings.set(&format!("sink.{sink}.apply_pruned"), true);
    jetsink(&settings, &redrive).await.assert_success();
    assert_eq!(database.sql("SELECT n FROM aging").await, ["0"]);
}

pub(super) async fn another_durable_needs_the_printed_handover(database: &Database) {
    let rig = Rig::start().await;
    let mut settings = appending(database, &rig, "owned", &["1", "2"]).await;
    let backfill = ["run", "--until-end"];
    jetsink(&settings, &backfill).await.assert_success();
    settings
        .set("consumer.durable", "next")
        .set("consumer.mode", "create_if_missing");
    let refused = jetsink(&settings, &backfill).await;
    assert!(
        refused.code != Some(0) && refused.err.contains("belongs to durable w"),
        "{}",
        refused.err
    );
    let check = jetsink(&settings, &["check", "--connect"]).await.combined();
    let handover = check
        .split("and run: ")
        .nth(1)
        .unwrap_or_else(|| panic!("{check}"));
    database.sql(handover.split(';').next().unwrap()).await;
    database.sql("DELETE FROM owned").await;
    rig.client.publish("src.a", "3").await;
    jetsink(&settings, &backfill).await.assert_success();
    assert_eq!(database.sql("SELECT n FROM owned").await, ["3"]);
}

#[tokio::test]
async fn debezium_deletes_remove_rows_in_sqlite_and_the_audit_is_clean() {
    let database = Database::sqlite();
    database
        .create("people (id int PRIMARY KEY, name text NOT NULL)")
        .await;
    let rig = Rig::start().await;
    for (operation, side, id, name) in [
        ("c", "after", 1, "Ann"),
        ("c", "after", 2, "Bo"),
        ("u", "after", 1, "Anna"),
        ("d", "before", 2, ""),
    ] {
        let event = json!({ "op": operation, side: { "id": id, "name": name } });
        rig.client.publish("src.people", event.to_string()).await;
    }
    let recipe = "[[transform.rules]]\nsubject = 'src.people'\ndecode = 'debezium'\n[sink.postgres]\nledger = 'applied'\n\
        table = 'people'\nkey = ['id']\ncolumns = { id = 'payload.id', name = 'payload.name' }";
    let settings = database.pipeline(&rig, recipe);
    store(&rig, &settings).await;
    assert_eq!(database.sql("SELECT * FROM people").await, ["1|Anna"]);
    assert_eq!(audit(&settings, &[]).await["clean"], true);
    database
        .sql("DELETE FROM applied WHERE stream_sequence = 3")
        .await;
    assert_eq!(audit(&settings, &[]).await["clean"], false);
}

#[tokio::test]
async fn columns_are_proposed_for_a_ledger_in_sqlite() {
    let database = Database::sqlite();
    database.create("people (id int)").await;
    let rig = Rig::start().await;
    rig.client.publish("src.a", r#"{"id":1}"#).await;
    for target in [
        "table = 'people'",
        "sql = ['INSERT INTO people VALUES (:id)']",
    ] {
        let recipe = format!("[sink.postgres]\nledger = 'applied'\n{target}");
        let settings = database.pipeline(&rig, &recipe);
        let proposal = jetsink(&settings, &["columns"])
            .await
            .assert_success()
            .text();
        assert!(proposal.contains("payload.id"), "{proposal}");
        assert_eq!(jetsink(&settings, &["check"]).await.code, Some(78));
    }
}
