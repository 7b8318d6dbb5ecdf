//! Limits of the stream.

use jetsink_harness::{Sandbox, on_both, small};
use serde_json::json;

#[tokio::test]
async fn limits_that_refuse_or_remove_and_what_is_missing() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        for (name, change) in [
            ("F", json!({ "max_msgs": 10, "discard": "new" })),
            ("O", json!({ "max_msgs": 10, "discard": "old" })),
            ("P", json!({ "max_msgs_per_subject": 1 })),
            ("G", json!({})),
        ] {
            sandbox.stream(name, change).await;
            sandbox.durable(name, "w", json!({})).await;
            sandbox
                .client
                .publish_many(&format!("{}.x", name.to_lowercase()), small(9))
                .await;
        }
        let full = sandbox.check(&sandbox.settings("F")).await;
        full.says(
            "limit_nearly_full",
            "warning",
            &["90 % full", "9 of max_msgs 10", "refused"],
        );
        let old = sandbox.check(&sandbox.settings("O")).await;
        old.says(
            "unread_at_risk",
            "warning",
            &["max_msgs 10", "9 messages are not settled"],
        );
        sandbox.pull("O", "w", Some("+ACK")).await;
        sandbox.check(&sandbox.settings("O")).await.is_healthy();
        let subject = sandbox.check(&sandbox.settings("P")).await;
        subject.says(
            "unread_at_risk",
            "warning",
            &["1 message of a subject", "remove max_msgs_per_subject"],
        );
        sandbox.client.delete_many("G", &[3, 4]).await;
        let gaps = sandbox.check(&sandbox.settings("G")).await;
        gaps.says(
            "stream_state",
            "info",
            &["7 messages", "of 9 from", "2 deleted between"],
        );
        gaps.says("deleted_gaps", "info", &["7 of the 9", "2 were deleted"]);
        sandbox
            .check(&sandbox.settings("O"))
            .await
            .is_silent_about("deleted_gaps");
        gaps.is_healthy();
    })
    .await;
}

#[tokio::test]
async fn a_stream_that_is_sealed_and_a_durable_that_holds_all_it_may() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox.stream("S", json!({})).await;
        sandbox.durable("S", "w", json!({ "max_ack_pending": 5 })).await;
        sandbox.client.publish_many("s.x", small(9)).await;
        sandbox.pull("S", "w", None).await;
        let sealed = json!({ "name": "S", "subjects": ["s.>"], "retention": "limits", "storage": "file", "sealed": true });
        sandbox.client.api("STREAM.UPDATE.S", &sealed).await;
        let mut settings = sandbox.settings("S");
        let checked = sandbox.check(&settings).await;
        checked.says("stream_sealed", "warning", &["sealed"]);
        checked.says("ack_pending_at_limit", "warning", &["5"]);
        settings.set("delivery.batch_bytes", "64KiB");
        let checked = sandbox.check(&settings).await;
        checked.says("batch_bytes_too_small", "info", &["65536 bytes", "max_payload"]);
        assert_eq!(checked.code, Some(2));
    })
    .await;
}

#[tokio::test]
async fn a_filter_that_lost_its_subjects() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox
            .stream("T", json!({ "subjects": ["t.>", "old.>"] }))
            .await;
        sandbox
            .durable("T", "w", json!({ "filter_subject": "old.x" }))
            .await;
        let fewer =
            json!({ "name": "T", "subjects": ["t.>"], "retention": "limits", "storage": "file" });
        sandbox.client.api("STREAM.UPDATE.T", &fewer).await;
        let checked = sandbox.check(&sandbox.settings("T")).await;
        checked.says("filter_outside_stream", "warning", &["old.x"]);
    })
    .await;
}

#[tokio::test]
async fn expiring_and_volatile_streams_warn() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        let hour = 3_600_000_000_000_u64;
        sandbox
            .stream(
                "Q",
                json!({ "retention": "workqueue", "discard": "new", "max_age": hour }),
            )
            .await;
        sandbox.durable("Q", "w", json!({})).await;
        sandbox.client.publish_many("q.x", small(7)).await;
        let checked = sandbox.check(&sandbox.settings("Q")).await;
        checked.says(
            "unread_at_risk",
            "warning",
            &["3600s (max_age)", "7 messages are not settled"],
        );
        sandbox.stream("L", json!({ "max_age": hour })).await;
        sandbox.durable("L", "w", json!({})).await;
        sandbox.client.publish_many("l.x", small(7)).await;
        sandbox.check(&sandbox.settings("L")).await.is_healthy();
        sandbox.stream("M", json!({ "storage": "memory" })).await;
        sandbox.durable("M", "w", json!({})).await;
        sandbox.check(&sandbox.settings("M")).await.says(
            "stream_volatile",
            "warning",
            &["in memory"],
        );
        sandbox.stream("D", json!({})).await;
        sandbox
            .durable(
                "D",
                "w",
                json!({ "mem_storage": true, "replay_policy": "original" }),
            )
            .await;
        let checked = sandbox.check(&sandbox.settings("D")).await;
        checked.says("durable_volatile", "warning", &["position in memory"]);
        checked.says(
            "replay_original",
            "warning",
            &["as slowly as they were published"],
        );
    })
    .await;
}
