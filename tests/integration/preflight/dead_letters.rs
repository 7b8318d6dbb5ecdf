//! The dead-letter stream.

use serde_json::json;

use super::bench::Bench;
use crate::harness::{ServerKind, on_both, small};

#[tokio::test]
async fn a_stream_that_forgets_repeats_or_is_not_there() {
    on_both(async |kind| {
        let bench = Bench::start(kind).await;
        bench.stream("A", json!({})).await;
        bench.durable("A", "w", json!({})).await;
        bench
            .stream(
                "D",
                json!({ "duplicate_window": 5_000_000_000_u64, "discard": "old", "max_msgs": 100 }),
            )
            .await;
        let mut settings = bench.settings("A");
        settings.set("dead_letter.subject", "d.letters");
        let checked = bench.check(&settings).await;
        checked.says("dead_letter_duplicate_window", "warning", &["5s", "1230s"]);
        checked.says("dead_letter_discarded", "warning", &["max_msgs 100"]);
        settings.set("dead_letter.subject", "nowhere.letters");
        let checked = bench.check(&settings).await;
        checked.says(
            "dead_letter_stream_missing",
            "refusal",
            &["nowhere.letters"],
        );
        assert_eq!(checked.code, Some(78));
        bench.stream("I", json!({ "retention": "interest" })).await;
        settings.set("dead_letter.subject", "i.letters");
        bench
            .check(&settings)
            .await
            .says("dead_letter_stream_refused", "refusal", &["interest"]);
    })
    .await;
}

#[tokio::test]
async fn a_server_that_is_not_there() {
    let mut bench = Bench::start(ServerKind::New).await;
    bench.server.stop().await;
    let ran = bench
        .run(&bench.settings("A"), &["check", "--connect"])
        .await;
    assert_eq!((ran.code, ran.text().as_str()), (Some(69), ""), "{ran:?}");
}

#[tokio::test]
async fn a_stream_that_cannot_take_or_keep_every_letter() {
    on_both(async |kind| {
        let bench = Bench::start(kind).await;
        bench.stream("A", json!({})).await;
        bench.durable("A", "w", json!({})).await;
        for (name, change) in [
            ("Q", json!({ "retention": "workqueue" })),
            ("S", json!({ "max_msg_size": 1000 })),
            ("F", json!({ "max_msgs": 10, "discard": "new" })),
            ("P", json!({ "max_msgs_per_subject": 5 })),
            ("N", json!({ "no_ack": true })),
            ("X", json!({ "sealed": false })),
            ("V", json!({ "storage": "memory" })),
        ] {
            bench.stream(name, change).await;
        }
        bench.client.publish_many("f.letters", small(9)).await;
        let sealed = json!({ "name": "X", "subjects": ["x.>"], "retention": "limits", "storage": "file", "sealed": true });
        bench.client.api("STREAM.UPDATE.X", &sealed).await;
        let mirror = json!({ "name": "M", "mirror": { "name": "DLQ" }, "storage": "file" });
        bench.client.create_stream(&mirror).await;
        let mut settings = bench.settings("A");
        if kind == ServerKind::New {
            bench.stream("W", json!({ "persist_mode": "async" })).await;
            settings.set("dead_letter.subject", "w.letters");
            bench.check(&settings).await.says("dead_letter_volatile", "warning", &["persist_mode async"]);
        }
        for (subject, code, level, words) in [
            ("q.letters", "dead_letter_work_queue", "warning", &["Q is a work queue"][..]),
            ("s.letters", "dead_letter_too_large", "warning", &["max_msg_size", "1000 bytes"]),
            ("f.letters", "dead_letter_nearly_full", "warning", &["90 % full", "9 of max_msgs 10"]),
            ("p.letters", "dead_letter_discarded", "warning", &["5 messages of a subject"]),
            ("v.letters", "dead_letter_volatile", "warning", &["in memory"]),
            ("n.letters", "dead_letter_stream_refused", "refusal", &["no_ack"]),
            ("x.letters", "dead_letter_stream_refused", "refusal", &["sealed"]),
        ] {
            settings.set("dead_letter.subject", subject);
            bench.both_say(&settings, code, level, words).await;
        }
        settings.set("dead_letter.subject", "dlq.w").set("dead_letter.stream", "M");
        let mirrored = bench.check(&settings).await;
        mirrored.says("dead_letter_stream_refused", "refusal", &["stream is M", "captured by DLQ"]);
    })
    .await;
}

#[tokio::test]
async fn omitted_parts_of_a_letter_are_lost_on_a_work_queue() {
    let bench = Bench::start(ServerKind::New).await;
    bench.stream("A", json!({ "retention": "workqueue" })).await;
    bench.durable("A", "w", json!({})).await;
    let mut settings = bench.settings("A");
    bench
        .check(&settings)
        .await
        .is_silent_about("dead_letter_only_copy");
    settings.set("dead_letter.include_headers", false);
    bench
        .check(&settings)
        .await
        .says("dead_letter_only_copy", "warning", &["include_headers"]);
    settings.set("dead_letter.include_payload", false);
    let refused = bench.check(&settings).await;
    refused.says(
        "dead_letter_only_copy",
        "refusal",
        &["include_payload", "stream A deletes"],
    );
    assert_eq!(refused.code, Some(78));
    bench.stream("B", json!({})).await;
    bench.durable("B", "w", json!({})).await;
    settings.set("consumer.stream", "B");
    bench
        .check(&settings)
        .await
        .is_silent_about("dead_letter_only_copy");
}
