//! `consumer.mode = "watch"`: dead letters for the durable of an application.

use async_nats::HeaderMap;
use futures_util::StreamExt as _;
use jetsink_harness::{
    DEADLINE, Daemon, Rig, RigPlan, ServerKind, Settings, ensure, eventually, jetsink, on_both,
};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::max_deliver::{answer, exhaust, take};

fn application(retention: &str) -> RigPlan {
    RigPlan::default()
        .source("retention", retention)
        .durable("max_deliver", 2)
}

fn watching(rig: &Rig) -> Settings {
    let mut settings = Settings::parse(
        "consumer = { stream = 'SRC', durable = 'w', mode = 'watch' }\n\
         dead_letter.subject = 'dlq.w'",
    );
    settings.set("nats.servers", vec![rig.server.url()]);
    settings
}

/// Creates the advisory stream, and accepts the rig's dead-letter stream.
async fn initialized(rig: &Rig) -> Settings {
    let settings = watching(rig);
    jetsink(&settings, &["dlq", "init", "--stream", "DLQ"])
        .await
        .assert_success();
    settings
}

async fn letters(rig: &Rig, count: usize) -> Vec<Value> {
    eventually("the dead letters are there", async || {
        let found = rig.client.messages("DLQ").await;
        let has_all = found.len() == count;
        let letters = found.iter().map(|letter| letter.json());
        has_all
            .then(|| letters.collect())
            .ok_or_else(|| format!("{} letters", found.len()))
    })
    .await
}

async fn holds(rig: &Rig, messages: u64) {
    eventually("the stream has its messages", async || {
        let state = &rig.client.stream_info("SRC").await["state"];
        ensure(state["messages"] == messages, state.to_string())
    })
    .await;
}

