//! `jetsink init --table '*'`, and its recipe in docs/guides/replica.md.

use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{CommandOutput, ServerKind, free_port};
use serde_json::{Value, json};

use super::blocks;
use super::examples::guide;
use super::table_recipes::database::Database;

pub(super) const SHOWN_DATABASE: &str = "postgres://jetsink@127.0.0.1/replica";
const ITEMS: &str = r#"CREATE TABLE items (order_id int, n int, sku text, PRIMARY KEY (order_id, n),
    FOREIGN KEY (order_id) REFERENCES "Order" (id) ON DELETE CASCADE)"#;

/// The stream `CDC`, and its destination.
pub(super) struct Replica {
    pub(super) shell: Shell,
    pub(super) database: Database,
    admin_port: u16,
}

impl Replica {
    pub(super) async fn new(database: Database) -> Self {
        let shell = Shell::new(ServerKind::New).await;
        let stream = json!({ "name": "CDC", "subjects": ["shop.>", "__debezium-heartbeat.>"] });
        shell.client.create_stream(&stream).await;
        Self {
            shell,
            database,
            admin_port: free_port(),
        }
    }

    pub(super) async fn sql(&self, sql: &str) -> Vec<String> {
        let quote = if matches!(self.database, Database::Mysql(_)) {
            "`"
        } else {
            "\""
        };
        self.database.sql(&sql.replace('"', quote)).await
    }

    pub(super) async fn change(&self, table: &str, operation: &str, row: Value) {
        let side = if operation == "d" { "before" } else { "after" };
        let source = json!({ "schema": table.split('.').next() });
        let event = json!({ "op": operation, side: row, "source": source });
        self.shell
            .client
            .publish(&format!("shop.{table}"), event.to_string())
            .await;
    }

    /// The guide from this heading on, with a free admin port.
    pub(super) fn section(&self, heading: &str) -> String {
        guide(&format!("replica#{heading}")).replace(":9464", &format!(":{}", self.admin_port))
    }

    /// The commands of the recipe as a backfill.
    pub(super) fn recipe(&self) -> String {
        let recipe = self.section("Make the copy");
        self.database
            .backfill_script(blocks(&recipe, "sh")[2], SHOWN_DATABASE)
    }

    pub(super) async fn run_without_replica(&self) -> CommandOutput {
        self.shell
            .run(&self.recipe().replace(" --replica", " --replica=false"))
            .await
    }

    /// Does what the refusal of a cascading foreign key says.
    async fn remove_cascade(&self, refusal: &CommandOutput) {
        assert_ended(refusal, 78, "ON DELETE action");
        let remedy = refusal.err.lines().last().unwrap();
        if matches!(self.database, Database::Sqlite(_)) {
            assert!(remedy.contains("create table items again"), "{remedy}");
            self.sql("DROP TABLE items").await;
            self.sql(&ITEMS.replace("ON DELETE CASCADE", "")).await;
        } else {
            for statement in remedy.split_terminator(';') {
                self.database.sql(statement).await;
            }
        }
    }
}

