//! `delete_when`, and the SQL for deleted rows.

use jetsink_sinks_contract::hazard::Hazard;

use super::database::{Database, messages, write};

/// Debezium's events without `decode`.
const BY_EXPRESSION: &str = r#"
    [sink.postgres]
    table = "customers"
    key = ["id"]
    delete_when = 'payload.op == "d"'
    [sink.postgres.columns]
    id = { from = 'payload.op == "d" ? payload.before.id : payload.after.id', type = "integer" }
    name = { from = "payload.after.name", type = "text" }
    credit = { from = "payload.after.credit", type = "decimal(12,2)" }
"#;

pub(super) async fn an_old_change_does_not_undo_a_delete(database: &Database) {
    let recipe = BY_EXPRESSION;
    let sink = database.open(recipe, "ORDERS").await;
    assert!(
        !sink.profile().takes_markers,
        "a marker has no payload to take the key from"
    );
    let changes = messages(
        1,
        &[
            r#"{"op":"c","before":null,"after":{"id":1,"name":"Ada"}}"#,
            r#"{"op":"c","before":null,"after":{"id":2,"name":"Bo"}}"#,
            r#"{"op":"d","before":{"id":1},"after":null}"#,
            "",
            r#"{"op":"d","before":{"id":2},"after":null}"#,
            r#"{"op":"c","before":null,"after":{"id":2,"name":"Cy"}}"#,
            r#"{"op":"t"}"#,
            r#"{"after":{"id":2}}"#,
            r#"{"op":"u","after":{"id":2,"name":"__debezium_unavailable_value"}}"#,
            r#"{"op":"u","after":{"id":2,"credit":"1234"},"schema":["org.apache.kafka.connect.data.Decimal"]}"#,
        ],
    );
    let refused = [
        (4, "cannot tell which row it deletes"),
        (7, "column id: the message has no payload.after.id"),
        (8, "delete_when: the message has no payload.op"),
        (9, "REPLICA IDENTITY FULL"),
        (10, "decimal.handling.mode"),
    ];
    write(&*sink, changes.clone(), &refused).await;
    write(&*sink, changes[..2].to_vec(), &[]).await;
    let newest = database.newest();
    let all = format!("SELECT id, name, stream_sequence FROM customers {newest} ORDER BY id");
    assert_eq!(database.sql(&all).await, ["1||3", "2|Cy|6"]);
    database
        .apply(&database.finding(recipe, "ORDERS", "CREATE VIEW").await)
        .await;
    assert_eq!(
        database.sql("SELECT name FROM customers_current").await,
        ["Cy"]
    );

    let late = messages(2_000_000, &[r#"{"op":"d","before":{"id":3}}"#]);
    write(&*sink, late, &[]).await;
    database
        .apply(&database.finding(recipe, "ORDERS", "DELETE FROM").await)
        .await;
    assert_eq!(database.sql(&all).await, ["2|Cy|6", "3||2000000"]);
}

pub(super) async fn an_earlier_table_of_a_bucket_gets_nulls(database: &Database) {
    let recipe = r#"
        [sink.postgres]
        table = "earlier"
        key = ["name"]
        [sink.postgres.columns]
        name = "subject"
        value = { from = "payload", type = "bytes" }
        operation = 'headers["KV-Operation"]'
    "#;
    // For another stream jetsink creates the table as it did before it knew deletes.
    assert!(
        !database
            .open(recipe, "ORDERS")
            .await
            .profile()
            .takes_markers
    );
    let sink = database.open(recipe, "KV_b").await;
    assert!(sink.profile().takes_markers);
    let mut batch = messages(1, &["text", "", ""]);
    batch[1].headers.append("KV-Operation", "DEL");
    for (message, subject) in batch
        .iter_mut()
        .zip(["$KV.b.gone", "$KV.b.gone", "$KV.b.empty"])
    {
        message.subject = subject.into();
    }
    write(&*sink, batch.clone(), &[]).await;
    let newest = database.newest();
    let rows = |test: &str| format!("SELECT name, operation FROM earlier {newest} WHERE {test}");
    assert_eq!(
        database.sql(&rows("value IS NULL")).await,
        ["$KV.b.gone|DEL"]
    );

    let hazards = database.check(recipe, "KV_b").await.hazards;
    let [Hazard::UnmarkedDeletes { repair, .. }] = hazards.as_slice() else {
        panic!("{hazards:?}");
    };
    database.sql(repair.as_deref().unwrap()).await;
    batch[1].stream_sequence = 4;
    write(&*sink, vec![batch[1].clone()], &[]).await;
    assert_eq!(database.sql(&rows("deleted")).await, ["$KV.b.gone|DEL"]);

    // Where the key is not in the body, an empty body can be the delete.
    let recipe = recipe.replace("key =", "delete_when = 'payload.gone'\nkey =");
    let sink = database.open(&recipe, "ORDERS").await;
    batch[2].stream_sequence = 5;
    write(&*sink, vec![batch[2].clone()], &[]).await;
    assert_eq!(database.sql(&rows("deleted")).await.len(), 2);
}

pub(super) async fn check_names_the_columns_that_refuse_deletes(database: &Database) {
    let time = match database {
        Database::Postgres(_) | Database::Sqlite(_) => "timestamptz",
        Database::Mysql(_) => "datetime(6)",
        // Its columns take their defaults.
        Database::Clickhouse(_) => return,
    };
    let create = format!(
        "CREATE TABLE members (id bigint PRIMARY KEY, name varchar(20) NOT NULL, \
         tier varchar(20) NOT NULL DEFAULT 'basic', deleted boolean, stream_sequence bigint, \
         stream_created {time})"
    );
    database.sql(&create).await;
    let recipe = r#"
        [sink.postgres]
        table = "members"
        key = ["id"]
        delete_when = "!has(payload.name)"
        columns = { id = "payload.id", name = "payload.name", tier = "payload.tier" }
    "#;
    let words = "column name, tier of table \"members\" is NOT NULL";
    let finding = database.finding(recipe, "ORDERS", words).await;
    if matches!(database, Database::Sqlite(_)) {
        assert!(finding.text().contains("create the table again"));
        return;
    }
    database.apply(&finding).await;
    let sink = database.open(recipe, "ORDERS").await;
    write(&*sink, messages(1, &[r#"{"id":1}"#]), &[]).await;
    database.sql("INSERT INTO members (id) VALUES (2)").await;
    let rows = "SELECT id, tier FROM members ORDER BY id";
    assert_eq!(database.sql(rows).await, ["1|", "2|basic"]);
}
