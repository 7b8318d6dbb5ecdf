//! Reloads, later copies, and the warnings about differences that cause no error.

use jetsink_harness::servers::Postgres;
use jetsink_harness::shell::assert_ended;
use jetsink_harness::{ensure, eventually};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::Replica;
use super::reload_steps::checksums;
use crate::guides::all_tables::SHOWN_DATABASE;
use crate::guides::blocks;
use crate::guides::table_recipes::database::Database;

impl Replica {
    async fn has_users(&self, count: usize) {
        eventually("the copy has its rows", async || {
            let users = self.users().await;
            ensure(users.len() == count, format!("{users:?}"))
        })
        .await;
    }
}

#[tokio::test]
async fn updates_without_their_rows_do_not_keep_a_snapshot_waiting() {
    let replica = Replica::of_users(Database::sqlite(), "name text").await;
    // A daemon that has stored nothing, and gets one event at a time, is the first to suspect its sink.
    replica.edit("users", |text| {
        format!("{text}\n[delivery]\nbatch_size = 1\n")
    });
    for id in 2..42 {
        let row = json!({ "id": id, "name": "__debezium_unavailable_value" });
        replica.change("public.users", "u", row).await;
    }
    for id in 2..42 {
        let row = json!({ "id": id, "name": "long" });
        replica.change("public.users", "r", row).await;
    }
    let ran = replica
        .command("jetsink run -c pipelines --until-end")
        .await;
    assert_ended(&ran, 0, "40 stored, 0 skipped, 40 dead letters");
    replica.has_users(41).await;
}

#[tokio::test]
async fn refusals_by_the_table_still_wait_for_a_repair() {
    let replica = Replica::of_users(Database::sqlite(), "name text CHECK (name <> 'bad')").await;
    for id in 2..42 {
        let row = json!({ "id": id, "name": "bad" });
        replica.change("public.users", "c", row).await;
    }
    let daemon = replica.start("jetsink run -c pipelines");
    daemon.logs("waits for a repair").await;
}

#[tokio::test]
async fn only_an_added_default_that_has_filled_rows_asks_for_a_reload_in_postgres() {
    let database = Database::Postgres(Postgres::start().await);
    let replica = Replica::of_users(database, "name text, made timestamptz DEFAULT now()").await;
    let daemon = replica.start("jetsink run -c pipelines");
    for (id, (field, migration)) in (2..).zip([
        ("created", "RENAME made TO created"),
        ("fixed", "ADD fixed timestamptz DEFAULT '2026-01-01'"),
        (
            "later",
            "ADD later timestamptz; ALTER TABLE users ALTER later SET DEFAULT now()",
        ),
        ("seen", "ADD seen timestamptz DEFAULT now()"),
    ]) {
        let row = json!({ "id": id, field: "2026-01-01T00:00:00Z" });
        replica.change("public.users", "c", row).await;
        daemon
            .logs(&format!("no column for the field {field}"))
            .await;
        replica.sql(&format!("ALTER TABLE users {migration}")).await;
        replica.has_users(id).await;
    }
    replica
        .status_says("the column seen with a default that is not constant")
        .await;
    assert!(daemon.log().contains("without the migration tool"));
    daemon.signal(Signal::TERM);
    let log = daemon.ends().await.err;
    assert_eq!(log.matches("reload the table").count(), 1, "{log}");
}

#[tokio::test]
async fn init_names_a_sparse_vector_in_postgres() {
    let replica = Replica::new(Database::Postgres(Postgres::start().await)).await;
    replica
        .sql("CREATE TYPE sparsevec AS (x int); CREATE TABLE documents (id int PRIMARY KEY, few sparsevec)")
        .await;
    let row = json!({ "id": 1, "few": null });
    replica.change("public.documents", "r", row).await;
    assert_ended(
        &replica.backfill().await,
        0,
        "cannot replicate few (sparsevec)",
    );
}

#[tokio::test]
async fn a_later_copy_begins_behind_the_events_of_an_old_schema() {
    let replica = Replica::new(Database::sqlite()).await;
    replica
        .sql("CREATE TABLE users (id int PRIMARY KEY, gesture text)")
        .await;
    replica
        .change("public.users", "r", json!({ "id": 1, "double_tap": true }))
        .await;
    replica
        .change("public.users", "c", json!({ "id": 2, "gesture": "swipe" }))
        .await;
    let section = replica.section("A later copy");
    let [note, start, ..] = blocks(&section, "sh")[..] else {
        panic!("{section}");
    };
    let next = replica.shell.run(note).await.assert_success().text();
    for (id, gesture) in [(1, "tap"), (2, "swipe")] {
        replica
            .change("public.users", "r", json!({ "id": id, "gesture": gesture }))
            .await;
    }
    let start = start
        .replace("5120", next.trim())
        .replace("--admin 127.0.0.1:9465", "");
    let script = replica.database.backfill_script(&start, SHOWN_DATABASE);
    let ran = replica.shell.run(&script).await;
    assert_ended(&ran, 0, "skip the events before sequence 3");
    assert_ended(&ran, 0, "Backfill complete: 2 stored");
    assert_eq!(replica.users().await, ["1|tap", "2|swipe"]);
}

