//! The filters of an existing durable change only if no stored message would be skipped.

use std::time::Duration;

use futures_util::StreamExt as _;
use jetsink_harness::shell::assert_ended;
use jetsink_harness::{
    DEADLINE, Daemon, Proxy, Sandbox, ServerKind, Settings, ensure, eventually, on_both, sequences,
    small,
};
use serde_json::json;
use tokio::time::timeout;

use super::{answered, command, config, prepared, pull_exactly, standing};
use crate::commands::check::granted::restricted;

const MINUTE: u64 = 60_000_000_000;

/// `consumer apply` refuses with these words, and changes nothing.
async fn is_refused(sandbox: &Sandbox, settings: &Settings, words: &str) {
    let before = config(sandbox).await;
    let (code, plan) = answered(sandbox, settings, &["apply", "--yes"]).await;
    assert!(
        code == Some(78) && plan.to_string().contains(words),
        "{plan:#}"
    );
    assert_eq!(config(sandbox).await, before);
}

async fn sink_holds(sandbox: &Sandbox, expected: &[u64]) {
    eventually("the sink has the messages", async || {
        let found = sequences(&sandbox.sink());
        ensure(found == expected, format!("{found:?}"))
    })
    .await;
}

#[tokio::test]
async fn the_daemon_adds_a_subject_and_gets_the_messages_of_both() {
    let (sandbox, mut settings) = prepared(ServerKind::New).await;
    sandbox
        .durable("A", "w", json!({ "filter_subject": "a.a" }))
        .await;
    sandbox.client.publish_many("a.a", small(3)).await;
    settings
        .set("consumer.apply", true)
        .set("consumer.filter_subjects", vec!["a.a", "a.b"]);
    sandbox
        .check(&settings)
        .await
        .says("durable_to_be_changed", "info", &["filter_subjects"]);
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    assert_eq!(
        config(&sandbox).await["filter_subjects"],
        json!(["a.a", "a.b"])
    );
    for subject in ["a.b", "a.c", "a.a"] {
        sandbox.client.publish(subject, "{}").await;
    }
    sink_holds(&sandbox, &[1, 2, 3, 4, 6]).await;
    assert!(!daemon.log().contains("ERROR"), "{}", daemon.log());
    daemon.stop().await;
}

#[tokio::test]
async fn a_deleted_filter_is_drift_of_an_own_durable_until_it_is_applied() {
    on_both(async |kind| {
        let (sandbox, mut settings) = prepared(kind).await;
        settings.set("consumer.filter_subjects", vec!["a.a"]);
        let (code, _) = answered(&sandbox, &settings, &["apply", "--yes"]).await;
        assert_eq!(code, Some(0));
        sandbox.client.publish("a.a", "{}").await;

        settings.unset("consumer.filter_subjects");
        let log = Daemon::start(&settings, &[]).refuses().await;
        assert!(log.contains("no filter"), "{log}");
        let report = sandbox.check(&settings).await;
        report.says("durable_differs", "refusal", &["filter_subjects"]);
        let (code, plan) = answered(&sandbox, &settings, &["apply", "--yes"]).await;
        assert_eq!(code, Some(0), "{plan:#}");

        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        sandbox.client.publish("a.b", "{}").await;
        sink_holds(&sandbox, &[1, 2]).await;
    })
    .await;
}

#[tokio::test]
async fn a_deleted_filter_is_not_applied_if_the_durable_has_passed_other_subjects() {
    let (sandbox, mut settings) = prepared(ServerKind::New).await;
    settings.set("consumer.filter_subjects", vec!["a.a"]);
    answered(&sandbox, &settings, &["apply", "--yes"]).await;
    sandbox.client.publish("a.b", "{}").await;
    settings.unset("consumer.filter_subjects");
    is_refused(&sandbox, &settings, "loses_position").await;
}

#[tokio::test]
async fn another_tools_durable_keeps_a_filter_that_the_file_does_not_name() {
    let (sandbox, settings) = prepared(ServerKind::New).await;
    sandbox
        .durable("A", "w", json!({ "filter_subject": "a.a" }))
        .await;
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    for subject in ["a.b", "a.a"] {
        sandbox.client.publish(subject, "{}").await;
    }
    sink_holds(&sandbox, &[2]).await;
}

