//! Where the stream's messages come from.

use jetsink_harness::{Sandbox, ServerKind, on_both};
use serde_json::json;

#[tokio::test]
async fn mirrors_sources_and_transforms_are_named() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox.stream("A", json!({})).await;
        sandbox
            .client
            .create_stream(&json!({ "name": "M", "mirror": { "name": "A" }, "storage": "file" }))
            .await;
        sandbox
            .client
            .create_stream(&json!({ "name": "S", "sources": [{ "name": "A" }], "storage": "file" }))
            .await;
        for stream in ["M", "S"] {
            sandbox.durable(stream, "w", json!({})).await;
        }
        let mirror = sandbox.check(&sandbox.settings("M")).await;
        mirror.says(
            "stream_is_mirror",
            "info",
            &["mirror of A", "idempotency key"],
        );
        let sourced = sandbox.check(&sandbox.settings("S")).await;
        sourced.says(
            "stream_has_sources",
            "info",
            &["from A", "two idempotency keys"],
        );
        if kind == ServerKind::New {
            let transform = json!({ "src": "t.>", "dest": "u.>" });
            sandbox
                .stream("T", json!({ "subject_transform": transform }))
                .await;
            sandbox.durable("T", "w", json!({})).await;
            let rewritten = sandbox.check(&sandbox.settings("T")).await;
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
        let sandbox = Sandbox::start(kind).await;
        let mut settings = sandbox.settings("A");
        settings.set("consumer.stream", "$MQTT_msgs");
        for words in [&["check", "--connect"][..], &["run"]] {
            let ran = sandbox.run(&settings, words).await;
            assert!(ran.code == Some(78) && ran.err.contains("MQTT"), "{ran:?}");
        }
        let gateway = json!({ "name": "$MQTT_msgs", "subjects": ["$MQTT.msgs.>"] });
        sandbox.client.create_stream(&gateway).await;
        sandbox
            .stream("F", json!({ "sources": [{ "name": "$MQTT_msgs" }] }))
            .await;
        sandbox.durable("F", "w", json!({})).await;
        sandbox
            .both_say(
                &sandbox.settings("F"),
                "mqtt_stream",
                "refusal",
                &["$MQTT_msgs", "MQTT gateway"],
            )
            .await;
    })
    .await;
}
