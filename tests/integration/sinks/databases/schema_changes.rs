//! Fields without a column, `add_columns` and `audit --fill` (docs/guides/tables.md#when-the-messages-change).

use jetsink_harness::servers::{Clickhouse, Mysql, Postgres};
use jetsink_harness::{Daemon, Rig, RigPlan, Settings, ensure, eventually, jetsink};
use serde_json::{Value, json};

use super::Database;

const ID: &str = "id = { from = 'payload.id', type = 'integer' }";
const HOSTILE: &str = r#"a'b"c\'; -- ü"#;

fn settings(rig: &Rig, database: &Database, lines: &str) -> Settings {
    let mut settings = rig.settings_with_usual_limits();
    settings.unset("sink").merge(&database.sink(lines));
    settings
}

async fn publish(rig: &Rig, bodies: &[Value]) {
    let bodies = bodies.iter().map(|body| body.to_string().into_bytes());
    rig.client.publish_many("src.a", bodies.collect()).await;
}

async fn store(rig: &Rig, settings: &Settings) {
    let mut daemon = Daemon::start(settings, &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
}

/// Returns the exit code, the report of each column, and standard error.
async fn fill(settings: &Settings, columns: &str) -> (Option<i32>, Value, String) {
    let words = ["audit", "--fill", columns, "--yes", "--format", "json"];
    let ran = jetsink(settings, &words).await;
    let report: Value = serde_json::from_slice(&ran.out).unwrap_or_default();
    (ran.code, report["columns"].clone(), ran.err)
}

async fn column(database: &Database, name: &str, order: &str) -> Vec<String> {
    let sql = format!("SELECT coalesce({name}, '-') FROM orders ORDER BY {order}");
    database.sql(&sql).await
}

/// The producer adds `coupon` and renames `buyer`, and the operator follows the guide.
async fn follows_the_guide(database: &Database) {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let before = format!("[columns]\n{ID}\nbuyer = {{ from = 'payload.buyer', type = 'text' }}");
    let mut daemon = Daemon::start(&settings(&rig, database, &before), &[]);
    daemon.ready().await;
    let bodies = [
        json!({ "id": 1, "buyer": "ann" }),
        json!({ "id": 2, "customer": "bob", "coupon": HOSTILE }),
        json!({ "id": 3, "customer": "eve", "coupon": "x" }),
    ];
    publish(&rig, &bodies).await;
    rig.drained().await;
    let line = r#"coupon = { from = "payload.coupon", type = "text" }"#;
    eventually("the status has both fields", async || {
        let (_, text) = daemon.status(&[]).await;
        let has_both = text.contains(line) && text.contains("payload.customer");
        ensure(has_both, text)
    })
    .await;
    assert!(daemon.page().await.contains("payload.coupon"));
    assert!(!daemon.log_after_stop().await.contains("coupon"));

    let buyer =
        "buyer = { from = 'coalesce(payload.customer, payload.buyer, null)', type = 'text' }";
    let after = format!("add_columns = true\n[columns]\n{ID}\n{buyer}\n{line}");
    let after = settings(&rig, database, &after);
    let check = jetsink(&after, &["check", "--connect"]).await.text();
    assert!(check.contains("jetsink will add a column"), "{check}");
    assert!(!check.contains("has no column"), "{check}");
    publish(&rig, &[json!({ "id": 4, "coupon": "new" })]).await;
    store(&rig, &after).await;
    assert_eq!(
        column(database, "coupon", "id").await,
        ["-", "-", "-", "new"]
    );

    if matches!(database, Database::Clickhouse(_)) {
        let (code, _, error) = fill(&after, "coupon").await;
        assert_eq!(code, Some(78), "{error}");
        return assert!(error.contains("cannot update single rows"), "{error}");
    }
    let by_hand = "UPDATE orders SET coupon = 'kept' WHERE id = 3; DELETE FROM orders WHERE id = 4";
    database.sql(by_hand).await;
    assert_eq!(
        jetsink(&after, &["audit", "--fill", "coupon"]).await.code,
        Some(1)
    );
    assert_eq!(column(database, "coupon", "id").await, ["-", "-", "kept"]);
    for (coupons, buyers) in [(1, 2), (0, 0)] {
        let (code, columns, error) = fill(&after, "coupon,buyer").await;
        let expected = json!([
            { "name": "coupon", "filled": coupons, "refused": 0, "nulls": 1 },
            { "name": "buyer", "filled": buyers, "refused": 0, "nulls": 0 },
        ]);
        assert_eq!((code, columns), (Some(0), expected), "{error}");
    }
    assert_eq!(
        column(database, "coupon", "id").await,
        ["-", HOSTILE, "kept"]
    );
    assert_eq!(column(database, "buyer", "id").await, ["ann", "bob", "eve"]);
}

/// The row of a key has the value of its own message, and of no other message of that key.
async fn fills_only_the_rows_of_each_message(database: &Database) {
    database.sql("DROP TABLE orders").await;
    let rig = RigPlan::unlimited_deliveries().start().await;
    let before = format!("key = ['id']\n[columns]\n{ID}");
    let bodies = [
        json!({ "id": 1, "n": 10 }),
        json!({ "id": 1, "n": 11 }),
        json!({ "id": 2, "n": 20 }),
        json!({ "id": 2 }),
        json!({ "id": 3, "n": "secret" }),
        json!({ "id": 4, "n": 40 }),
        json!({ "id": 5, "n": 50 }),
        json!({ "id": 6, "n": -60 }),
        json!({ "n": 70 }),
    ];
    publish(&rig, &bodies).await;
    store(&rig, &settings(&rig, database, &before)).await;
    let by_hand = "ALTER TABLE orders ADD COLUMN n integer CHECK (n > 0);
        UPDATE orders SET stream_created = '2020-01-01 00:00:00' WHERE id = 5";
    database.sql(by_hand).await;
    let after = settings(&rig, database, &format!("{before}\nn = 'payload.n'"));
    let (code, columns, error) = fill(&after, "n").await;
    let expected = json!([{ "name": "n", "filled": 2, "refused": 2, "nulls": 4 }]);
    assert_eq!((code, columns), (Some(1), expected), "{error}");
    assert!(
        error.contains("message 5 ") && error.contains("message 8 "),
        "{error}"
    );
    assert!(
        !error.contains("secret") && !error.contains("-60"),
        "{error}"
    );
    let sql = "SELECT concat(id, '=', n) FROM orders WHERE n IS NOT NULL ORDER BY id";
    assert_eq!(database.sql(sql).await, ["1=11", "4=40"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_postgres_table_follows_its_messages() {
    let database = Database::Postgres(Postgres::start().await);
    follows_the_guide(&database).await;
    fills_only_the_rows_of_each_message(&database).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mysql_table_follows_its_messages() {
    let database = Database::Mysql(Mysql::start().await);
    follows_the_guide(&database).await;
    fills_only_the_rows_of_each_message(&database).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clickhouse_table_gets_columns_but_no_fill() {
    follows_the_guide(&Database::Clickhouse(Clickhouse::start().await)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sqlite_table_follows_its_messages() {
    let folder = tempfile::tempdir().unwrap();
    let database = Database::Sqlite(folder.path().join("orders.db"));
    follows_the_guide(&database).await;
    fills_only_the_rows_of_each_message(&database).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_item_in_sqlite_gets_its_own_value_as_the_transform_leaves_it() {
    let folder = tempfile::tempdir().unwrap();
    let database = Database::Sqlite(folder.path().join("orders.db"));
    let rig = RigPlan::unlimited_deliveries().start().await;
    let rule = "[[transform.rules]]\nsubject = '>'\nmask = ['payload.items[*].card']";
    let with_columns = |more: &str| {
        let lines = format!(
            "rows = 'payload.items'\nadd_columns = true\n[columns]\n\
             sku = {{ from = 'item.sku', type = 'text' }}\n{more}"
        );
        let mut settings = settings(&rig, &database, &lines);
        settings.merge(&Settings::parse(rule));
        settings.set("dead_letter.include_payload", false);
        settings
    };
    let items =
        json!([{ "sku": "a", "note": "one", "card": "4111" }, { "sku": "a", "note": "two" }]);
    publish(&rig, &[json!({ "items": items })]).await;
    store(&rig, &with_columns("")).await;
    let after = with_columns("note = 'item.note'\ncard = 'item.card'");
    let (code, _, error) = fill(&after, "note").await;
    assert_eq!(code, Some(69));
    assert!(
        error.contains("start the daemon with this configuration"),
        "{error}"
    );
    store(&rig, &after).await;
    assert_eq!(fill(&after, "note,card").await.0, Some(0));
    assert_eq!(
        column(&database, "note", "item_index").await,
        ["one", "two"]
    );
    assert_eq!(column(&database, "card", "item_index").await, ["***", "-"]);
    let (code, _, error) = fill(&after, "nte").await;
    assert_eq!(code, Some(78));
    assert!(error.contains("choose from card, note, sku"), "{error}");
}
