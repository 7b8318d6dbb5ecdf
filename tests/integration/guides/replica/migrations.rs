//! The wait for a migration, and the ways out of it.

use jetsink_harness::servers::Postgres;
use jetsink_harness::{ensure, eventually};
use rustix::process::Signal;
use serde_json::json;

use super::Replica;
use crate::guides::blocks;
use crate::guides::table_recipes::database::Database;

impl Replica {
    /// Returns a copy whose table `users` has the row of the first event.
    pub(super) async fn of_users(database: Database, columns: &str) -> Self {
        let replica = Self::new(database).await;
        replica
            .sql(&format!(
                "CREATE TABLE users (id int PRIMARY KEY, {columns})"
            ))
            .await;
        replica
            .change("public.users", "r", json!({ "id": 1, "name": "Ada" }))
            .await;
        replica.backfill().await.assert_success();
        replica
    }

    pub(super) async fn users(&self) -> Vec<String> {
        self.sql("SELECT * FROM users ORDER BY id").await
    }

    /// Returns the name of the only ledger in SQLite.
    pub(super) async fn ledger(&self) -> String {
        let names = self.sql("SELECT min(name) FROM sqlite_schema WHERE name LIKE 'jetsink%'");
        names.await.remove(0)
    }

    pub(super) async fn status_says(&self, words: &str) {
        eventually(words, async || {
            let status = self.status().await;
            ensure(status.contains(words), status)
        })
        .await;
    }
}

#[tokio::test]
async fn no_number_of_restarts_ends_the_wait() {
    let replica = Replica::of_users(Database::sqlite(), "name text").await;
    replica.edit("users", |text| {
        format!("{text}\n[delivery]\ncrash_limit = 3\nmax_attempts = 1\n")
    });
    replica
        .change("public.users", "c", json!({ "id": 2, "name": "Bo" }))
        .await;
    replica
        .change(
            "public.users",
            "u",
            json!({ "id": 1, "full_name": "Ada L." }),
        )
        .await;
    replica
        .change("public.users", "d", json!({ "id": 2 }))
        .await;
    replica
        .change("public.users", "c", json!({ "id": 3, "full_name": "Cy" }))
        .await;
    for _ in 0..5 {
        let daemon = replica.start("jetsink run -c pipelines");
        daemon.logs("has no column for the field full_name").await;
        daemon.signal(Signal::TERM);
        daemon.ends().await.assert_success();
    }

    let daemon = replica.start("jetsink run -c pipelines --until-end");
    replica
        .status_says("has no column for the field full_name")
        .await;
    replica.status_says("migrated too early").await;
    assert_eq!(replica.users().await, ["1|Ada", "2|Bo"]);
    replica
        .sql("ALTER TABLE users RENAME name TO full_name")
        .await;
    daemon.ends().await.assert_success();
    assert_eq!(replica.users().await, ["1|Ada L.", "3|Cy"]);
    replica.assert_letters(&[]).await;
}

#[tokio::test]
async fn the_guides_rule_adapts_events_to_a_copy_that_was_migrated_too_early() {
    let replica = Replica::of_users(Database::sqlite(), "name text").await;
    replica
        .sql("ALTER TABLE users RENAME name TO full_name")
        .await;
    replica
        .change("public.users", "c", json!({ "id": 2, "name": "Bo" }))
        .await;
    replica
        .change("public.users", "c", json!({ "id": 3, "full_name": "Cy" }))
        .await;
    replica
        .change("public.users", "c", json!({ "id": 4, "name": null }))
        .await;
    replica
        .change("public.users", "d", json!({ "id": 1, "name": null }))
        .await;
    let section = replica.section("Migrations");
    replica.edit("users", |text| {
        text.replace(
            "[transform]\nrules = [{ decode = \"debezium\" }]",
            blocks(&section, "toml")[0],
        )
    });
    replica.backfill().await.assert_success();
    assert_eq!(replica.users().await, ["2|Bo", "3|Cy", "4|"]);
    replica.assert_letters(&[]).await;
}

