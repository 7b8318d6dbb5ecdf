//! `jetsink consumer plan` and `show` print the differences and change nothing.

use jetsink_harness::{ServerKind, on_both};
use serde_json::json;

use super::{answered, command, config, in_the_middle, prepared, said, standing};

#[tokio::test]
async fn a_plan_says_field_by_field_what_would_change_and_changes_nothing() {
    on_both(async |kind| {
        let (sandbox, mut settings) = prepared(kind).await;
        sandbox.durable("A", "w", json!({ "ack_wait": 60_000_000_000_u64, "description": "theirs" })).await;
        in_the_middle(&sandbox).await;
        let before = (config(&sandbox).await, standing(&sandbox).await);
        let (code, plan) = answered(&sandbox, &settings, &["plan"]).await;
        assert_eq!((code, &plan["changes"], &plan["refusals"]), (Some(0), &json!(0), &json!(0)), "{plan:#}");
        settings.set("consumer.ack_wait", "90s").set("consumer.max_deliver", -1);
        let (code, plan) = answered(&sandbox, &settings, &["plan"]).await;
        assert_eq!((code, &plan["changes"]), (Some(2), &json!(1)), "{plan:#}");
        assert_eq!(said(&plan, "ack_wait").unwrap(), ("change".into(), json!("60s"), json!("90s")));
        assert_eq!(said(&plan, "max_deliver").unwrap().0, "same");
        assert_eq!(said(&plan, "description").unwrap(), ("kept".into(), json!("theirs"), json!(null)));
        settings.set("consumer.deliver_policy", "new");
        let (code, plan) = answered(&sandbox, &settings, &["plan"]).await;
        assert_eq!((code, &plan["refusals"]), (Some(78), &json!(1)), "{plan:#}");
        assert_eq!(said(&plan, "deliver_policy").unwrap().0, "loses_position");
        let text = command(&sandbox, &settings, &["plan"]).await.text();
        for line in [
            "durable w of stream A",
            "  refused  deliver_policy: the server has all, the file says new: the start of a durable",
            "  change   ack_wait: 60s -> 90s",
            "  kept     description: theirs",
            "1 change, 1 refused: nothing will be changed",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
        assert_eq!((config(&sandbox).await, standing(&sandbox).await), before);
    })
    .await;
}

#[tokio::test]
async fn a_plan_promises_nothing_that_the_server_would_refuse() {
    let (sandbox, mut settings) = prepared(ServerKind::New).await;
    sandbox
        .stream("Q", json!({ "retention": "workqueue" }))
        .await;
    sandbox
        .durable("Q", "other", json!({ "filter_subject": "q.a" }))
        .await;
    settings
        .set("consumer.stream", "Q")
        .set("consumer.filter_subjects", vec!["q.>"]);
    for words in [&["plan"][..], &["apply", "--yes"]] {
        let (code, plan) = answered(&sandbox, &settings, words).await;
        assert_eq!(code, Some(78), "{plan:#}");
        assert_eq!(
            said(&plan, "work_queue_overlap").unwrap().0,
            "refused_by_server"
        );
    }
    let text = command(&sandbox, &settings, &["plan"]).await.text();
    assert!(
        text.contains("q.>")
            && text.contains("consumer other")
            && !text.contains("would be created")
    );
    settings.set("consumer.filter_subjects", vec!["q.b"]);
    assert_eq!(answered(&sandbox, &settings, &["plan"]).await.0, Some(2));
}

#[tokio::test]
async fn show_gives_everything_the_server_has_and_where_it_stands() {
    on_both(async |kind| {
        let (sandbox, settings) = prepared(kind).await;
        let missing = command(&sandbox, &settings, &["show"]).await;
        assert_eq!(missing.code, Some(69), "{missing:?}");
        sandbox
            .durable(
                "A",
                "w",
                json!({ "ack_wait": 60_000_000_000_u64, "sample_freq": "10%" }),
            )
            .await;
        in_the_middle(&sandbox).await;
        let (code, shown) = answered(&sandbox, &settings, &["show"]).await;
        assert_eq!((code, &shown["config"]), (Some(0), &config(&sandbox).await));
        for (field, value) in [
            ("stream", json!("A")),
            ("stream_name", json!("A")),
            ("durable", json!("w")),
            ("name", json!("w")),
            ("paused", json!(false)),
        ] {
            assert_eq!(shown[field], value, "{field}");
        }
        assert_eq!(
            (&shown["num_ack_pending"], &shown["num_pending"]),
            (&json!(2), &json!(4))
        );
        assert_eq!(
            (
                &shown["delivered"]["stream_seq"],
                &shown["ack_floor"]["stream_seq"]
            ),
            (&json!(5), &json!(3))
        );
        let text = command(&sandbox, &settings, &["show"])
            .await
            .assert_success()
            .text();
        for line in [
            "  ack_wait: 60s",
            "  sample_freq: 10%",
            "delivered up to sequence 5, ack floor 3; 4 pending, 2 not settled",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
    })
    .await;
}

#[tokio::test]
async fn missing_resource_is_reported_with_an_exit_code() {
    let (mut sandbox, mut settings) = prepared(ServerKind::New).await;
    let (code, plan) = answered(&sandbox, &settings, &["plan"]).await;
    assert_eq!(
        (code, &plan["exists"]),
        (Some(2), &json!(false)),
        "{plan:#}"
    );
    settings.set("consumer.mode", "bind");
    let ran = command(&sandbox, &settings, &["plan"]).await;
    assert!(
        ran.code == Some(69) && ran.err.contains("creates none"),
        "{ran:?}"
    );
    let ran = command(&sandbox, &settings, &["apply", "--yes"]).await;
    assert!(
        ran.code == Some(69) && ran.err.contains("creates none"),
        "{ran:?}"
    );
    settings.set("consumer.stream", "NOWHERE");
    let ran = command(&sandbox, &settings, &["plan"]).await;
    assert!(
        ran.code == Some(69) && ran.err.contains("stream NOWHERE does not exist"),
        "{ran:?}"
    );
    sandbox.server.stop().await;
    let ran = command(&sandbox, &settings, &["plan"]).await;
    assert_eq!(ran.code, Some(69), "{ran:?}");
}

#[tokio::test]
async fn the_check_says_what_the_daemon_will_change() {
    let (sandbox, mut settings) = prepared(ServerKind::New).await;
    sandbox
        .durable(
            "A",
            "w",
            json!({ "inactive_threshold": 300_000_000_000_u64 }),
        )
        .await;
    settings
        .set("consumer.ack_wait", "40s")
        .set("dead_letter.stream", "DLQ");
    let checked = sandbox.check(&settings).await;
    checked.says(
        "durable_differs",
        "refusal",
        &["ack_wait", "600s", "40s", "jetsink consumer plan"],
    );
    checked.says(
        "inactive_threshold",
        "warning",
        &["300s", "jetsink consumer apply"],
    );
    assert_eq!(checked.code, Some(78));
    settings.set("consumer.apply", true);
    let checked = sandbox.check(&settings).await;
    checked.says("durable_to_be_changed", "info", &["ack_wait: 600s -> 40s"]);
    checked.says(
        "durable_to_be_changed",
        "info",
        &["inactive_threshold: 300s -> none"],
    );
    checked.is_silent_about("durable_differs");
    checked.is_healthy();
    settings.set("consumer.deliver_policy", "new");
    sandbox.check(&settings).await.says(
        "durable_differs",
        "refusal",
        &["deliver_policy", "all", "new"],
    );
}
