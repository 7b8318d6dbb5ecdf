//! Other consumers of the stream: some keep its messages from being deleted, some share it. And messages that no consumer gets.

use jetsink_harness::{Sandbox, ServerKind, ensure, eventually, holds_until, on_both, small};
use serde_json::json;

#[tokio::test]
async fn a_sibling_that_works_is_left_alone_and_one_that_never_acknowledges_is_named() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox
            .stream("I", json!({ "retention": "interest" }))
            .await;
        sandbox.durable("I", "w", json!({})).await;
        sandbox
            .durable("I", "busy", json!({ "ack_wait": 60_000_000_000_u64 }))
            .await;
        sandbox.client.publish_many("i.x", small(5)).await;
        sandbox.pull("I", "w", Some("+ACK")).await;
        // Consumer `busy` has all messages in memory, and no pull waits at the server.
        sandbox.pull("I", "busy", None).await;
        sandbox
            .check(&sandbox.settings("I"))
            .await
            .is_silent_about("stalled_consumer");

        sandbox
            .stream("N", json!({ "retention": "interest" }))
            .await;
        sandbox.durable("N", "w", json!({})).await;
        sandbox
            .durable("N", "deaf", json!({ "ack_wait": 1_000_000_000 }))
            .await;
        sandbox.client.publish_many("n.x", small(5)).await;
        sandbox.pull("N", "w", Some("+ACK")).await;
        eventually(
            "the server delivers the same messages again and again",
            async || {
                sandbox.pull("N", "deaf", None).await;
                let info = sandbox.client.consumer_info("N", "deaf").await;
                ensure(
                    info["delivered"]["consumer_seq"].as_u64() >= Some(20),
                    info.to_string(),
                )
            },
        )
        .await;
        let checked = sandbox.check(&sandbox.settings("N")).await;
        let costs = "its position and the 5 messages";
        checked.says(
            "stalled_consumer",
            "warning",
            &["deaf", "settled nothing", "the same messages again", costs],
        );
    })
    .await;
}

/// Pulls until the server has given up on all delivered messages except `kept` of them.
async fn exhaust(sandbox: &Sandbox, stream: &str, kept: u64) {
    eventually("the server gives up on them", async || {
        sandbox.pull(stream, "w", None).await;
        let info = sandbox.client.consumer_info(stream, "w").await;
        ensure(info["num_ack_pending"] == kept, info.to_string())
    })
    .await;
}

#[tokio::test]
async fn exhausted_messages_are_found_among_others() {
    // Only on the new server: 2.9 has no list of filters, and forgets exhausted messages of an interest stream.
    let sandbox = Sandbox::start(ServerKind::New).await;
    let limited = json!({ "max_deliver": 1, "ack_wait": 300_000_000 });
    // On an interest stream, after another consumer has settled the messages.
    sandbox
        .stream("I", json!({ "retention": "interest" }))
        .await;
    sandbox.durable("I", "w", limited.clone()).await;
    sandbox.durable("I", "other", json!({})).await;
    sandbox.client.publish_many("i.x", small(3)).await;
    sandbox.pull("I", "w", None).await;
    exhaust(&sandbox, "I", 0).await;
    sandbox
        .check(&sandbox.settings("I"))
        .await
        .is_silent_about("interest_exhausted");
    sandbox.pull("I", "other", Some("+ACK")).await;
    let checked = sandbox.check(&sandbox.settings("I")).await;
    checked.says(
        "interest_exhausted",
        "warning",
        &["3 messages of stream I", "sequences 1, 2, 3"],
    );
    // On a work queue with two filters, after many messages of another consumer.
    sandbox
        .stream("Q", json!({ "retention": "workqueue" }))
        .await;
    let mut filtered = limited;
    filtered["filter_subjects"] = json!(["q.a", "q.b"]);
    sandbox.durable("Q", "w", filtered).await;
    sandbox
        .durable("Q", "other", json!({ "filter_subject": "q.c" }))
        .await;
    sandbox.client.publish_many("q.c", small(60)).await;
    sandbox.client.publish_many("q.a", small(1)).await;
    sandbox.client.publish_many("q.b", small(1)).await;
    sandbox.pull("Q", "w", None).await;
    exhaust(&sandbox, "Q", 0).await;
    let checked = sandbox.check(&sandbox.settings("Q")).await;
    checked.says(
        "work_queue_exhausted",
        "warning",
        &["2 messages of stream Q", "sequences 61, 62"],
    );
}

#[tokio::test]
async fn a_slow_delivery_does_not_hide_what_is_exhausted() {
    let sandbox = Sandbox::start(ServerKind::New).await;
    sandbox
        .stream("Q", json!({ "retention": "workqueue" }))
        .await;
    sandbox
        .durable(
            "Q",
            "w",
            json!({ "max_deliver": 1, "ack_wait": 8_000_000_000_u64 }),
        )
        .await;
    sandbox.client.publish_many("q.x", small(4)).await;
    sandbox.pull("Q", "w", None).await;
    // A client still works on the first message, and sends in-progress for it.
    let first = "$JS.ACK.Q.w.1.1.1.1.0";
    eventually("the server gives up on the others", async || {
        sandbox
            .client
            .core()
            .request(first, "+WPI".into())
            .await
            .unwrap();
        let info = sandbox.client.consumer_info("Q", "w").await;
        ensure(info["num_ack_pending"] == 1, info.to_string())
    })
    .await;
    // On a busy machine the check takes longer than the ack wait.
    let settings = sandbox.settings("Q");
    let checking = sandbox.check(&settings);
    let checked = holds_until(checking, "the server takes in-progress", async || {
        let extended = sandbox.client.core().request(first, "+WPI".into()).await;
        extended.map(drop).map_err(|error| error.to_string())
    })
    .await;
    checked.says(
        "work_queue_exhausted",
        "warning",
        &["3 messages of stream Q", "1 of those sequences"],
    );
}

#[tokio::test]
async fn a_stream_that_is_shared_out_as_advised_is_healthy() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        for (stream, retention) in [("Q", "workqueue"), ("I", "interest")] {
            let name = stream.to_lowercase();
            sandbox
                .stream(stream, json!({ "retention": retention }))
                .await;
            sandbox
                .durable(
                    stream,
                    "w",
                    json!({ "filter_subject": format!("{name}.eu.>") }),
                )
                .await;
            sandbox
                .durable(
                    stream,
                    "us",
                    json!({ "filter_subject": format!("{name}.us.>") }),
                )
                .await;
            sandbox.check(&sandbox.settings(stream)).await.is_healthy();
        }
        sandbox.client.publish_many("q.asia.x", small(2)).await;
        let checked = sandbox.check(&sandbox.settings("Q")).await;
        checked.says(
            "work_queue_subject_unwanted",
            "warning",
            &["q.asia.x", "oldest message 1"],
        );
    })
    .await;
}

#[tokio::test]
async fn earlier_publishes_are_gone_only_if_there_were_any() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox
            .stream("I", json!({ "retention": "interest" }))
            .await;
        sandbox.durable("I", "w", json!({})).await;
        sandbox.check(&sandbox.settings("I")).await.is_healthy();
        sandbox.client.publish_many("i.x", small(5)).await;
        sandbox.check(&sandbox.settings("I")).await.is_healthy();
        let mut later = sandbox.settings("I");
        later
            .set("consumer.durable", "later")
            .set("consumer.mode", "create_if_missing");
        let checked = sandbox.check(&later).await;
        checked.says(
            "interest_new_durable",
            "warning",
            &["later is still to be created", "sequence 5"],
        );
        checked.is_silent_about("not_seen");
    })
    .await;
}