#[tokio::test]
async fn an_absent_field_keeps_its_value_or_gets_its_default() {
    let columns = "name text, plan text NOT NULL DEFAULT 'free', shout text AS (upper(name))";
    let replica = Replica::of_users(Database::sqlite(), columns).await;
    replica
        .change(
            "public.users",
            "u",
            json!({ "id": 1, "Plan": "paid", "shout": "wrong" }),
        )
        .await;
    replica
        .change("public.users", "c", json!({ "id": 2, "name": "Bo" }))
        .await;
    replica
        .change("public.users", "c", json!({ "id": 3, "plan": null }))
        .await;
    replica.backfill().await.assert_success();
    assert_eq!(replica.users().await, ["1|Ada|paid|ADA", "2|Bo|free|BO"]);
    replica.assert_letters(&["plan"]).await;
}

#[tokio::test]
async fn a_redrive_and_a_repair_name_the_field_and_fail() {
    let replica = Replica::of_users(Database::sqlite(), "name text CHECK (name <> 'Bo')").await;
    replica
        .change("public.users", "c", json!({ "id": 2, "name": "Bo" }))
        .await;
    replica.backfill().await.assert_success();
    replica.sql("DROP TABLE users").await;
    replica
        .sql("CREATE TABLE users (id int PRIMARY KEY, full_name text)")
        .await;
    replica
        .sql(&format!("DELETE FROM {}", replica.ledger().await))
        .await;
    let file = "-c pipelines/shop.public.users.toml --yes";
    let commands = [
        "dlq redrive --through-pipeline",
        "audit --repair 1..1 --include-uncertain",
    ]
    .map(|line| format!("jetsink {line} {file}"));
    for line in &commands {
        let ran = replica.command(line).await;
        assert_ne!(ran.code, Some(0), "{line}");
        assert!(
            ran.combined().contains("no column for the field name"),
            "{}",
            ran.combined()
        );
    }

    replica
        .sql("ALTER TABLE users RENAME full_name TO name")
        .await;
    for line in &commands {
        replica.command(line).await.assert_success();
    }
    assert_eq!(replica.users().await, ["1|Ada", "2|Bo"]);
}

#[tokio::test]
async fn a_widened_primary_key_holds_the_pipeline_until_the_file_has_it() {
    let replica = Replica::of_users(Database::Postgres(Postgres::start().await), "name text").await;
    let widen = "ALTER TABLE users ADD shop int NOT NULL DEFAULT 1, DROP CONSTRAINT users_pkey, ADD PRIMARY KEY (id, shop)";
    replica
        .sql(&format!("{widen}, ADD CONSTRAINT one_each UNIQUE (id)"))
        .await;
    replica
        .change(
            "public.users",
            "u",
            json!({ "id": 1, "name": "Ada L.", "shop": 1 }),
        )
        .await;
    replica.backfill().await.assert_success();

    let daemon = replica.start("jetsink run -c pipelines");
    replica.status_says("Ready: 1 pipeline").await;
    replica
        .sql("ALTER TABLE users DROP CONSTRAINT one_each")
        .await;
    replica
        .change(
            "public.users",
            "c",
            json!({ "id": 1, "name": "Bo", "shop": 2 }),
        )
        .await;
    replica.status_says("has the primary key id, shop").await;
    daemon.signal(Signal::TERM);
    daemon.ends().await.assert_success();

    replica.edit("users", |text| {
        text.replace(r#"["id"]"#, r#"["id", "shop"]"#)
            .replace(r#""payload.id""#, "\"payload.id\"\nshop = \"payload.shop\"")
    });
    replica.backfill().await.assert_success();
    assert_eq!(
        replica.sql("TABLE users ORDER BY shop").await,
        ["1|Ada L.|1", "1|Bo|2"]
    );
    replica.assert_letters(&[]).await;
}
