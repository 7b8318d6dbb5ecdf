//! A `TRUNCATE` of the source, and a second snapshot.

use jetsink_harness::servers::Postgres;
use serde_json::json;

use super::Replica;
use crate::guides::table_recipes::database::Database;

const FILE: &str = "-c pipelines/shop.public.users.toml";

impl Replica {
    async fn truncate(&self) {
        self.reload_steps("public.users").truncate().await;
    }

    async fn snapshot_row(&self, id: u32, kind: &str) {
        let event = json!({ "op": "r", "after": { "id": id }, "source": { "snapshot": kind } });
        self.shell
            .client
            .publish("shop.public.users", event.to_string())
            .await;
    }

    async fn snapshot_warnings(&self) -> usize {
        let log = self.backfill().await.assert_success().err;
        let warnings = log.lines().filter(|line| line.contains("WARN"));
        warnings
            .filter(|line| {
                line.contains("second snapshot") && line.contains("remove its surplus rows")
            })
            .count()
    }
}

#[tokio::test]
async fn a_truncate_supersedes_older_messages_and_spares_inheriting_tables() {
    let database = Database::Postgres(Postgres::start().await);
    let replica =
        Replica::of_users(database, "name text CONSTRAINT not_bo CHECK (name <> 'Bo')").await;
    replica
        .sql("CREATE TABLE admins () INHERITS (users); INSERT INTO admins VALUES (9, 'Root')")
        .await;
    replica
        .change("public.users", "c", json!({ "id": 2, "name": "Bo" }))
        .await;
    replica.truncate().await;
    replica
        .change("public.users", "c", json!({ "id": 3, "name": "Cy" }))
        .await;
    replica.backfill().await.assert_success();
    assert_eq!(replica.users().await, ["3|Cy", "9|Root"]);

    replica
        .sql("ALTER TABLE users DROP CONSTRAINT not_bo")
        .await;
    for line in ["dlq redrive --through-pipeline --yes", "audit"] {
        replica
            .command(&format!("jetsink {line} {FILE}"))
            .await
            .assert_success();
    }
    replica.assert_letters(&[]).await;

    // A new durable delivers every message again, also the truncate.
    replica
        .shell
        .run("nats consumer rm CDC $(nats consumer ls CDC --names) --force")
        .await
        .assert_success();
    replica.backfill().await.assert_success();
    assert_eq!(replica.users().await, ["3|Cy", "9|Root"]);
    replica.assert_letters(&[]).await;
}

#[tokio::test]
async fn a_truncate_stays_a_dead_letter_without_the_setting_and_behind_a_newer_entry() {
    let replica = Replica::of_users(Database::sqlite(), "name text").await;
    replica.edit("users", |text| {
        text.replace("follow_source = true", "follow_source = false")
    });
    replica.truncate().await;
    replica
        .change("public.users", "c", json!({ "id": 2 }))
        .await;
    replica.backfill().await.assert_success();
    replica.assert_letters(&["truncate"]).await;

    replica.edit("users", |text| {
        text.replace("follow_source = false", "follow_source = true")
    });
    let redrive = replica
        .command(&format!(
            "jetsink dlq redrive --through-pipeline --yes {FILE}"
        ))
        .await;
    assert!(
        redrive
            .combined()
            .contains("a new TRUNCATE and a second snapshot"),
        "{}",
        redrive.combined()
    );
    assert_eq!(replica.users().await, ["1|Ada", "2|"]);
}

#[tokio::test]
async fn a_truncate_stays_a_dead_letter_if_the_table_can_have_other_rows() {
    let replica = Replica::of_users(Database::sqlite(), "name text").await;
    replica.edit("users", |text| {
        text.replace("\"payload.id\"", "\"payload.id + 0\"")
    });
    replica.truncate().await;
    replica.backfill().await.assert_success();
    replica.assert_letters(&["key column id"]).await;
    assert_eq!(replica.users().await, ["1|Ada"]);
}

#[tokio::test]
async fn only_a_second_full_snapshot_gets_a_warning_and_the_recipe_removes_its_stale_rows() {
    let replica = Replica::of_users(Database::sqlite(), "name text").await;
    replica.snapshot_row(2, "true").await;
    replica.snapshot_row(3, "last").await;
    replica.snapshot_row(1, "incremental").await;
    assert_eq!(replica.snapshot_warnings().await, 0);

    replica.snapshot_row(2, "first").await;
    replica.snapshot_row(3, "last").await;
    assert_eq!(replica.snapshot_warnings().await, 1);

    replica.truncate().await;
    replica.snapshot_row(2, "first").await;
    replica.snapshot_row(3, "last").await;
    assert_eq!(replica.snapshot_warnings().await, 0);
    assert_eq!(replica.users().await, ["2|", "3|"]);
}