#[tokio::test]
async fn a_subject_is_added_only_if_the_durable_has_passed_none_of_its_messages() {
    on_both(async |kind| {
        let (sandbox, mut settings) = prepared(kind).await;
        sandbox
            .durable(
                "A",
                "w",
                json!({ "filter_subject": "a.*", "ack_wait": MINUTE }),
            )
            .await;
        for subject in ["a.a", "a.a", "a.b.c", "a.a"] {
            sandbox.client.publish(subject, "{}").await;
        }
        pull_exactly(&sandbox, 3, Some("+ACK")).await;
        settings.set("consumer.filter_subjects", vec!["a.>"]);
        is_refused(&sandbox, &settings, "message 3 has an added subject").await;
        sandbox.client.delete_many("A", &[3]).await;
        sandbox.client.publish("a.c.d", "{}").await;
        // Only old servers report how far the durable has moved.
        if kind == ServerKind::New {
            is_refused(&sandbox, &settings, "message 5 has an added subject").await;
            sandbox.client.delete_many("A", &[5]).await;
        }
        let (code, plan) = answered(&sandbox, &settings, &["apply", "--yes"]).await;
        assert_eq!(
            (code, &plan["passed_over"]),
            (Some(0), &json!(false)),
            "{plan:#}"
        );
        assert_eq!(config(&sandbox).await["filter_subject"], "a.>");
        sandbox.client.publish("a.d.e", "{}").await;
        pull_exactly(
            &sandbox,
            if kind == ServerKind::New { 1 } else { 2 },
            Some("+ACK"),
        )
        .await;
    })
    .await;
}

/// While a pull waits, the server moves past messages that do not match, and its responses do not show it.
#[tokio::test]
async fn a_subject_that_a_waiting_daemon_has_passed_is_not_added() {
    let (sandbox, mut settings) = prepared(ServerKind::New).await;
    settings
        .set("consumer.filter_subjects", vec!["a.a"])
        .set("consumer.apply", true);
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    sandbox.client.publish("a.a", "{}").await;
    sandbox.client.publish_many("a.b", small(3)).await;
    sink_holds(&sandbox, &[1]).await;
    daemon.stop().await;
    settings.set("consumer.filter_subjects", vec!["a.a", "a.b"]);
    let passed = "message 2 has an added subject";
    let checked = sandbox.check(&settings).await;
    checked.says("durable_differs", "refusal", &[passed]);
    assert_ended(&sandbox.run(&settings, &["run"]).await, 78, passed);
    assert_eq!(config(&sandbox).await["filter_subject"], "a.a");
}

#[tokio::test]
async fn a_subject_is_removed_only_if_all_its_messages_are_settled() {
    on_both(async |kind| {
        let (sandbox, mut settings) = prepared(kind).await;
        sandbox
            .durable("A", "w", json!({ "ack_wait": MINUTE }))
            .await;
        settings.set("consumer.filter_subjects", vec!["a.a"]);
        sandbox.client.publish("a.b", "{}").await;
        is_refused(&sandbox, &settings, "message 1 has a removed subject").await;
        pull_exactly(&sandbox, 1, None).await;
        is_refused(&sandbox, &settings, "message 1 has a removed subject").await;
        sandbox
            .client
            .api("CONSUMER.DELETE.A.w", &json!(null))
            .await;
        sandbox
            .durable("A", "w", json!({ "ack_wait": MINUTE }))
            .await;
        pull_exactly(&sandbox, 1, Some("+ACK")).await;
        sandbox.client.publish_many("a.a", small(2)).await;
        command(&sandbox, &settings, &["apply", "--yes"])
            .await
            .assert_success();
        assert_eq!(config(&sandbox).await["filter_subject"], "a.a");
        sandbox.client.publish("a.b", "{}").await;
        pull_exactly(&sandbox, 2, Some("+ACK")).await;
    })
    .await;
}

