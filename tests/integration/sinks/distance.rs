//! What keeps a backlog fast if the database or the NATS server is far away, and its limits.

use std::time::Duration;

use jetsink_config::{Environment, load};
use jetsink_delivery::BacklogStrategy::{LargeBatches, Ordinary, Window};
use jetsink_harness::audit::store;
use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_harness::{Daemon, Endpoint, Proxy, RigPlan, Settings, ensure, eventually, small};

use crate::guides::table_recipes::database::Database;

const ORDERS: &str = "[sink.postgres]\ntable = 'orders'";

#[test]
fn the_values_of_the_settings_decide_what_grows_and_how_far() {
    let table = "sink.type = 'postgres'\nsink.postgres.url = 'postgres://me@127.0.0.1/shop'\nsink.postgres.table = 'orders'";
    let hook = "sink.type = 'http'\nsink.http.url = 'http://127.0.0.1:1/{subject}'";
    let ledger = "sink.postgres.ledger = 'applied'\nsink.postgres.columns.id = 'payload.id'";
    for (sink, more, expected) in [
        (table, "", (LargeBatches, 10_000)),
        (
            table,
            "delivery.batch_bytes = '4 MiB'",
            (LargeBatches, 10_000),
        ),
        (
            table,
            "delivery.write_timeout = '5s'",
            (LargeBatches, 10_000),
        ),
        (table, "delivery.order = 'stream'", (LargeBatches, 10_000)),
        (table, "delivery.batch_size = 5000", (LargeBatches, 5000)),
        (
            table,
            "size_policy.max_batch_messages = 3000",
            (LargeBatches, 3000),
        ),
        (table, "delivery.batch_size = 2000", (Ordinary, 2000)),
        (table, "sink.postgres.key = ['subject']", (Ordinary, 2000)),
        (table, ledger, (Ordinary, 2000)),
        (table, "consumer.priority_group = 'pair'", (Ordinary, 2000)),
        (table, "consumer.ack_policy = 'all'", (Ordinary, 2000)),
        (table, "delivery.order = 'subject'", (Ordinary, 2000)),
        (table, "delivery.strict = true", (Ordinary, 2000)),
        (table, "delivery.rate_limit = 5", (Ordinary, 2000)),
        (table, "delivery.in_progress = false", (Ordinary, 2000)),
        (hook, "", (Window, 2500)),
        (hook, "delivery.order = 'any'", (Window, 2500)),
        (hook, "delivery.max_in_flight_batches = 1", (Window, 2500)),
        (hook, "delivery.batch_size = 100", (Ordinary, 100)),
        (hook, "sink.http.method = 'PUT'", (Ordinary, 100)),
        (hook, "delivery.order = 'stream'", (Ordinary, 100)),
        (hook, "delivery.strict = true", (Ordinary, 100)),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("jetsink.toml");
        let source =
            "nats.servers = ['127.0.0.1:1']\nconsumer.stream = 'SRC'\nconsumer.durable = 'w'";
        std::fs::write(&path, format!("{source}\n{sink}\n{more}")).unwrap();
        let loaded = load(&path, &Environment::default()).unwrap();
        let delivery = &loaded.settings.delivery;
        assert_eq!(
            (delivery.backlog_strategy, delivery.batch_size),
            expected,
            "{more}"
        );
    }
}

