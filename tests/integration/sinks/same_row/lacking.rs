//! What a null, an absent field and a new field do to a table that the user has created.

use super::Database;
use crate::guides::table_recipes::database::{messages, write};

/// Creates the table with jetsink's own columns, and adds these.
async fn create(database: &Database, table: &str, columns: &[&str]) {
    let recipe = format!(
        "[sink.postgres]\ntable = '{table}'\ncolumns.id = {{ from = 'payload.id', type = 'integer' }}"
    );
    database.open(&recipe, "ORDERS").await;
    for column in columns {
        let column = match database {
            Database::Clickhouse(_) => column
                .replace("int NOT NULL", "Int32")
                .replace(" int", " Nullable(Int32)"),
            Database::Postgres(_) | Database::Mysql(_) | Database::Sqlite(_) => {
                (*column).to_owned()
            }
        };
        database
            .sql(&format!("ALTER TABLE {table} ADD COLUMN {column}"))
            .await;
    }
}

pub(super) async fn a_null_gets_no_default_where_null_is_allowed(database: &Database) {
    let columns = [
        "seats int DEFAULT 5",
        "tier int NOT NULL DEFAULT 6",
        "plain int DEFAULT 7",
    ];
    create(database, "accounts", &columns).await;
    let recipe = "[sink.postgres]\ntable = 'accounts'\n[sink.postgres.columns]\nid = 'payload.id'
        seats = { from = 'payload.plan.seats', use_default = true }
        tier = { from = 'payload.tier', use_default = true }
        plain = 'payload.plain'";
    let sink = database.open(recipe, "ORDERS").await;
    let payloads = [
        r#"{"id":1,"plan":{"seats":1},"tier":2,"plain":3}"#,
        r#"{"id":2}"#,
        r#"{"id":3,"plan":{"seats":null},"tier":null,"plain":null}"#,
        r#"{"id":4,"plan":null}"#,
        r#"{"id":5,"plan":{}}"#,
    ];
    write(&*sink, messages(1, &payloads), &[]).await;
    assert_eq!(
        database
            .sql("SELECT id, seats, tier, plain FROM accounts ORDER BY id")
            .await,
        ["1|1|2|3", "2|5|6|", "3||6|", "4||6|", "5|5|6|"]
    );
}

pub(super) async fn a_new_field_neither_takes_nor_misses_its_column(database: &Database) {
    create(database, "members", &["is_admin int", "buyer_age int"]).await;
    let recipe = |known: &str| {
        format!("[sink.postgres]\ntable = 'members'\ncolumns.id = 'payload.id'\n{known}")
    };
    let payloads = [
        r#"{"id":1,"unrelated":1,"isAdmin":null}"#,
        r#"{"ID":9}"#,
        r#"{"id":2,"isAdmin":1}"#,
        r#"{"id":3,"buyer":{"age":30}}"#,
    ];
    let sink = database
        .open(&recipe("known_fields = ['payload.id']"), "ORDERS")
        .await;
    let refused = [
        (2, "payload.ID in place of payload.id"),
        (3, r#"add is_admin = "payload.isAdmin" to columns"#),
        (4, r#"add "payload.buyer.age" to known_fields"#),
    ];
    write(&*sink, messages(1, &payloads), &refused).await;

    let ignoring = "known_fields = ['payload.isAdmin', 'payload.buyer.age', 'payload.ID']";
    for (first, known) in [(11, ignoring), (21, "")] {
        let sink = database.open(&recipe(known), "ORDERS").await;
        write(&*sink, messages(first, &payloads), &[]).await;
    }
    assert_eq!(
        database
            .sql("SELECT count(*), count(is_admin), count(buyer_age) FROM members")
            .await,
        ["9|0|0"]
    );
}