#[tokio::test]
async fn an_old_server_gets_no_wildcard_for_a_plain_subject() {
    on_both(async |kind| {
        let (sandbox, mut settings) = prepared(kind).await;
        sandbox
            .durable("A", "w", json!({ "filter_subject": "a.a" }))
            .await;
        settings.set("consumer.filter_subjects", vec!["a.*"]);
        if kind == ServerKind::New {
            command(&sandbox, &settings, &["apply", "--yes"])
                .await
                .assert_success();
        } else {
            is_refused(&sandbox, &settings, "delivers nothing").await;
        }
        sandbox.client.publish_many("a.a", small(2)).await;
        pull_exactly(&sandbox, 2, Some("+ACK")).await;
    })
    .await;
}

#[tokio::test]
async fn several_filters_come_and_go_and_the_position_stays() {
    let (sandbox, mut settings) = prepared(ServerKind::New).await;
    sandbox
        .durable(
            "A",
            "w",
            json!({ "filter_subject": "a.a", "description": "theirs" }),
        )
        .await;
    sandbox.client.publish_many("a.a", small(3)).await;
    pull_exactly(&sandbox, 3, Some("+ACK")).await;
    let before = standing(&sandbox).await;
    for (filters, one, several) in [
        (vec!["a.a", "a.b"], json!(null), json!(["a.a", "a.b"])),
        (vec!["a.b"], json!("a.b"), json!(null)),
    ] {
        settings.set("consumer.filter_subjects", filters);
        command(&sandbox, &settings, &["apply", "--yes"])
            .await
            .assert_success();
        let now = config(&sandbox).await;
        assert_eq!(
            (&now["filter_subject"], &now["filter_subjects"]),
            (&one, &several)
        );
        assert_eq!(
            (&now["description"], &standing(&sandbox).await),
            (&json!("theirs"), &before)
        );
    }
}

#[tokio::test]
async fn a_change_that_cannot_be_checked_is_refused() {
    let (mut sandbox, mut settings) = prepared(ServerKind::New).await;
    sandbox
        .durable("A", "w", json!({ "filter_subject": "a.*" }))
        .await;
    sandbox.client.publish_many("a.a", small(150)).await;
    settings.set("consumer.filter_subjects", vec!["a.>"]);
    is_refused(&sandbox, &settings, "filters of its own").await;
    settings.set("consumer.filter_subjects", vec!["a.*", "a.b.>"]);
    assert_eq!(answered(&sandbox, &settings, &["plan"]).await.0, Some(2));
    let block = "permissions { publish { deny: [\"$JS.API.STREAM.MSG.GET.A\"] } }";
    restricted(&mut sandbox, &mut settings, block).await;
    is_refused(&sandbox, &settings, "STREAM.MSG.GET.A is denied").await;
}

#[tokio::test]
async fn a_message_that_arrives_during_the_change_is_named() {
    let (sandbox, mut settings) = prepared(ServerKind::New).await;
    sandbox
        .durable("A", "w", json!({ "filter_subject": "a.a" }))
        .await;
    let proxy = Proxy::start(sandbox.server.port()).await;
    // The delay leaves time to silence the proxy between the change and the second search.
    proxy.slow_down(Duration::from_millis(500));
    settings
        .set("nats.servers", vec![proxy.url()])
        .set("consumer.filter_subjects", vec!["a.a", "a.b"]);
    let mut requests = sandbox
        .client
        .core()
        .subscribe("$JS.API.CONSUMER.CREATE.A.w")
        .await
        .unwrap();
    sandbox.client.core().flush().await.unwrap();
    let publish_meanwhile = async {
        timeout(DEADLINE, requests.next()).await.unwrap();
        proxy.silence();
        sandbox.client.publish("a.b", "{}").await;
        proxy.open();
    };
    let apply = command(&sandbox, &settings, &["apply", "--yes", "--format", "json"]);
    let (ran, ()) = tokio::join!(apply, publish_meanwhile);
    let result: serde_json::Value = serde_json::from_slice(&ran.out).unwrap();
    assert_eq!(
        (ran.code, &result["passed_over"]),
        (Some(0), &json!(true)),
        "{ran:?}"
    );
    assert!(ran.err.contains("message 1 of an added subject"), "{ran:?}");
}
