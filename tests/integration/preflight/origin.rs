//! Where the stream's messages come from.

use serde_json::json;

use super::bench::Bench;
use crate::harness::{ServerKind, on_both};

#[tokio::test]
async fn mirrors_sources_and_transforms_are_named() {
    on_both(async |kind| {
        let bench = Bench::start(kind).await;
        bench.stream("A", json!({})).await;
        bench
            .client
            .create_stream(&json!({ "name": "M", "mirror": { "name": "A" }, "storage": "file" }))
            .await;
        bench
            .client
            .create_stream(&json!({ "name": "S", "sources": [{ "name": "A" }], "storage": "file" }))
            .await;
        for stream in ["M", "S"] {
            bench.durable(stream, "w", json!({})).await;
        }
        let mirror = bench.check(&bench.settings("M")).await;
        mirror.says(
            "stream_is_mirror",
            "info",
            &["mirror of A", "idempotency key"],
        );
        let sourced = bench.check(&bench.settings("S")).await;
        sourced.says(
            "stream_has_sources",
            "info",
            &["from A", "two idempotency keys"],
        );
        if kind == ServerKind::New {
            let transform = json!({ "src": "t.>", "dest": "u.>" });
            bench
                .stream("T", json!({ "subject_transform": transform }))
                .await;
            bench.durable("T", "w", json!({})).await;
            let rewritten = bench.check(&bench.settings("T")).await;
            rewritten.says(
                "subject_transform",
                "info",
                &["rewrites subjects", "idempotency key"],
            );
            rewritten.is_healthy();
        }
    })
    .await;
}

#[tokio::test]
async fn the_mqtt_gateways_own_streams_are_refused_by_check_and_daemon() {
    on_both(async |kind| {
        let bench = Bench::start(kind).await;
        let mut settings = bench.settings("A");
        settings.set("consumer.stream", "$MQTT_msgs");
        for words in [&["check", "--connect"][..], &["run"]] {
            let ran = bench.run(&settings, words).await;
            assert!(ran.code == Some(78) && ran.err.contains("MQTT"), "{ran:?}");
        }
        let gateway = json!({ "name": "$MQTT_msgs", "subjects": ["$MQTT.msgs.>"] });
        bench.client.create_stream(&gateway).await;
        bench
            .stream("F", json!({ "sources": [{ "name": "$MQTT_msgs" }] }))
            .await;
        bench.durable("F", "w", json!({})).await;
        bench
            .both_say(
                &bench.settings("F"),
                "mqtt_stream",
                "refusal",
                &["$MQTT_msgs", "MQTT gateway"],
            )
            .await;
    })
    .await;
}
