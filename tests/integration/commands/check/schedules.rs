//! Schedules (`Nats-Schedule`) on streams that delete acknowledged messages: the daemon must not acknowledge them.

use async_nats::HeaderMap;
use jetsink_harness::{Daemon, Sandbox, ServerKind, ensure, eventually, sequences};
use serde_json::json;

/// Publishes a schedule by which the server publishes a message to `target` every second.
async fn schedule(sandbox: &Sandbox, subject: &str, target: &str) -> u64 {
    let mut headers = HeaderMap::new();
    headers.insert("Nats-Schedule", "@every 1s");
    headers.insert("Nats-Schedule-Target", target);
    sandbox
        .client
        .publish_with(subject, headers, "remind them")
        .await
}

async fn is_stored(sandbox: &Sandbox, stream: &str, sequence: u64) -> bool {
    sandbox.client.message(stream, sequence).await.is_some()
}

#[tokio::test]
async fn a_durable_that_would_acknowledge_schedules_is_refused_before_anything_is_pulled() {
    let sandbox = Sandbox::start(ServerKind::New).await;
    for (stream, retention) in [("Q", "workqueue"), ("I", "interest")] {
        sandbox
            .stream(
                stream,
                json!({ "retention": retention, "allow_msg_schedules": true }),
            )
            .await;
        let mut settings = sandbox.settings(stream);
        let words = ["every subject", "never fires", "consumer.filter_subjects"];
        sandbox
            .both_say(&settings, "schedule_removed", "refusal", &words)
            .await;
        // If the filter leaves out some subjects, the check assumes that schedules have these subjects, until it finds one that
        // the filter matches.
        let later = format!("{}.later", stream.to_lowercase());
        sandbox
            .durable(stream, "w", json!({ "filter_subject": later }))
            .await;
        settings.set("consumer.filter_subjects", vec![later.clone()]);
        sandbox
            .check(&settings)
            .await
            .is_silent_about("schedule_removed");
        let sequence = schedule(&sandbox, &later, &format!("{}.now", stream.to_lowercase())).await;
        let words = [later.as_str(), "is a schedule", "never fires"];
        sandbox
            .both_say(&settings, "schedule_removed", "refusal", &words)
            .await;
        assert!(is_stored(&sandbox, stream, sequence).await);
    }
    sandbox
        .stream("L", json!({ "allow_msg_schedules": true }))
        .await;
    sandbox.check(&sandbox.settings("L")).await.is_healthy();
}

#[tokio::test]
async fn schedules_beside_the_filter_fire_and_one_that_comes_in_later_is_left_alone() {
    let sandbox = Sandbox::start(ServerKind::New).await;
    sandbox
        .stream(
            "Q",
            json!({ "retention": "workqueue", "allow_msg_schedules": true }),
        )
        .await;
    sandbox
        .durable("Q", "w", json!({ "filter_subject": "q.now" }))
        .await;
    let beside = schedule(&sandbox, "q.later", "q.now").await;
    let mut settings = sandbox.settings("Q");
    settings
        .set("consumer.filter_subjects", vec!["q.now"])
        .set("consumer.expires", "1s");
    sandbox.check(&settings).await.is_healthy();
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    eventually("the schedule has fired twice", async || {
        let found = sequences(&sandbox.sink());
        ensure(found.len() > 1, daemon.log())
    })
    .await;
    assert!(is_stored(&sandbox, "Q", beside).await);
    let within = schedule(&sandbox, "q.now", "q.other").await;
    daemon.not_ready_because("is a schedule").await;
    daemon.not_ready_because("consumer_unbound").await;
    assert!(
        is_stored(&sandbox, "Q", within).await && !sequences(&sandbox.sink()).contains(&within)
    );
    sandbox.client.delete_many("Q", &[within]).await;
    daemon.ready().await;
    daemon.stop().await;
}