#[tokio::test]
async fn postgres_gets_lz4_only_for_a_new_table_and_only_if_it_accepts_that() {
    let database = Database::Postgres(Postgres::start().await);
    let uses_lz4 = async || {
        database.open(ORDERS, "SRC").await;
        let sql = "SELECT attcompression = 'l' FROM pg_attribute WHERE attrelid = 'orders'::regclass AND attname = 'payload'";
        database.sql(sql).await
    };
    assert_eq!(uses_lz4().await, ["t"]);
    database
        .sql("ALTER TABLE orders ALTER payload SET COMPRESSION default")
        .await;
    assert_eq!(uses_lz4().await, ["f"]);
    database.sql("DROP TABLE orders;
             CREATE FUNCTION refuse() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN RAISE feature_not_supported; END';
             CREATE EVENT TRIGGER refuse ON ddl_command_start WHEN TAG IN ('ALTER TABLE') EXECUTE FUNCTION refuse()").await;
    assert_eq!(uses_lz4().await, ["f"]);
}

#[tokio::test]
async fn a_slow_http_endpoint_leaves_the_backlog_at_the_server() {
    let rig = RigPlan::unlimited_deliveries()
        .durable("max_ack_pending", 10_000)
        .start()
        .await;
    rig.client.publish_many("src.a", small(2000)).await;
    let proxy = Proxy::start(rig.server.port()).await;
    proxy.slow_down(Duration::from_millis(15));
    let endpoint = Endpoint::start();
    endpoint.slow_down(Duration::from_millis(100));
    let mut settings = rig.settings();
    settings
        .unset("delivery")
        .unset("sink")
        .set("nats.servers", vec![proxy.url()])
        .set("sink.type", "http")
        .set("sink.http.url", endpoint.url());
    let _daemon = Daemon::start(&settings, &[]);
    eventually("the endpoint has every message", async || {
        let info = rig.client.consumer_info("SRC", "w").await;
        let delivered = info["delivered"]["stream_seq"].as_u64().unwrap();
        let sent = u64::try_from(endpoint.accepted().len()).unwrap();
        assert!(
            delivered <= sent + 400,
            "{delivered} delivered, {sent} sent"
        );
        ensure(sent == 2000, sent.to_string())
    })
    .await;
    rig.drained().await;
}

mod timing {
    use super::*;

    #[tokio::test]
    async fn a_fast_http_endpoint_gets_a_wider_window_from_a_distant_server() {
        let rig = RigPlan::unlimited_deliveries()
            .durable("max_ack_pending", 5534)
            .start()
            .await;
        rig.client.publish_many("src.a", small(8000)).await;
        let proxy = Proxy::start(rig.server.port()).await;
        proxy.slow_down(Duration::from_millis(250));
        let endpoint = Endpoint::start();
        let mut settings = rig.settings();
        settings
            .unset("delivery")
            .unset("sink")
            .set("nats.servers", vec![proxy.url()])
            .set("sink.type", "http")
            .set("sink.http.url", endpoint.url());
        let _daemon = Daemon::start(&settings, &[]);
        eventually("more than the ordinary window is delivered", async || {
            let info = rig.client.consumer_info("SRC", "w").await;
            let unsettled = info["num_ack_pending"].as_u64().unwrap();
            ensure(unsettled > 800, unsettled.to_string())
        })
        .await;
    }

    /// Stores a backlog at a distance, and returns the rows of the largest insert. The column
    /// `inserted_at` tells the inserts apart.
    async fn largest_insert(database: &Database, port: u16) -> u64 {
        let rig = RigPlan::unlimited_deliveries().start().await;
        rig.client
            .api("CONSUMER.DELETE.SRC.w", &serde_json::Value::Null)
            .await;
        rig.client.publish_many("src.a", small(25_000)).await;
        let proxy = Proxy::start(port).await;
        proxy.slow_down(Duration::from_millis(15));
        let sink = database
            .settings(ORDERS)
            .text()
            .replace(&port.to_string(), &proxy.port().to_string());
        let mut settings = rig.settings();
        settings
            .unset("delivery")
            .unset("sink")
            .set("consumer.mode", "create_if_missing")
            .merge(&Settings::parse(&sink));
        store(&rig, &settings).await;
        assert_eq!(database.sql("SELECT count(*) FROM orders").await, ["25000"]);
        let sizes = "SELECT count(*) FROM orders GROUP BY inserted_at ORDER BY 1 DESC";
        database.sql(sizes).await[0].parse().unwrap()
    }

    #[tokio::test]
    async fn a_fast_table_of_postgres_gets_large_batches_despite_a_trigger() {
        let server = Postgres::start().await;
        let port = server.port();
        let database = Database::Postgres(server);
        database.open(ORDERS, "SRC").await;
        database
            .sql(
                "ALTER TABLE orders ADD inserted_at timestamptz DEFAULT now();
                 CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
                 CREATE TRIGGER pass BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION pass()",
            )
            .await;
        assert!(Box::pin(largest_insert(&database, port)).await > 2000);
    }

    #[tokio::test]
    async fn a_fast_table_of_mysql_gets_large_batches_without_the_privilege_trigger() {
        let server = Mysql::start().await;
        let port = server.port();
        let database = Database::Mysql(server);
        database.open(ORDERS, "SRC").await;
        database.sql("REVOKE TRIGGER ON shop.* FROM sink").await;
        database
            .sql("ALTER TABLE orders ADD inserted_at datetime(6) DEFAULT now(6)")
            .await;
        assert!(Box::pin(largest_insert(&database, port)).await > 2000);
    }
}
