//! Interest and work-queue streams.

use jetsink_harness::{Sandbox, ensure, eventually, on_both, small};
use serde_json::json;

#[tokio::test]
async fn a_healthy_set_up_prints_facts_only() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox.stream("A", json!({ "max_msgs": 1000 })).await;
        sandbox.durable("A", "w", json!({})).await;
        sandbox.client.publish_many("a.x", small(20)).await;
        sandbox.pull("A", "w", Some("+ACK")).await;
        let before = sandbox.client.consumer_info("A", "w").await;
        let checked = sandbox.check(&sandbox.settings("A")).await;
        checked.is_healthy();
        checked.says(
            "stream_state",
            "info",
            &[
                "limits retention",
                "2 % of max_msgs",
                "20 messages",
                "from sequence 1 to 20",
            ],
        );
        checked.says("dead_letter_stream", "info", &["DLQ", "0 stored"]);
        let after = sandbox.client.consumer_info("A", "w").await;
        for field in [
            "delivered",
            "ack_floor",
            "num_ack_pending",
            "num_pending",
            "config",
        ] {
            assert_eq!(before[field], after[field], "the check changes nothing");
        }
        assert_eq!(
            sandbox.client.stream_info("DLQ").await["state"]["messages"],
            0
        );
        let text = sandbox
            .run(&sandbox.settings("A"), &["check", "--connect"])
            .await
            .assert_success()
            .text();
        assert!(
            text.contains("info stream_state: stream A")
                && text.ends_with("0 refusals, 0 warnings\n"),
            "{text}"
        );
    })
    .await;
}

#[tokio::test]
async fn interest_that_nobody_else_has_and_a_durable_of_today() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox
            .stream("I", json!({ "retention": "interest" }))
            .await;
        sandbox.client.publish_many("i.x", small(3)).await;
        let mut settings = sandbox.settings("I");
        settings.set("consumer.mode", "create_if_missing");
        let checked = sandbox.check(&settings).await;
        checked.says(
            "interest_without_consumer",
            "warning",
            &["confirmed and not stored", "last sequence 3, 0 stored"],
        );
        checked.says("durable_to_be_created", "info", &["w"]);
        assert_eq!(checked.code, Some(2));
        sandbox
            .durable("I", "w", json!({ "filter_subject": "i.a" }))
            .await;
        let checked = sandbox.check(&settings).await;
        checked.says("interest_sole_consumer", "info", &["not stored"]);
        checked.says(
            "interest_new_durable",
            "warning",
            &["not reach it", "sequence 3"],
        );
        checked.says("interest_subject_unwanted", "warning", &["i.>", "i.a"]);
    })
    .await;
}

#[tokio::test]
async fn a_stalled_consumer_that_keeps_an_interest_stream_full() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox
            .stream("I", json!({ "retention": "interest" }))
            .await;
        sandbox.durable("I", "w", json!({})).await;
        sandbox.durable("I", "lazy", json!({})).await;
        sandbox.client.publish_many("i.x", small(7)).await;
        assert_eq!(sandbox.pull("I", "w", Some("+ACK")).await, 7);
        let checked = sandbox.check(&sandbox.settings("I")).await;
        checked.says(
            "stalled_consumer",
            "warning",
            &["lazy", "ack floor is 0", "7 pending", "nobody pulls"],
        );
    })
    .await;
}

#[tokio::test]
async fn messages_of_a_work_queue_that_have_exhausted_max_deliver() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox
            .stream("Q", json!({ "retention": "workqueue" }))
            .await;
        sandbox
            .durable(
                "Q",
                "w",
                json!({ "max_deliver": 1, "ack_wait": 300_000_000 }),
            )
            .await;
        sandbox.client.publish_many("q.x", small(4)).await;
        assert_eq!(sandbox.pull("Q", "w", None).await, 4);
        eventually("the server gives up on them", async || {
            // An old server gives up on messages only when a client pulls.
            sandbox.pull("Q", "w", None).await;
            let info = sandbox.client.consumer_info("Q", "w").await;
            ensure(info["num_ack_pending"] == 0, info.to_string())
        })
        .await;
        let checked = sandbox.check(&sandbox.settings("Q")).await;
        checked.says(
            "work_queue_max_deliver",
            "warning",
            &["max_deliver = 1", "stays on the stream"],
        );
        checked.says(
            "work_queue_exhausted",
            "warning",
            &["4 messages of stream Q", "sequences 1, 2, 3, 4"],
        );
        assert_eq!(
            sandbox.client.stream_info("Q").await["state"]["messages"],
            4
        );
    })
    .await;
}

#[tokio::test]
async fn filters_of_a_work_queue_that_overlap_or_leave_something_out() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox
            .stream("Q", json!({ "retention": "workqueue" }))
            .await;
        sandbox
            .durable("Q", "other", json!({ "filter_subject": "q.a.*" }))
            .await;
        let mut settings = sandbox.settings("Q");
        settings
            .set("consumer.mode", "create_if_missing")
            .set("consumer.filter_subjects", vec!["q.a.>"]);
        let checked = sandbox.check(&settings).await;
        checked.says(
            "work_queue_overlap",
            "refusal",
            &["q.a.>", "q.a.*", "other"],
        );
        checked.says(
            "work_queue_subject_unwanted",
            "warning",
            &["q.>", "never deleted"],
        );
        assert_eq!(checked.code, Some(78));
    })
    .await;
}