#[tokio::test]
async fn errors_name_the_limit_of_300_fields() {
    let replica = Replica::new(Database::sqlite()).await;
    let names: Vec<_> = (0..300).map(|number| format!("c{number}")).collect();
    let table = format!(
        "CREATE TABLE wide (id int PRIMARY KEY, {})",
        names.join(", ")
    );
    replica.sql(&table).await;
    let mut row: Value = names.into_iter().map(|name| (name, 1)).collect();
    row["id"] = json!(1);
    replica
        .shell
        .client
        .publish("orders.wide", row.to_string())
        .await;
    replica.change("public.wide", "r", row).await;
    let address = replica.database.address();
    for flags in [
        "--stream CDC --table '*' --replica",
        "--stream ORDERS --table wide --propose-columns",
        "--stream ORDERS --table wide --propose-columns --existing-row merge",
    ] {
        let init = replica
            .shell
            .run(&format!("jetsink init --to {address} {flags}"))
            .await;
        assert!(
            init.err.contains("at most 300 top-level fields"),
            "{init:?}"
        );
    }
}

#[tokio::test]
async fn the_check_before_a_reload_names_each_obstacle_and_a_slot_is_limited_in_postgres() {
    let replica = Replica::new(Database::Postgres(Postgres::start().await)).await;
    replica
        .sql(
            "CREATE ROLE debezium; CREATE TABLE debezium_signal ();
             CREATE TABLE customers (id int, twice int GENERATED ALWAYS AS (2 * id) STORED, body text);
             ALTER TABLE customers ENABLE ROW LEVEL SECURITY, ALTER body SET STORAGE EXTERNAL;
             INSERT INTO customers (body) VALUES (repeat('a', 3000))",
        )
        .await;
    let problems = replica
        .reload_steps("public.customers")
        .check(&replica.database)
        .await;
    assert_eq!(problems.len(), 6, "{problems:?}");

    replica
        .sql("SELECT pg_create_physical_replication_slot('debezium', true)")
        .await;
    let protection = replica.section("Protecting the source");
    let [limit, watch, removal] = blocks(&protection, "sql")[..3].try_into().unwrap();
    for statement in limit.lines() {
        replica.sql(statement).await;
    }
    eventually("the slot has its limit", async || {
        let slot = replica.sql(watch).await;
        ensure(slot[0].starts_with("f|reserved|2"), format!("{slot:?}"))
    })
    .await;
    replica.sql(removal).await;
    assert!(replica.sql(watch).await.is_empty());
}

#[tokio::test]
async fn the_checksum_ignores_trailing_zeros_but_no_sign_in_postgres() {
    let database = Database::Postgres(Postgres::start().await);
    database
        .sql("CREATE TABLE accounts (j int, t numeric); INSERT INTO accounts VALUES (-1, 1.500)")
        .await;
    let original = checksums(&database).await;
    for (values, is_equal) in [("-1, 1.5", true), ("-1, -1.5", false), ("1, -1.5", false)] {
        let change = format!("UPDATE accounts SET (j, t) = ({values})");
        database.sql(&change).await;
        assert_eq!(checksums(&database).await == original, is_equal, "{values}");
    }
}

#[tokio::test]
async fn the_checksum_sees_the_same_change_in_two_distant_columns_in_postgres() {
    let database = Database::Postgres(Postgres::start().await);
    let columns: Vec<_> = (10..30)
        .map(|number| format!("c{number} int DEFAULT 1"))
        .collect();
    let table = format!(
        "CREATE TABLE wide ({}); INSERT INTO wide DEFAULT VALUES",
        columns.join(", ")
    );
    database.sql(&table).await;
    let original = checksums(&database).await;
    database.sql("UPDATE wide SET c10 = 2, c26 = 2").await;
    assert_ne!(checksums(&database).await, original);
}

#[tokio::test]
async fn the_count_before_a_truncate_includes_dead_letters_and_leaves_out_deletes() {
    let replica = Replica::of_users(Database::sqlite(), "name text UNIQUE").await;
    let steps = replica.reload_steps("public.users");
    let sequence = steps.next_sequence().await;
    // The source has the rows 2 to 4, and row 2 has taken the name of the surplus row 1.
    for (operation, id, name) in [
        ("r", 2, "Ada"),
        ("r", 3, "Bo"),
        ("d", 5, "Eve"),
        ("c", 4, "Cy"),
    ] {
        let side = if operation == "d" { "before" } else { "after" };
        let event = json!({ "op": operation, side: { "id": id, "name": name }, "source": { "snapshot": "incremental" } });
        let message = json!({ "schema": null, "payload": event });
        replica
            .shell
            .client
            .publish("shop.public.users", message.to_string())
            .await;
    }
    replica.backfill().await.assert_success();
    assert_eq!(replica.users().await, ["1|Ada", "3|Bo", "4|Cy"]);
    assert_eq!(steps.rows_since(sequence).await, 3);
    assert_eq!(steps.rows_since(sequence + 2).await, 1);
}
