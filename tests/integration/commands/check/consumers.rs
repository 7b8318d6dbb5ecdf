//! Findings about the durable (ack wait, limits, other options) and about the version of the server.

use jetsink_harness::{Sandbox, ServerKind, on_both};
use serde_json::json;

#[tokio::test]
async fn waits_that_are_replaced_or_too_short() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox.stream("B", json!({})).await;
        sandbox
            .durable(
                "B",
                "w",
                json!({ "backoff": [2_000_000_000_u64, 5_000_000_000_u64], "max_deliver": 50 }),
            )
            .await;
        let checked = sandbox.check(&sandbox.settings("B")).await;
        checked.says("backoff_replaces_ack_wait", "warning", &["[2s, 5s]"]);
        sandbox.stream("C", json!({})).await;
        sandbox
            .durable("C", "w", json!({ "ack_wait": 500_000_000 }))
            .await;
        let checked = sandbox.check(&sandbox.settings("C")).await;
        checked.says("ack_wait_too_short", "warning", &["500ms"]);
        let mut without_leases = sandbox.settings("C");
        without_leases
            .set("delivery.in_progress", false)
            .set("delivery.write_timeout", "1s");
        let checked = sandbox.check(&without_leases).await;
        checked.says("ack_wait_too_short", "refusal", &["500ms", "1s"]);
        assert_eq!(checked.code, Some(78));
    })
    .await;
}

#[tokio::test]
async fn limits_that_do_not_fit_the_configuration() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox.stream("L", json!({})).await;
        let limits = json!({ "max_ack_pending": 20, "max_waiting": 1, "max_batch": 5, "max_bytes": 1000,
                             "max_expires": 2_000_000_000_u64, "max_deliver": 3 });
        sandbox.durable("L", "w", limits).await;
        let mut settings = sandbox.settings("L");
        settings.set("consumer.expires", "4s");
        let checked = sandbox.check(&settings).await;
        checked.says("max_ack_pending_too_small", "warning", &["is 20", "need 40"]);
        checked.says("max_deliver_too_small", "warning", &["max_deliver is 3", "crash_limit 10"]);
        for word in
            ["pull to 1000 bytes", "pull to 5 messages", "max_waiting of the durable is 1", "open for 2s"]
        {
            checked.says("pull_limit", "warning", &[word]);
        }
        checked.says("max_deliver_unwatched", "warning", &["MAX_DELIVERIES.L.w"]);
        let captured = json!({ "name": "ADV", "subjects": ["$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>"] });
        sandbox.client.create_stream(&captured).await;
        let mut settings = sandbox.settings("L");
        settings.set("consumer.mode", "bind");
        let checked = sandbox.check(&settings).await;
        checked.is_silent_about("max_deliver_unwatched");
        checked.says(
            "advisories_unread",
            "warning",
            &["stream ADV", "durable jetsink-L-w", "jetsink dlq init"],
        );
    })
    .await;
}

#[tokio::test]
async fn shapes_that_surprise() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox.stream("H", json!({})).await;
        let config = json!({ "headers_only": true, "inactive_threshold": 3_600_000_000_000_u64 });
        sandbox.durable("H", "w", config).await;
        let mut settings = sandbox.settings("H");
        let checked = sandbox.check(&settings).await;
        checked.says("durable_differs", "refusal", &["headers_only"]);
        checked.says("inactive_threshold", "warning", &["3600s"]);
        settings.set("consumer.headers_only", "expected");
        sandbox
            .check(&settings)
            .await
            .says("headers_only", "info", &["payloads"]);
        settings
            .set("consumer.durable", "absent")
            .set("consumer.mode", "bind");
        sandbox
            .check(&settings)
            .await
            .says("durable_missing", "refusal", &["absent"]);
        settings.set("consumer.stream", "NONE");
        sandbox
            .check(&settings)
            .await
            .says("stream_missing", "refusal", &["NONE"]);
        if kind == ServerKind::New {
            sandbox.stream("Z", json!({})).await;
            sandbox.durable("Z", "w", json!({})).await;
            let pause = json!({ "pause_until": "2099-01-01T00:00:00Z" });
            sandbox.client.api("CONSUMER.PAUSE.Z.w", &pause).await;
            sandbox.check(&sandbox.settings("Z")).await.says(
                "durable_paused",
                "warning",
                &["paused"],
            );
        }
    })
    .await;
}

#[tokio::test]
async fn an_old_server_is_named_where_its_mistakes_concern_the_stream() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox
            .stream("Q", json!({ "retention": "workqueue" }))
            .await;
        sandbox
            .durable("Q", "w", json!({ "max_deliver": 50 }))
            .await;
        sandbox
            .stream("I", json!({ "retention": "interest" }))
            .await;
        sandbox
            .durable("I", "w", json!({ "max_deliver": 50 }))
            .await;
        let (queue, interest) = (
            sandbox.check(&sandbox.settings("Q")).await,
            sandbox.check(&sandbox.settings("I")).await,
        );
        if kind == ServerKind::Old {
            queue.says(
                "server_retention_bug",
                "warning",
                &["#8102", "2.12.9 and 2.14.1"],
            );
            interest.says("server_retention_bug", "warning", &["#6575", "2.10.26"]);
        } else {
            queue.is_silent_about("server_retention_bug");
            interest.is_silent_about("server_retention_bug");
        }
    })
    .await;
}
