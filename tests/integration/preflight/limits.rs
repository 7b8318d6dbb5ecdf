//! Limits of the stream.

use serde_json::json;

use super::bench::Bench;
use crate::harness::{on_both, small};

#[tokio::test]
async fn limits_that_refuse_or_remove_and_what_is_missing() {
    on_both(async |kind| {
        let bench = Bench::start(kind).await;
        for (name, change) in [
            ("F", json!({ "max_msgs": 10, "discard": "new" })),
            ("O", json!({ "max_msgs": 10, "discard": "old" })),
            ("P", json!({ "max_msgs_per_subject": 1 })),
            ("G", json!({})),
        ] {
            bench.stream(name, change).await;
            bench.durable(name, "w", json!({})).await;
            bench
                .client
                .publish_many(&format!("{}.x", name.to_lowercase()), small(9))
                .await;
        }
        let full = bench.check(&bench.settings("F")).await;
        full.says(
            "limit_nearly_full",
            "warning",
            &["90 % full", "9 of max_msgs 10", "refused"],
        );
        let old = bench.check(&bench.settings("O")).await;
        old.says(
            "unread_at_risk",
            "warning",
            &["max_msgs 10", "9 messages are not settled"],
        );
        bench.pull("O", "w", Some("+ACK")).await;
        bench.check(&bench.settings("O")).await.is_healthy();
        let subject = bench.check(&bench.settings("P")).await;
        subject.says("unread_at_risk", "warning", &["1 messages of a subject"]);
        bench.client.delete_many("G", &[3, 4]).await;
        let gaps = bench.check(&bench.settings("G")).await;
        gaps.says(
            "stream_state",
            "info",
            &["7 messages", "of 9 from", "2 deleted between"],
        );
        gaps.says("deleted_gaps", "info", &["7 of the 9", "2 were deleted"]);
        bench
            .check(&bench.settings("O"))
            .await
            .is_silent_about("deleted_gaps");
        gaps.is_healthy();
    })
    .await;
}

#[tokio::test]
async fn a_stream_that_is_sealed_and_a_durable_that_holds_all_it_may() {
    on_both(async |kind| {
        let bench = Bench::start(kind).await;
        bench.stream("S", json!({})).await;
        bench.durable("S", "w", json!({ "max_ack_pending": 5 })).await;
        bench.client.publish_many("s.x", small(9)).await;
        bench.pull("S", "w", None).await;
        let sealed = json!({ "name": "S", "subjects": ["s.>"], "retention": "limits", "storage": "file", "sealed": true });
        bench.client.api("STREAM.UPDATE.S", &sealed).await;
        let mut settings = bench.settings("S");
        let checked = bench.check(&settings).await;
        checked.says("stream_sealed", "warning", &["sealed"]);
        checked.says("ack_pending_at_limit", "warning", &["5"]);
        settings.set("delivery.batch_bytes", "64KiB");
        let checked = bench.check(&settings).await;
        checked.says("batch_bytes_too_small", "refusal", &["65536 bytes", "max_payload"]);
        assert_eq!(checked.code, Some(78));
    })
    .await;
}

#[tokio::test]
async fn a_filter_that_lost_its_subjects() {
    on_both(async |kind| {
        let bench = Bench::start(kind).await;
        bench
            .stream("T", json!({ "subjects": ["t.>", "old.>"] }))
            .await;
        bench
            .durable("T", "w", json!({ "filter_subject": "old.x" }))
            .await;
        let fewer =
            json!({ "name": "T", "subjects": ["t.>"], "retention": "limits", "storage": "file" });
        bench.client.api("STREAM.UPDATE.T", &fewer).await;
        let checked = bench.check(&bench.settings("T")).await;
        checked.says("filter_outside_stream", "warning", &["old.x"]);
    })
    .await;
}

#[tokio::test]
async fn expiring_and_volatile_streams_warn() {
    on_both(async |kind| {
        let bench = Bench::start(kind).await;
        let hour = 3_600_000_000_000_u64;
        bench
            .stream(
                "Q",
                json!({ "retention": "workqueue", "discard": "new", "max_age": hour }),
            )
            .await;
        bench.durable("Q", "w", json!({})).await;
        bench.client.publish_many("q.x", small(7)).await;
        let checked = bench.check(&bench.settings("Q")).await;
        checked.says(
            "unread_at_risk",
            "warning",
            &["3600s (max_age)", "7 messages are not settled"],
        );
        bench.stream("L", json!({ "max_age": hour })).await;
        bench.durable("L", "w", json!({})).await;
        bench.client.publish_many("l.x", small(7)).await;
        bench.check(&bench.settings("L")).await.is_healthy();
        bench.stream("M", json!({ "storage": "memory" })).await;
        bench.durable("M", "w", json!({})).await;
        bench
            .check(&bench.settings("M"))
            .await
            .says("stream_volatile", "warning", &["in memory"]);
        bench.stream("D", json!({})).await;
        bench
            .durable(
                "D",
                "w",
                json!({ "mem_storage": true, "replay_policy": "original" }),
            )
            .await;
        let checked = bench.check(&bench.settings("D")).await;
        checked.says("durable_volatile", "warning", &["position in memory"]);
        checked.says(
            "replay_original",
            "warning",
            &["as slowly as they were published"],
        );
    })
    .await;
}
