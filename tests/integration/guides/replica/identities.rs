//! The events of a PostgreSQL source that lacks `REPLICA IDENTITY FULL`.

use jetsink_harness::servers::{Mysql, Postgres};
use serde_json::{Value, json};

use super::Replica;
use crate::guides::table_recipes::database::Database;

impl Replica {
    /// Publishes an event of the table `accounts`, with its schema.
    async fn change_account(&self, operation: &str, before: Value, after: Value) {
        let fields = json!([
            { "field": "id", "type": "int32" },
            { "field": "login", "type": "string" },
            { "field": "state", "type": "string", "default": "new" },
            { "field": "weights", "type": "array", "items": { "type": "double" } },
            { "field": "tags", "type": "array", "items": { "type": "string" } },
        ]);
        let sides = ["before", "after"]
            .map(|side| json!({ "field": side, "type": "struct", "fields": fields }));
        let source = json!({ "connector": "postgresql", "schema": "public" });
        let event = json!({
            "schema": { "type": "struct", "fields": sides },
            "payload": { "op": operation, "before": before, "after": after, "source": source },
        });
        self.shell
            .client
            .publish("shop.public.accounts", event.to_string())
            .await;
    }

    async fn accounts(&self) -> Vec<String> {
        let sql = "SELECT login, state, CASE WHEN weights IS NULL THEN 'none' ELSE 'some' END FROM accounts ORDER BY id";
        self.sql(sql).await
    }
}

fn account(id: u32, login: &str, state: &str, items: Option<usize>) -> Value {
    let weights = items.map(|count| vec![0.125; count]);
    let tags = items.map(|count| vec!["tag"; count]);
    json!({ "id": id, "login": login, "state": state, "weights": weights, "tags": tags })
}

/// `init` runs with this flag in place of the guide's `--replica`.
async fn only_the_events_that_would_damage_a_row_become_dead_letters(
    database: Database,
    flag: &str,
) {
    let arrays = match database {
        Database::Postgres(_) => "weights float8[], tags text[]",
        Database::Sqlite(_) | Database::Mysql(_) | Database::Clickhouse(_) => {
            "weights json, tags json"
        }
    };
    let replica = Replica::new(database).await;
    let recipe = replica.recipe().replace(" --replica", flag);
    let table = format!(
        "CREATE TABLE accounts (id int PRIMARY KEY, login varchar(20), state varchar(20), {arrays})"
    );
    replica.sql(&table).await;
    for (id, login, items) in [
        (0, "root", 1),
        (1, "long", 600),
        (2, "short", 3),
        (3, "bo", 1),
    ] {
        let row = account(id, login, "old", Some(items));
        replica.change_account("c", Value::Null, row).await;
    }
    // The first is refused in the transaction that inserts its row.
    for (id, login) in [(1, "long"), (2, "short")] {
        let row = account(id, login, "changed", None);
        replica.change_account("u", Value::Null, row).await;
    }
    let by_login = |login| account(0, login, "new", None);
    replica
        .change_account("d", by_login("bo"), Value::Null)
        .await;
    replica.shell.run(&recipe).await;
    assert_eq!(
        replica.accounts().await,
        [
            "root|old|some",
            "long|old|some",
            "short|changed|none",
            "bo|old|some"
        ]
    );
    let letters = ["column weights has a long value", "not those of one row"];
    replica.assert_letters(&letters).await;

    // Debezium has a placeholder for an array of texts, so this null is real.
    let mut untagged = account(1, "long", "untagged", Some(600));
    untagged["tags"] = Value::Null;
    replica
        .change_account("u", Value::Null, untagged.clone())
        .await;
    // With the identity `FULL`, each null is real.
    let cleared = account(1, "long", "cleared", None);
    replica.change_account("u", untagged, cleared).await;
    // With the default identity, the other values are zeros and defaults.
    replica.change_account("d", by_login(""), Value::Null).await;
    replica
        .change_account("d", by_login("gone"), Value::Null)
        .await;
    // The key of this delete finds no row, so its own row would stay.
    replica
        .change_account("d", by_login("short"), Value::Null)
        .await;
    let again = account(0, "again", "old", None);
    replica
        .change_account("c", Value::Null, again.clone())
        .await;
    replica.change_account("d", again, Value::Null).await;
    replica.shell.run(&recipe).await;
    assert_eq!(
        replica.accounts().await,
        ["long|cleared|none", "short|changed|none", "bo|old|some"]
    );
    replica
        .assert_letters(&[letters[0], letters[1], letters[1]])
        .await;
}

#[tokio::test]
async fn a_replica_refuses_damaging_events_in_postgres() {
    let database = Database::Postgres(Postgres::start().await);
    only_the_events_that_would_damage_a_row_become_dead_letters(database, "").await;
}

#[tokio::test]
async fn a_replica_refuses_damaging_events_in_mysql() {
    let database = Database::Mysql(Mysql::start().await);
    only_the_events_that_would_damage_a_row_become_dead_letters(database, "").await;
}

#[tokio::test]
async fn a_mirror_with_listed_columns_refuses_damaging_events_in_sqlite() {
    let flag = " --replica=false";
    only_the_events_that_would_damage_a_row_become_dead_letters(Database::sqlite(), flag).await;
}

#[tokio::test]
async fn more_kinds_of_doubts_than_one_transaction_holds_are_all_checked() {
    const KINDS: usize = 20;
    let names: Vec<_> = (0..KINDS).map(|number| format!("v{number}")).collect();
    let columns = format!("name text, {} vector", names.join(" vector, "));
    let replica = Replica::new(Database::sqlite()).await;
    replica
        .sql(&format!(
            "CREATE TABLE users (id int PRIMARY KEY, {columns})"
        ))
        .await;
    let mut row: Value = names
        .iter()
        .map(|name| (name, "long".repeat(300)))
        .collect();
    row["id"] = json!(1);
    replica.change("public.users", "c", row.clone()).await;
    for name in &names {
        let mut update = row.clone();
        update[name] = Value::Null;
        replica.change("public.users", "u", update).await;
        replica.change("public.users", "u", row.clone()).await;
    }
    replica.backfill().await;
    replica.assert_letters(&["has a long value"; KINDS]).await;
}
