//! The dead-letter stream.

use jetsink_harness::{Sandbox, ServerKind, on_both, small};
use serde_json::json;

#[tokio::test]
async fn a_stream_that_forgets_repeats_or_is_not_there() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox.stream("A", json!({})).await;
        sandbox.durable("A", "w", json!({})).await;
        sandbox
            .stream(
                "D",
                json!({ "duplicate_window": 5_000_000_000_u64, "discard": "old", "max_msgs": 100 }),
            )
            .await;
        let mut settings = sandbox.settings("A");
        settings.set("dead_letter.subject", "d.letters");
        let checked = sandbox.check(&settings).await;
        checked.says("dead_letter_duplicate_window", "warning", &["5s", "1230s"]);
        checked.says("dead_letter_discarded", "warning", &["max_msgs 100"]);
        settings.set("dead_letter.subject", "nowhere.letters");
        let checked = sandbox.check(&settings).await;
        checked.says(
            "dead_letter_stream_missing",
            "refusal",
            &["nowhere.letters"],
        );
        assert_eq!(checked.code, Some(78));
        sandbox
            .stream("I", json!({ "retention": "interest" }))
            .await;
        settings.set("dead_letter.subject", "i.letters");
        sandbox
            .check(&settings)
            .await
            .says("dead_letter_stream_refused", "refusal", &["interest"]);
    })
    .await;
}

#[tokio::test]
async fn a_server_that_is_not_there() {
    let mut sandbox = Sandbox::start(ServerKind::New).await;
    sandbox.server.stop().await;
    let ran = sandbox
        .run(&sandbox.settings("A"), &["check", "--connect"])
        .await;
    assert_eq!((ran.code, ran.text().as_str()), (Some(69), ""), "{ran:?}");
}

#[tokio::test]
async fn a_stream_that_cannot_take_or_keep_every_letter() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox.stream("A", json!({})).await;
        sandbox.durable("A", "w", json!({})).await;
        for (name, change) in [
            ("Q", json!({ "retention": "workqueue" })),
            ("S", json!({ "max_msg_size": 1000 })),
            ("F", json!({ "max_msgs": 10, "discard": "new" })),
            ("P", json!({ "max_msgs_per_subject": 5 })),
            ("N", json!({ "no_ack": true })),
            ("X", json!({ "sealed": false })),
            ("V", json!({ "storage": "memory" })),
        ] {
            sandbox.stream(name, change).await;
        }
        sandbox.client.publish_many("f.letters", small(9)).await;
        let sealed = json!({ "name": "X", "subjects": ["x.>"], "retention": "limits", "storage": "file", "sealed": true });
        sandbox.client.api("STREAM.UPDATE.X", &sealed).await;
        let mirror = json!({ "name": "M", "mirror": { "name": "DLQ" }, "storage": "file" });
        sandbox.client.create_stream(&mirror).await;
        let mut settings = sandbox.settings("A");
        if kind == ServerKind::New {
            sandbox.stream("W", json!({ "persist_mode": "async" })).await;
            settings.set("dead_letter.subject", "w.letters");
            sandbox.check(&settings).await.says("dead_letter_volatile", "warning", &["persist_mode async"]);
        }
        for (subject, code, level, words) in [
            ("q.letters", "dead_letter_work_queue", "warning", &["Q is a work queue"][..]),
            ("s.letters", "dead_letter_too_large", "warning", &["max_msg_size", "1000 bytes"]),
            ("f.letters", "dead_letter_nearly_full", "warning", &["90 % full", "9 of max_msgs 10"]),
            ("p.letters", "dead_letter_discarded", "warning", &["max_msgs_per_subject 5"]),
            ("v.letters", "dead_letter_volatile", "refusal", &["in memory", "letters_in_memory"]),
            ("n.letters", "dead_letter_stream_refused", "refusal", &["no_ack"]),
            ("x.letters", "dead_letter_stream_refused", "refusal", &["sealed"]),
        ] {
            settings.set("dead_letter.subject", subject);
            sandbox.both_say(&settings, code, level, words).await;
        }
        settings.set("dead_letter.subject", "dlq.w").set("dead_letter.stream", "M");
        let mirrored = sandbox.check(&settings).await;
        mirrored.says("dead_letter_stream_refused", "refusal", &["stream is M", "captured by DLQ"]);
    })
    .await;
}

#[tokio::test]
async fn the_only_copy_of_a_message_on_disk_never_moves_into_memory() {
    let sandbox = Sandbox::start(ServerKind::New).await;
    sandbox.stream("V", json!({ "storage": "memory" })).await;
    for (name, storage, code, level) in [
        ("A", "file", "dead_letter_stream_refused", "refusal"),
        ("B", "memory", "dead_letter_volatile", "warning"),
    ] {
        let work_queue = json!({ "retention": "workqueue", "storage": storage });
        sandbox.stream(name, work_queue).await;
        sandbox.durable(name, "w", json!({})).await;
        let mut settings = sandbox.settings(name);
        settings.set("dead_letter.subject", "v.letters");
        sandbox
            .both_say(&settings, code, level, &["in memory"])
            .await;
    }
}

#[tokio::test]
async fn omitted_parts_of_a_letter_are_lost_on_a_work_queue() {
    let sandbox = Sandbox::start(ServerKind::New).await;
    sandbox
        .stream("A", json!({ "retention": "workqueue" }))
        .await;
    sandbox.durable("A", "w", json!({})).await;
    let mut settings = sandbox.settings("A");
    sandbox
        .check(&settings)
        .await
        .is_silent_about("dead_letter_only_copy");
    settings.set("dead_letter.include_headers", false);
    sandbox
        .check(&settings)
        .await
        .says("dead_letter_only_copy", "warning", &["include_headers"]);
    settings.set("dead_letter.include_payload", false);
    let refused = sandbox.check(&settings).await;
    refused.says(
        "dead_letter_only_copy",
        "refusal",
        &["include_payload", "stream A deletes"],
    );
    assert_eq!(refused.code, Some(78));
    sandbox.stream("B", json!({})).await;
    sandbox.durable("B", "w", json!({})).await;
    settings.set("consumer.stream", "B");
    sandbox
        .check(&settings)
        .await
        .is_silent_about("dead_letter_only_copy");
}
