//! More settings of `[dead_letter]`: subject tokens, redaction, the breaker, and pipelines that read each other's dead letters.

use async_nats::HeaderMap;
use jetsink_harness::{Daemon, RigPlan, ServerKind, ensure, holds_until, oversized, small};
use serde_json::json;

async fn letters_are_filed_and_redacted(kind: ServerKind) {
    // The source stream accepts the header `Nats-Rollup` from publishers.
    let mut plan = RigPlan::default().source("allow_rollup_hdrs", true);
    plan.server.kind = kind;
    let rig = plan.start().await;
    for (format, letters) in [("json", 1), ("original", 2)] {
        let mut settings = rig.settings_for_small();
        settings.set("dead_letter.format", format).set(
            "dead_letter.subject_tokens",
            vec!["stage", "reason", "consumer"],
        );
        let mut headers = HeaderMap::new();
        headers.append("authorization", "Bearer s3cret");
        headers.append("X-Trace", "t-1");
        // This text is a command of the protocol. It must arrive as data.
        headers.append("Nats-Rollup", "all");
        rig.client
            .publish_with("src.bad", headers, oversized(1).remove(0))
            .await;
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        rig.drained().await;
        let stored = rig.client.messages("DLQ").await;
        assert_eq!(stored.len(), letters, "{format}: nothing was rolled up");
        let letter = stored.last().unwrap();
        assert_eq!(letter.subject, "dlq.src.size.payload_too_large.w");
        let said = format!(
            "{} {}",
            letter.headers,
            String::from_utf8_lossy(&letter.payload)
        );
        assert!(!said.contains("s3cret"), "{said}");
        assert!(!daemon.log().contains("s3cret"));
        if format == "json" {
            let record = letter.json();
            assert_eq!(record["headers_redacted"], json!(["Authorization"]));
            assert_eq!(record["headers"]["authorization"], "[redacted by jetsink]");
            assert_eq!(record["headers"]["X-Trace"], "t-1");
        } else {
            assert_eq!(
                letter.header("Jetsink-Headers-Redacted"),
                Some("Authorization")
            );
        }
        daemon.stop().await;
    }
}

#[tokio::test]
async fn letters_are_filed_by_facts_and_carry_no_secret() {
    letters_are_filed_and_redacted(ServerKind::New).await;
}

#[tokio::test]
async fn letters_are_filed_by_facts_and_carry_no_secret_on_an_old_server() {
    letters_are_filed_and_redacted(ServerKind::Old).await;
}

#[tokio::test]
async fn the_only_copy_of_a_body_is_not_left_out_because_nobody_asks_for_it() {
    for retention in ["workqueue", "interest"] {
        let rig = RigPlan::unlimited_deliveries()
            .source("retention", retention)
            .start()
            .await;
        rig.client.publish_many("src.bad", oversized(1)).await;
        let mut settings = rig.settings_for_small();
        settings.set("dead_letter.include_payload", false);
        let log = Daemon::start(&settings, &[]).refuses().await;
        assert!(log.contains("stream SRC deletes settled messages"), "{log}");
        assert!(log.contains("dead_letter.allow_body_loss"), "{log}");
        assert_eq!(
            rig.client.stream_info("SRC").await["state"]["messages"],
            1,
            "{retention}"
        );
        settings.set("dead_letter.allow_body_loss", true);
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        rig.drained().await;
        daemon.stop().await;
        assert_eq!(rig.dead_letters().await, [1], "{retention}");
    }
}

#[tokio::test]
async fn a_stream_that_captures_only_some_of_the_subjects_is_refused() {
    let rig = RigPlan::default()
        .dead_letters("subjects", json!(["dlq.src.size.*"]))
        .start()
        .await;
    let mut settings = rig.settings_for_small();
    settings.set("dead_letter.subject_tokens", vec!["stage", "reason"]);
    let log = Daemon::start(&settings, &[]).refuses().await;
    assert!(log.contains("does not capture dlq.src."), "{log}");
}

#[tokio::test]
async fn a_source_stream_that_is_fed_with_dead_letters_is_refused() {
    let plan = RigPlan::default();
    let rig = plan.clone().start().await;
    let fed = plan.source("sources", json!([{ "name": "DLQ" }])).source;
    rig.client.update_stream(&fed).await;
    let log = Daemon::start(&rig.settings_for_small(), &[])
        .refuses()
        .await;
    assert!(log.contains("takes messages from DLQ"), "{log}");
}

