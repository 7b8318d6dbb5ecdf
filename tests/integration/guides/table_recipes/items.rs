//! `rows`.

use jetsink_base::clock::Timestamp;
use jetsink_conformance::write_now;
use jetsink_disposition::Fault;
use serde_json::json;

use super::database::{Database, messages, write};
use super::recipe;

/// An order with one piece of each article, at 10 cents.
pub(super) fn order(id: u64, skus: &[&str]) -> String {
    let item = |sku| json!({ "sku": sku, "count": 1, "price": 10 });
    json!({ "id": id, "items": skus.iter().map(item).collect::<Vec<_>>() }).to_string()
}

pub(super) async fn a_message_gets_all_its_rows_or_none(database: &Database) {
    let rest = "order_id bigint, stream text, stream_sequence bigint, item_index integer";
    let check = "CONSTRAINT sold CHECK (sku <> 'banned')";
    let index = "(stream, stream_sequence, timestamp, item_index)";
    database
        .sql(&match database {
            Database::Postgres(_) | Database::Sqlite(_) => format!(
                "CREATE TABLE lines (sku text, cents integer, timestamp timestamptz, {rest}, {check}, UNIQUE {index})"
            ),
            Database::Mysql(_) => format!(
                "CREATE TABLE lines (sku text, cents integer, timestamp datetime(6), {}, {check}, UNIQUE {index})",
                rest.replace("text", "varbinary(255)")
            ),
            Database::Clickhouse(_) => format!(
                "CREATE TABLE lines (sku text, cents integer, timestamp DateTime64(6), {rest}, {check}) \
                 ENGINE = MergeTree ORDER BY sku"
            ),
        })
        .await;
    let sink = database
        .open(recipe("rows = \"payload.items\""), "ORDERS")
        .await;
    let batch = messages(
        1,
        &[
            &order(1, &["a", "b", "a"]),
            &order(2, &[]),
            r#"{"id":3,"items":[{"sku":"c","count":1,"price":1},{"sku":"d","count":1.5,"price":1.5}]}"#,
            r#"{"id":4,"items":[{"sku":"e","count":1,"price":1},{"sku":"f","price":1}]}"#,
            r#"{"id":5,"items":{}}"#,
            r#"{"id":6}"#,
            &order(7, &["g"; 10_001]),
            &format!("\u{feff}{}", order(8, &["h"])),
        ],
    );
    let refused = [
        (3, "item 1: column cents"),
        (4, "item 1: column cents: the message has no item.count"),
        (5, "is not an array"),
        (6, "the message has no payload.items"),
        (7, "more than 10000 items"),
    ];
    write(&*sink, batch.clone(), &refused).await;
    let banned = messages(9, &[&order(9, &["i", "banned", "j"])]);
    write(&*sink, banned, &[(9, "sold")]).await;
    let all = "SELECT order_id, item_index, sku, cents FROM lines ORDER BY order_id, item_index";
    let expected = ["1|0|a|10", "1|1|b|10", "1|2|a|10", "8|0|h|10"];
    assert_eq!(database.sql(all).await, expected);
    let always = Timestamp(0)..=Timestamp(i64::MAX);
    assert_eq!(sink.memory().count_remembered(1..=9, always).await, Some(2));

    // ClickHouse can have a part of a message.
    database.sql("DELETE FROM lines WHERE item_index = 1").await;
    let mut again = batch;
    again
        .iter_mut()
        .for_each(|message| message.delivery_count = 2);
    write(&*sink, again, &refused).await;
    assert_eq!(database.sql(all).await, expected);
}

pub(super) async fn the_last_item_of_a_key_wins(database: &Database) {
    let recipe = r#"
        [sink.postgres]
        table = "prices"
        rows = "payload"
        key = ["sku"]
        delete_when = "!has(item.price)"
        columns = { sku = { from = "item.sku", type = "text" }, price = { from = "item.price", type = "integer" } }
    "#;
    let sink = database.open(recipe, "ORDERS").await;
    let many: Vec<_> = (1..=12)
        .map(|price| json!({ "sku": "a", "price": price }))
        .collect();
    let bodies = [
        &json!(many).to_string(),
        r#"[{"sku":"b","price":1},{"sku":"b"},{"sku":"c"},{"sku":"c","price":2}]"#,
    ];
    for _ in 0..2 {
        write(&*sink, messages(1, &bodies), &[]).await;
        let newest = database.newest();
        let rows = format!("SELECT sku, price FROM prices {newest} ORDER BY sku");
        assert_eq!(database.sql(&rows).await, ["a|12", "b|", "c|2"]);
    }
}

pub(super) async fn a_table_that_would_keep_one_item_is_refused(database: &Database) {
    let before =
        "[sink.postgres]\ntable = 'single'\ncolumns.sku = { from = 'payload.sku', type = 'text' }";
    let sink = database.open(before, "ORDERS").await;
    let array = messages(1, &[r#" [{"sku":"a"}]"#]);
    write(&*sink, array, &[(1, "set rows = \"payload\"")]).await;

    let after = before.replace("payload.sku", "item.sku") + "\nrows = 'payload'";
    if !matches!(database, Database::Clickhouse(_)) {
        database
            .finding(&after, "ORDERS", "admits only one row of each message")
            .await;
        return;
    }
    let finding = database
        .finding(&after, "ORDERS", "its sorting key needs item_index")
        .await;
    database.apply(&finding).await;
    let sink = database.open(&after, "ORDERS").await;
    write(&*sink, messages(1, &[r#"[{"sku":"a"},{"sku":"b"}]"#]), &[]).await;
    assert_eq!(
        database
            .sql("SELECT sku FROM single FINAL ORDER BY sku")
            .await,
        ["a", "b"]
    );
}

#[tokio::test]
async fn rows_that_repeat_a_large_value_stay_within_their_limits() {
    let database = Database::sqlite();
    let recipe = "[sink.postgres]\ntable = 'wide'\nrows = 'payload.items'\n\
                  columns = { note = { from = 'payload.note', type = 'text' }, number = 'item' }";
    let sink = database.open(recipe, "ORDERS").await;
    let body = |items| json!({ "note": "x".repeat(1 << 16), "items": vec![0; items] }).to_string();
    write(
        &*sink,
        messages(1, &[&body(300)]),
        &[(1, "more than 16 MiB")],
    )
    .await;

    let large = body(200);
    let batch = messages(2, &[large.as_str(); 5]);
    let deferred = [(5, Fault::Deferred), (6, Fault::Deferred)];
    assert_eq!(write_now(&*sink, batch).await, deferred);
    let counts = "SELECT stream_sequence, count(*) FROM wide GROUP BY 1 ORDER BY 1";
    assert_eq!(database.sql(counts).await, ["2|200", "3|200", "4|200"]);
}