async fn replicate(database: Database) {
    let replica = Replica::new(database).await;
    replica.sql(r#"CREATE TABLE "Order" (id int PRIMARY KEY, total int, twice int GENERATED ALWAYS AS (total * 2) STORED)"#).await;
    replica.sql(ITEMS).await;
    replica.sql("CREATE TABLE notes (id int UNIQUE)").await;
    // No pipeline writes this table, so its cascade is the application's business.
    replica.sql(r#"CREATE TABLE cache (id int, FOREIGN KEY (id) REFERENCES "Order" (id) ON DELETE CASCADE)"#).await;
    for (table, operation, row) in [
        (
            "public.items",
            "r",
            json!({ "order_id": 1, "n": 1, "sku": "a" }),
        ),
        (
            "public.items",
            "r",
            json!({ "order_id": 1, "n": 2, "sku": "b" }),
        ),
        ("public.notes", "r", json!({ "id": 1 })),
        (
            "public.Order",
            "r",
            json!({ "id": 1, "total": 5, "twice": 10 }),
        ),
        (
            "public.Order",
            "u",
            json!({ "id": 1, "total": 3, "twice": 6 }),
        ),
        (
            "public.items",
            "d",
            json!({ "order_id": 1, "n": 1, "sku": null }),
        ),
        ("public.users", "c", json!({ "id": 7 })),
    ] {
        replica.change(table, operation, row).await;
    }
    replica
        .shell
        .client
        .publish("__debezium-heartbeat.shop", r#"{"ts_ms":1}"#)
        .await;

    replica
        .remove_cascade(&replica.run_without_replica().await)
        .await;
    assert!(!replica.shell.path("pipelines").exists());
    let ran = replica.run_without_replica().await;
    for words in [
        "Wrote 2 pipelines",
        "no table notes with a primary key",
        "no table users",
        "pg_dump",
        "heartbeats",
        "No table stores 2 subjects: shop.public.notes, shop.public.users.",
    ] {
        assert_ended(&ran, 1, words);
    }
    assert_eq!(replica.sql(r#"SELECT * FROM "Order""#).await, ["1|3|6"]);
    assert_eq!(replica.sql("SELECT * FROM items").await, ["1|2|b"]);

    replica.sql("CREATE TABLE users (id int PRIMARY KEY)").await;
    replica
        .change("other.Order", "c", json!({ "id": 1, "total": 99 }))
        .await;
    let ran = replica.run_without_replica().await;
    assert_ended(&ran, 1, "Wrote 1 pipeline into pipelines; 2 subjects had");
    assert_ended(&ran, 1, "Left out shop.other.Order: another subject");
    assert_eq!(replica.sql("SELECT * FROM users").await, ["7"]);
    assert!(
        replica
            .shell
            .client
            .messages("PIPELINES_DLQ")
            .await
            .is_empty()
    );

    replica.sql("DROP TABLE cache").await;
    replica.sql("CREATE TABLE cache (id int PRIMARY KEY, FOREIGN KEY (id) REFERENCES users (id) ON DELETE CASCADE)").await;
    replica
        .change("public.cache", "c", json!({ "id": 7 }))
        .await;
    assert_ended(&replica.run_without_replica().await, 78, "ON DELETE action");
}

#[tokio::test]
async fn the_recipe_replicates_into_postgres() {
    Box::pin(replicate(Database::Postgres(Postgres::start().await))).await;
}

#[tokio::test]
async fn the_recipe_replicates_into_mysql() {
    Box::pin(replicate(Database::Mysql(Mysql::start().await))).await;
}

#[tokio::test]
async fn the_recipe_replicates_into_sqlite() {
    Box::pin(replicate(Database::sqlite())).await;
}

#[tokio::test]
async fn plain_events_fill_an_empty_database_with_a_table_for_each_subject() {
    let replica = Replica::new(Database::sqlite()).await;
    let tables = [
        ("shop.Group", "shop_group"),
        ("shop.orders.created", "shop_orders_created"),
        ("shop.users.created", "shop_users_created"),
        ("shop.page-view", "shop_page_view"),
        ("shop.pageView", "shop_page_view_2"),
    ];
    for (subject, _) in tables {
        replica
            .shell
            .client
            .publish(subject, json!({ "origin": subject }).to_string())
            .await;
    }
    let section = guide("all-at-once#A table for each subject").replace("EVENTS", "CDC");
    let shown = "postgres://jetsink@127.0.0.1/reports";
    let script = replica
        .database
        .backfill_script(blocks(&section, "sh")[0], shown);
    replica.shell.run(&script).await.assert_success();
    for (subject, table) in tables {
        assert_eq!(
            replica
                .sql(&format!("SELECT origin FROM \"{table}\""))
                .await,
            [subject]
        );
    }
}

#[tokio::test]
async fn too_many_subjects_need_a_filter() {
    let shell = Shell::new(ServerKind::New).await;
    for id in 0..501 {
        shell.publish(&format!("orders.{id}"), 1).await;
    }
    let init = "jetsink init --stream ORDERS --to sqlite:db --table '*'";
    assert_ended(&shell.run(init).await, 78, "--subject");
    assert_ended(
        &shell.run(&format!("{init} --durable one")).await,
        2,
        "its own durable",
    );
    assert_ended(
        &shell.run(&format!("{init} --subject orders.7")).await,
        0,
        "Wrote 1 pipeline",
    );
}