/// Fails the next message for good. The server notices that at the pull of a later message.
async fn fail_one(rig: &Rig) {
    rig.client.publish("src.a", r#"{"bad":true}"#).await;
    exhaust(rig, 2).await;
    rig.client.publish("src.a", "{}").await;
    answer(rig, &take(rig).await, "+ACK").await;
}

#[tokio::test]
async fn an_exhausted_message_leaves_a_work_queue_and_returns_by_a_redrive() {
    on_both(async |kind: ServerKind| {
        let rig = application("workqueue")
            .durable("max_ack_pending", 1)
            .on(kind)
            .start()
            .await;
        let settings = initialized(&rig).await;
        let before = rig.client.consumer_info("SRC", "w").await;
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        fail_one(&rig).await;
        let letter = &letters(&rig, 1).await[0];
        assert_eq!(letter["reason"], "deliveries_exhausted");
        assert!(!daemon.log().contains("duplicate window"));
        holds(&rig, 0).await;

        for refused in ["--through-pipeline", "--wait"] {
            let ran = jetsink(&settings, &["dlq", "redrive", "--all", "--yes", refused]).await;
            assert!(
                ran.err.contains("is not possible with consumer.mode"),
                "{}",
                ran.err
            );
        }
        jetsink(&settings, &["dlq", "redrive", "--all", "--yes"])
            .await
            .assert_success();
        assert_eq!(
            rig.client.message("SRC", 3).await.unwrap().json(),
            json!({ "bad": true })
        );

        // The application's backlog is not the watcher's, and nobody has pulled it.
        let (_, status) = daemon.status(&[]).await;
        assert!(status.contains("watches for failed messages"), "{status}");
        let after = rig.client.consumer_info("SRC", "w").await;
        assert_eq!(
            (&after["config"], &after["num_pending"]),
            (&before["config"], &json!(1))
        );
        daemon.stop().await;
    })
    .await;
}

#[tokio::test]
async fn a_term_of_a_push_consumer_keeps_its_reason_and_the_body_that_the_server_keeps() {
    for (retention, reason) in [
        ("limits", "terminated_elsewhere"),
        ("workqueue", "message_lost"),
    ] {
        let rig = application(retention)
            .durable("deliver_subject", "push")
            .start()
            .await;
        let settings = initialized(&rig).await;
        let mut pushed = rig.client.core().subscribe("push").await.unwrap();
        rig.client.publish("src.a", "{}").await;
        let delivery = timeout(DEADLINE, pushed.next()).await.unwrap().unwrap();
        answer(&rig, &delivery.reply.unwrap(), "+TERM no such customer").await;
        holds(&rig, u64::from(retention == "limits")).await;

        let daemon = Daemon::start(&settings, &[]);
        let letter = &letters(&rig, 1).await[0];
        assert_eq!(letter["reason"], reason);
        assert!(letter.to_string().contains("no such customer"), "{letter}");
        let log = daemon.log_after_stop().await;
        assert_eq!(
            log.contains("as soon as the application terminates"),
            retention == "workqueue"
        );
    }
}

#[tokio::test]
async fn nothing_is_removed_while_the_dead_letter_stream_is_full() {
    let rig = application("workqueue").start().await;
    let settings = initialized(&rig).await;
    let mut config = rig.client.stream_info("DLQ").await["config"].clone();
    config["max_msgs"] = 1.into();
    rig.client.update_stream(&config).await;
    rig.client.publish("dlq.w", "{}").await;
    let mut daemon = Daemon::start(&settings, &[]);
    fail_one(&rig).await;
    daemon.not_ready_because("dead_letter_unavailable").await;
    assert!(rig.client.message("SRC", 1).await.is_some());

    config["max_msgs"] = (-1).into();
    rig.client.update_stream(&config).await;
    letters(&rig, 2).await;
    holds(&rig, 0).await;
    daemon.stop().await;
}

#[tokio::test]
async fn a_watcher_needs_its_streams_and_waits_for_the_durable() {
    let plan = application("limits");
    let rig = plan.clone().start().await;
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    let mut refused = Daemon::start(&watching(&rig), &[]);
    assert_eq!(refused.exit_code().await, Some(69));
    assert!(refused.log().contains("jetsink dlq init"));

    let mut daemon = Daemon::start(&initialized(&rig).await, &[]);
    daemon.warns("durable_absent", "does not exist").await;
    rig.client.create_consumer("SRC", &plan.durable).await;
    fail_one(&rig).await;
    letters(&rig, 1).await;
    daemon.ready().await;
    rig.client
        .api("STREAM.DELETE.advisories-SRC-w", &Value::Null)
        .await;
    daemon.not_ready_because("advisories_unread").await;
    daemon.stop().await;
}

#[tokio::test]
async fn other_ack_policies_and_the_durables_of_pipelines_are_refused() {
    let rig = application("limits")
        .durable("ack_policy", "all")
        .start()
        .await;
    let mut settings = initialized(&rig).await;
    assert!(
        Daemon::start(&settings, &[])
            .refuses()
            .await
            .contains("ack policy all")
    );

    let mut pipeline = rig.settings();
    pipeline
        .set("consumer.durable", "own")
        .set("consumer.mode", "create_if_missing")
        .set("dead_letter.subject", "dlq.w");
    jetsink(&pipeline, &["consumer", "apply", "--yes"])
        .await
        .assert_success();
    settings.set("consumer.durable", "own");
    jetsink(&settings, &["dlq", "init", "--stream", "DLQ"])
        .await
        .assert_success();
    assert!(
        Daemon::start(&settings, &[])
            .refuses()
            .await
            .contains("belongs to a pipeline")
    );
}

#[tokio::test]
async fn commands_and_keys_that_need_a_sink_are_refused() {
    let rig = application("limits").start().await;
    let settings = watching(&rig);
    for command in [
        &["audit"][..],
        &["run", "--until-end"],
        &["consumer", "apply"],
    ] {
        let ran = jetsink(&settings, command).await;
        assert_eq!(ran.code, Some(78));
        assert!(ran.err.contains("jetsink has no sink"), "{}", ran.err);
    }
    for key in ["sink.file.directory", "consumer.priority_group"] {
        let ran = jetsink(settings.clone().set(key, "x"), &["check"]).await;
        assert!(
            ran.err.contains("does not apply with consumer.mode"),
            "{}",
            ran.err
        );
    }
    let permissions = jetsink(&settings, &["permissions"])
        .await
        .assert_success()
        .text();
    assert!(!permissions.contains("MSG.NEXT.SRC.w"), "{permissions}");
}

#[tokio::test]
async fn a_dead_letter_stays_until_its_durable_can_receive_the_copy() {
    let plan = application("limits").durable("filter_subject", "src.a");
    let rig = plan.clone().start().await;
    let settings = initialized(&rig).await;
    let daemon = Daemon::start(&settings, &[]);
    fail_one(&rig).await;
    letters(&rig, 1).await;
    daemon.stop().await;
    let redrive = ["dlq", "redrive", "--all", "--yes"];
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    let ran = jetsink(&settings, &redrive).await;
    assert!(
        ran.code == Some(1) && ran.err.contains("does not exist"),
        "{}",
        ran.err
    );

    let filtered = plan.durable("filter_subject", "src.b");
    rig.client.create_consumer("SRC", &filtered.durable).await;
    assert_eq!(jetsink(&settings, &redrive).await.code, Some(1));
    assert_eq!(rig.client.messages("DLQ").await.len(), 1);
    assert!(rig.client.message("SRC", 3).await.is_none());

    let to =
        async |subject| jetsink(&settings, &["dlq", "redrive", "--yes", "--to", subject]).await;
    let ran = to("src.c").await;
    assert!(
        ran.code == Some(1) && ran.err.contains("excludes the subject"),
        "{}",
        ran.err
    );
    to("src.b").await.assert_success();
    let copy = rig.client.message("SRC", 3).await.unwrap();
    assert_eq!(copy.header("Jetsink-Original-Subject"), Some("src.a"));
}

#[tokio::test]
async fn a_redacted_header_gets_one_warning_if_the_stream_will_remove_its_message() {
    const HOUR: u64 = 3_600_000_000_000;
    let expiring = application("limits").source("max_age", HOUR);
    for (plan, header, warning) in [
        (application("workqueue"), "Authorization", Some("cannot")),
        (expiring, "Authorization", Some("only until a limit")),
        (application("limits"), "Authorization", None),
        (application("workqueue"), "Trace-Id", None),
    ] {
        let rig = plan.start().await;
        let settings = initialized(&rig).await;
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        for _ in 0..2 {
            let mut headers = HeaderMap::new();
            headers.insert(header, "Bearer hush");
            rig.client.publish_with("src.a", headers, "{}").await;
            exhaust(&rig, 2).await;
            rig.client.publish("src.a", "{}").await;
            answer(&rig, &take(&rig).await, "+ACK").await;
        }
        letters(&rig, 2).await;
        if warning == Some("cannot") {
            holds(&rig, 0).await;
            let ran = jetsink(&settings, &["dlq", "redrive", "--all", "--yes"]).await;
            assert!(ran.err.contains("with new values"), "{}", ran.err);
        }
        let log = daemon.log_after_stop().await;
        let is_warning = |line: &&str| line.contains("leaves out the values of Authorization");
        let lines: Vec<_> = log.lines().filter(is_warning).collect();
        assert_eq!(lines.len(), usize::from(warning.is_some()), "{log}");
        assert!(warning.is_none_or(|text| lines[0].contains(text)), "{log}");
        assert!(!log.contains("hush"), "{log}");
    }
}

#[tokio::test]
async fn an_edit_of_the_watched_durable_is_no_outage() {
    let mut plan = application("limits");
    let rig = plan.clone().start().await;
    let mut settings = initialized(&rig).await;
    settings.set("delivery.watch_interval", "1s");
    // The full dead-letter stream keeps an advisory unsettled during the edit.
    let mut config = rig.client.stream_info("DLQ").await["config"].clone();
    config["max_msgs"] = 1.into();
    rig.client.update_stream(&config).await;
    rig.client.publish("dlq.w", "{}").await;
    let mut daemon = Daemon::start(&settings, &[]);
    fail_one(&rig).await;
    daemon.not_ready_because("dead_letter_unavailable").await;

    plan = plan.durable("ack_wait", 300_000_000_000_u64);
    rig.client.create_consumer("SRC", &plan.durable).await;
    eventually("the watcher has bound the durable again", async || {
        let log = daemon.log();
        ensure(log.matches("jetsink reads the advisories").count() > 1, log)
    })
    .await;
    config["max_msgs"] = (-1).into();
    rig.client.update_stream(&config).await;
    letters(&rig, 2).await;
    let log = daemon.log_after_stop().await;
    assert!(
        !log.contains("stops pulling and checks") && !log.contains("connection was lost"),
        "{log}"
    );
}
