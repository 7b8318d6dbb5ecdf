//! The values that Debezium spells in its own way, and its placeholder for a long value.

use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_harness::shell::assert_ended;
use jetsink_harness::{ensure, eventually};
use serde_json::{Value, json};

use super::Replica;
use crate::guides::table_recipes::database::Database;

const JSON: &str = "io.debezium.data.Json";
const PLACEHOLDER: &str = "__debezium_unavailable_value";

impl Replica {
    /// Publishes a new row of `things` with its schema, which has a type and a name for each field.
    async fn insert_thing(&self, fields: &[(&str, &str, &str)], row: Value) {
        let field = |(field, kind, name): &(&str, &str, &str)| json!({ "field": field, "type": kind, "optional": true, "name": Some(name).filter(|name| !name.is_empty()) });
        let fields: Vec<_> = [("id", "int32", "")]
            .iter()
            .chain(fields)
            .map(field)
            .collect();
        let after = json!({ "field": "after", "type": "struct", "fields": fields });
        let event = json!({
            "schema": { "type": "struct", "fields": [after] },
            "payload": { "op": "c", "after": row },
        });
        self.shell
            .client
            .publish("shop.public.things", event.to_string())
            .await;
    }
}

#[tokio::test]
async fn json_hstore_and_a_bit_arrive_in_postgres_and_more_bits_are_named() {
    let replica = Replica::new(Database::Postgres(Postgres::start().await)).await;
    replica.sql(
        "CREATE EXTENSION hstore;
         CREATE TABLE things (id int PRIMARY KEY, document jsonb, pairs hstore, flag bit(1), mask bit(8))",
    ).await;
    let fields = [
        ("document", "string", JSON),
        ("pairs", "string", JSON),
        ("flag", "boolean", ""),
        ("mask", "bytes", "io.debezium.data.Bits"),
    ];
    for row in [
        json!({ "id": 1, "document": "null", "pairs": r#"{"a \"b":"1","c":null}"#, "flag": true, "mask": null }),
        json!({ "id": 2, "document": null, "pairs": "{}", "flag": false, "mask": null }),
        json!({ "id": 3, "document": "\"null\"", "pairs": null, "flag": null, "mask": null }),
        json!({ "id": 4, "document": null, "pairs": null, "flag": null, "mask": "pQ==" }),
    ] {
        replica.insert_thing(&fields, row).await;
    }
    assert_ended(
        &replica.backfill().await,
        0,
        "cannot replicate mask (bit(8))",
    );
    assert_eq!(
        replica
            .sql("SELECT document, pairs -> 'a \"b', pairs ? 'c', flag FROM things ORDER BY id")
            .await,
        ["null|1|t|1", "||f|0", "\"null\"|||"]
    );
    replica.assert_letters(&["column mask (bit(8))"]).await;
}

#[tokio::test]
async fn the_json_of_mariadb_stays_a_document() {
    let replica = Replica::new(Database::Mysql(Mysql::start().await)).await;
    replica
        .sql("CREATE TABLE things (id int PRIMARY KEY, document json, note text)")
        .await;
    let fields = [("document", "string", ""), ("note", "string", "")];
    let documents = [
        json!(r#"{"a": 1}"#),
        json!("null"),
        json!("\"text\""),
        Value::Null,
    ];
    for (id, document) in documents.iter().enumerate() {
        replica
            .insert_thing(
                &fields,
                json!({ "id": id, "document": document, "note": "[1]" }),
            )
            .await;
    }
    replica.backfill().await.assert_success();
    assert_eq!(
        replica
            .sql("SELECT document, note FROM things ORDER BY id")
            .await,
        [r#"{"a": 1}|[1]"#, "null|[1]", "\"text\"|[1]", "|[1]"]
    );
}

#[tokio::test]
async fn a_placeholder_keeps_the_value_only_in_an_update_of_an_existing_row() {
    let replica = Replica::of_users(Database::sqlite(), "name text, visits int").await;
    for (operation, id) in [("u", 1), ("u", 2), ("c", 3)] {
        let row = json!({ "id": id, "name": PLACEHOLDER, "visits": 5 });
        replica.change("public.users", operation, row).await;
    }
    replica.backfill().await.assert_success();
    assert_eq!(replica.users().await, ["1|Ada|5"]);
    replica
        .assert_letters(&["the row is missing", "REPLICA IDENTITY FULL"])
        .await;
}

async fn a_value_waits_for_its_wider_column(database: Database, widen: fn(&str, &str) -> String) {
    let replica = Replica::of_users(
        database,
        "name varchar(3), price numeric(9,2), age smallint, seen date",
    )
    .await;
    let daemon = replica.start("jetsink run -c pipelines");
    let mut row = json!({ "id": 1, "name": "Ada", "price": 1, "age": 1, "seen": "2026-12-03" });
    for (column, value, wider) in [
        ("price", json!(1.2345), "numeric(11,4)"),
        ("age", json!(40_000), "int"),
        ("seen", json!("2026-12-03 10:30:00"), "timestamp"),
        ("name", json!("Ada L."), "varchar(9)"),
    ] {
        row[column] = value;
        replica.change("public.users", "u", row.clone()).await;
        replica.status_says(&format!("column {column} (")).await;
        let change = widen(column, wider);
        replica.sql(&format!("ALTER TABLE users {change}")).await;
    }
    eventually("the last event is applied", async || {
        let users = replica.users().await;
        ensure(
            users == ["1|Ada L.|1.2345|40000|2026-12-03 10:30:00"],
            daemon.log(),
        )
    })
    .await;
    replica.assert_letters(&[]).await;
}

#[tokio::test]
async fn a_value_waits_for_its_wider_column_in_postgres() {
    let database = Database::Postgres(Postgres::start().await);
    a_value_waits_for_its_wider_column(database, |column, wider| {
        format!("ALTER {column} TYPE {wider}")
    })
    .await;
}

#[tokio::test]
async fn a_value_waits_for_its_wider_column_in_mysql() {
    let database = Database::Mysql(Mysql::start().await);
    a_value_waits_for_its_wider_column(database, |column, wider| {
        format!("MODIFY {column} {wider}")
    })
    .await;
}