#[tokio::test]
async fn two_pipelines_that_read_each_others_letters_stop_soon_and_say_so() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    rig.client
        .create_stream(&json!({ "name": "OTHER", "subjects": ["other.>"], "storage": "file" }))
        .await;
    let mut settings = rig.settings_for_small();
    settings
        .set("dead_letter.subject", "other.dlq")
        .set("dead_letter.stream", "OTHER");
    let mut first = Daemon::start(&settings, &[]);
    settings
        .set("consumer.stream", "OTHER")
        .set("consumer.durable", "o")
        .set("consumer.mode", "create_if_missing")
        .set("dead_letter.subject", "src.dlq")
        .set("dead_letter.stream", "SRC")
        .set(
            "sink.file.directory",
            rig.folder().join("other").to_str().unwrap(),
        );
    let mut second = Daemon::start(&settings, &[]);
    first.ready().await;
    second.ready().await;
    rig.client.publish_many("src.bad", oversized(1)).await;
    second
        .not_ready_because("dead letters of durable w of stream SRC come to durable o")
        .await;
    let good = rig.client.publish_many("src.good", small(5)).await;
    rig.sink_holds(&good).await;
    second
        .counts_again(
            "jetsink_dead_letter_publish_failures_total",
            &["kind=\"comes_back\""],
            1,
        )
        .await;
    assert_eq!(
        rig.client.stream_info("OTHER").await["state"]["messages"],
        2,
        "no letter is added"
    );
    first.stop().await;
    let metrics = second.metrics().await.unwrap();
    assert!(
        metrics.sum(
            "jetsink_dead_letter_publish_failures_total",
            &["kind=\"comes_back\""]
        ) >= 1.0
    );
    second.stop().await;
}

async fn a_bad_deploy_is_held(kind: ServerKind) {
    let mut plan = RigPlan::redelivering();
    plan.server.kind = kind;
    let rig = plan.start().await;
    let mut settings = rig.settings_for_small();
    settings
        .set("delivery.watch_interval", "1s")
        .set("dead_letter.breaker.rejected", 3)
        .set("dead_letter.breaker.of", 5);
    let good = rig.client.publish_many("src.good", small(5)).await;
    rig.client.publish_many("src.bad", oversized(20)).await;
    let mut daemon = Daemon::start(&settings, &[]);
    rig.sink_holds(&good).await;
    daemon.not_ready_because("too_many_rejections").await;
    holds_until(
        daemon.reads_stream(9),
        "the breaker is open, with at most three letters",
        async || {
            let letters = rig.client.stream_info("DLQ").await["state"]["messages"].clone();
            let seen = daemon.readiness().await?;
            let holds = seen.body.contains("too_many_rejections");
            ensure(
                letters.as_u64() <= Some(3) && holds,
                format!("{letters} {seen:?}"),
            )
        },
    )
    .await;
    let metrics = daemon.metrics().await.unwrap();
    assert_eq!(metrics.sum("jetsink_breaker_trips_total", &[]), 1.0);
    assert!(metrics.sum("jetsink_withheld_messages", &[]) >= 1.0);
    assert!(daemon.log().contains("too_many_rejections"));
    daemon.stop().await;
    // Batches are checked side by side, so any three of the bad messages can be the first.
    let letters = rig.dead_letters().await;
    assert!(
        letters.len() == 3 && letters.iter().all(|sequence| (6..=25).contains(sequence)),
        "{letters:?}"
    );
    settings.unset("dead_letter.breaker");
    let mut daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    daemon.ready().await;
    assert_eq!(
        rig.dead_letters().await,
        (6..=25).collect::<Vec<_>>(),
        "each once"
    );
    daemon.stop().await;
}

#[tokio::test]
async fn a_bad_deploy_is_held_before_it_empties_the_stream() {
    a_bad_deploy_is_held(ServerKind::New).await;
}

#[tokio::test]
async fn a_bad_deploy_is_held_on_an_old_server() {
    a_bad_deploy_is_held(ServerKind::Old).await;
}
