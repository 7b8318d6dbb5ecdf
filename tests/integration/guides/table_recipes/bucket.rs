//! A key-value bucket as a table.

use async_nats::HeaderMap;
use jetsink_harness::{Daemon, Rig, Settings, eventually};
use serde_json::{Value, json};

use super::database::Database;
use super::recipe;

const STREAM: &str = "KV_stock";
const SECOND: u64 = 1_000_000_000;

/// The stream of a bucket with markers.
fn stream() -> Value {
    json!({ "name": STREAM, "subjects": ["$KV.stock.>"], "max_msgs_per_subject": 1, "discard": "new",
            "allow_rollup_hdrs": true, "deny_delete": true, "allow_direct": true,
            "allow_msg_ttl": true, "subject_delete_marker_ttl": 3600 * SECOND })
}

async fn publish(rig: &Rig, key: &str, headers: &[(&'static str, &str)], body: &str) {
    let mut map = HeaderMap::new();
    for (name, value) in headers {
        map.insert(*name, *value);
    }
    let subject = format!("$KV.stock.{key}");
    rig.client.publish_with(&subject, map, body).await;
}

fn settings(rig: &Rig, database: &Database, durable: &str) -> Settings {
    let mut settings = database.settings(recipe(STREAM));
    settings
        .set("nats.servers", vec![rig.server.url()])
        .set("consumer.durable", durable)
        .set("consumer.expires", "1s");
    settings
}

/// The bucket expires the key, and stores its marker with this sequence.
async fn has_marker(rig: &Rig, sequence: u64) {
    eventually("the key expires", async || {
        let message = rig.client.message(STREAM, sequence).await;
        let marker = message.filter(|message| message.header("Nats-Marker-Reason").is_some());
        marker.map(drop).ok_or_else(|| "no marker".to_owned())
    })
    .await;
}

pub(super) async fn the_table_equals_the_bucket(database: &Database) {
    let rig = Rig::start().await;
    rig.client.create_stream(&stream()).await;
    let mut daemon = Daemon::start(&settings(&rig, database, "table"), &[]);
    daemon.ready().await;

    let pieces = |count: u32| json!({ "pieces": count }).to_string();
    for key in [
        "eu.hats", "eu.shoes", "deleted", "purged", "back", "expired",
    ] {
        publish(&rig, key, &[], &pieces(1)).await;
    }
    rig.settled(STREAM, "table").await;
    let delete = [("KV-Operation", "DEL")];
    publish(&rig, "eu.hats", &[], &pieces(2)).await;
    publish(&rig, "deleted", &delete, "").await;
    publish(
        &rig,
        "purged",
        &[("KV-Operation", "PURGE"), ("Nats-Rollup", "sub")],
        "",
    )
    .await;
    publish(&rig, "back", &delete, "").await;
    publish(&rig, "back", &[], &pieces(3)).await;
    publish(&rig, "expired", &[("Nats-TTL", "1s")], &pieces(4)).await;
    has_marker(&rig, 13).await;
    rig.settled(STREAM, "table").await;
    daemon.stop().await;

    database
        .apply(
            &database
                .finding(recipe(STREAM), STREAM, "CREATE VIEW")
                .await,
        )
        .await;
    let newest = database.newest();
    let ended = format!(
        "SELECT article, pieces, stream_sequence FROM stock {newest} WHERE deleted ORDER BY 1"
    );
    let assert_equal = async || {
        let alive = database
            .sql("SELECT article, pieces FROM stock_current ORDER BY 1")
            .await;
        assert_eq!(alive, ["back|3", "eu.hats|2", "eu.shoes|1"]);
        assert_eq!(alive, values(&rig).await);
        assert_eq!(
            database.sql(&ended).await,
            ["deleted||8", "expired||13", "purged||9"]
        );
    };
    assert_equal().await;

    let again =
        json!({ "durable_name": "again", "ack_policy": "explicit", "deliver_policy": "all" });
    rig.client.create_consumer(STREAM, &again).await;
    let daemon = Daemon::start(&settings(&rig, database, "again"), &[]);
    rig.settled(STREAM, "again").await;
    daemon.stop().await;
    assert_equal().await;
}

/// The keys that the bucket has, with their pieces.
async fn values(rig: &Rig) -> Vec<String> {
    let mut values = Vec::new();
    for message in rig.client.messages(STREAM).await {
        if message
            .header("KV-Operation")
            .or_else(|| message.header("Nats-Marker-Reason"))
            .is_none()
        {
            let key = message.subject.strip_prefix("$KV.stock.").unwrap();
            values.push(format!("{key}|{}", message.json()["pieces"]));
        }
    }
    values.sort();
    values
}

#[tokio::test]
async fn a_marker_passes_a_transform_and_is_acknowledged_only_after_its_row() {
    let (rig, database) = (Rig::start().await, Database::sqlite());
    rig.client.create_stream(&stream()).await;
    let mut settings = settings(&rig, &database, "table");
    settings.merge(&Settings::parse(
        "[[transform.rules]]\nsubject = '>'\nkeep = 'payload.item.count > 0'\notherwise = 'skip'\n\
         payload = 'payload.item'\nset = { pieces = 'payload.count' }",
    ));
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    publish(&rig, "hats", &[], r#"{"item":{"count":1}}"#).await;
    rig.settled(STREAM, "table").await;
    let row = "SELECT pieces, deleted FROM stock";
    assert_eq!(database.sql(row).await, ["1|0"]);

    database.sql("ALTER TABLE stock RENAME TO away").await;
    // The server writes this when a key expires.
    publish(&rig, "hats", &[("Nats-Marker-Reason", "MaxAge")], "").await;
    daemon.not_ready_because("sink_down").await;
    let durable = rig.client.consumer_info(STREAM, "table").await;
    assert_eq!(durable["ack_floor"]["stream_seq"], 1, "{durable}");
    database.sql("ALTER TABLE away RENAME TO stock").await;
    rig.settled(STREAM, "table").await;
    assert_eq!(database.sql(row).await, ["|1"]);
    daemon.stop().await;
}

#[tokio::test]
async fn the_start_warns_of_keys_that_expire_without_a_marker() {
    let (rig, database) = (Rig::start().await, Database::sqlite());
    let bucket = json!({ "name": STREAM, "subjects": ["$KV.stock.>"], "max_age": 3600 * SECOND });
    rig.client.create_stream(&bucket).await;
    let daemon = Daemon::start(&settings(&rig, &database, "table"), &[]);
    daemon.logs("the bucket stores no markers").await;
}
