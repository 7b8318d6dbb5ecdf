//! `consumer.mode = "reconcile"`: jetsink logs the plan when it starts, and applies it if the file allows that.

use jetsink_harness::{Daemon, Sandbox, ServerKind, ensure, eventually, on_both, sequences, small};
use serde_json::{Value, json};

use super::{config, in_the_middle, prepared};
use crate::commands::check::granted::restricted;

async fn settled(sandbox: &Sandbox, last: u64) {
    eventually("everything is settled", async || {
        let info = sandbox.client.consumer_info("A", "w").await;
        ensure(info["ack_floor"]["stream_seq"] == last, info.to_string())
    })
    .await;
}

#[tokio::test]
async fn without_apply_the_plan_is_logged_and_a_difference_is_refused() {
    let (sandbox, mut settings) = prepared(ServerKind::New).await;
    sandbox.durable("A", "w", json!({})).await;
    let before = config(&sandbox).await;
    settings.set("consumer.ack_wait", "90s");
    let log = Daemon::start(&settings, &[]).refuses().await;
    assert!(
        log.contains("plan for the durable: ack_wait: 600s -> 90s"),
        "{log}"
    );
    assert!(log.contains("is left as it is"), "{log}");
    assert_eq!(config(&sandbox).await, before);
}

#[tokio::test]
async fn without_apply_nothing_is_created() {
    let (sandbox, settings) = prepared(ServerKind::New).await;
    let mut daemon = Daemon::start(&settings, &[]);
    assert_eq!(daemon.exit_code().await, Some(69), "{}", daemon.log());
    assert!(
        daemon.log().contains("consumer.apply = true"),
        "{}",
        daemon.log()
    );
    assert_eq!(
        sandbox.client.api("CONSUMER.NAMES.A", &Value::Null).await["total"],
        0
    );
}

#[tokio::test]
async fn with_apply_the_durable_is_changed_and_goes_on_where_it_stood() {
    on_both(async |kind| {
        let (sandbox, mut settings) = prepared(kind).await;
        let mut options = json!({ "ack_wait": 60_000_000_000_u64, "inactive_threshold": 300_000_000_000_u64,
                                  "description": "theirs" });
        sandbox.durable("A", "w", options.clone()).await;
        in_the_middle(&sandbox).await;
        // Redeliveries may begin only after the deliveries have been counted.
        options["ack_wait"] = json!(2_000_000_000_u64);
        sandbox.durable("A", "w", options).await;
        let created = sandbox.client.consumer_info("A", "w").await["created"].clone();
        settings.set("consumer.apply", true).set("consumer.ack_wait", "3s");
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        settled(&sandbox, 9).await;
        let log = daemon.log();
        for text in [
            "plan for the durable: ack_wait: 2s -> 3s",
            "plan for the durable: inactive_threshold: 300s -> none",
            "kept its position",
        ] {
            assert!(log.contains(text), "{text} is missing in {log}");
        }
        daemon.stop().await;
        assert_eq!(sequences(&sandbox.sink()), [4, 5, 6, 7, 8, 9], "the first three were settled before");
        let now = config(&sandbox).await;
        assert_eq!((&now["ack_wait"], &now["description"]), (&json!(3_000_000_000_u64), &json!("theirs")));
        assert!(now["inactive_threshold"].is_null());
        assert_eq!(sandbox.client.consumer_info("A", "w").await["created"], created, "it is the same durable");
    })
    .await;
}

#[tokio::test]
async fn a_durable_that_is_changed_under_a_running_daemon_loses_and_repeats_nothing() {
    on_both(async |kind| {
        let (sandbox, mut settings) = prepared(kind).await;
        sandbox
            .durable("A", "w", json!({ "ack_wait": 300_000_000_000_u64 }))
            .await;
        settings.set("consumer.mode", "bind");
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        let mut published = Vec::new();
        for round in 1..=10_u64 {
            published.extend(sandbox.client.publish_many("a.a", small(300)).await);
            let mut changed = settings.clone();
            changed.set(
                "consumer.max_ack_pending",
                i64::try_from(1000 + round).unwrap(),
            );
            changed.set("consumer.ack_wait", format!("{}s", 300 + round));
            sandbox
                .run(&changed, &["consumer", "apply", "--yes"])
                .await
                .assert_success();
            assert_eq!(
                config(&sandbox).await["ack_wait"],
                (300 + round) * 1_000_000_000
            );
        }
        // The deadline is below the ack wait, so no message may wait for a redelivery.
        sandbox.client.drained("A", "w").await;
        daemon.ready().await;
        daemon.stop().await;
        assert_eq!(sequences(&sandbox.sink()), published);
    })
    .await;
}

#[tokio::test]
async fn the_flag_of_the_command_does_the_same_and_creates() {
    let (sandbox, mut settings) = prepared(ServerKind::New).await;
    let launcher = ["sh", "-c", "exec \"$@\" --apply", "sh"].map(str::to_owned);
    sandbox.client.publish("a.a", "{}").await;
    let mut daemon = Daemon::start_under(&launcher, &settings, &[]);
    daemon.ready().await;
    settled(&sandbox, 1).await;
    daemon.stop().await;
    settings.set("consumer.mode", "bind");
    let log = Daemon::start_under(&launcher, &settings, &[])
        .refuses()
        .await;
    assert!(log.contains("--apply needs"), "{log}");
}

#[tokio::test]
async fn a_refused_plan_is_not_carried_out_and_the_daemon_does_not_start() {
    let (sandbox, mut settings) = prepared(ServerKind::New).await;
    sandbox.durable("A", "w", json!({})).await;
    let before = config(&sandbox).await;
    settings
        .set("consumer.apply", true)
        .set("consumer.ack_wait", "90s")
        .set("consumer.deliver_policy", "new");
    let mut daemon = Daemon::start(&settings, &[]);
    assert_eq!(daemon.exit_code().await, Some(78), "{}", daemon.log());
    assert!(
        daemon.log().contains(
            "plan for the durable: deliver_policy: the server has all, the file says new"
        ),
        "{}",
        daemon.log()
    );
    assert_eq!(config(&sandbox).await, before);
}

#[tokio::test]
async fn an_inactive_threshold_alone_stops_nobody_and_is_said() {
    for mode in ["bind", "reconcile"] {
        let (sandbox, mut settings) = prepared(ServerKind::New).await;
        sandbox
            .durable(
                "A",
                "w",
                json!({ "inactive_threshold": 300_000_000_000_u64 }),
            )
            .await;
        settings.set("consumer.mode", mode);
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        let log = daemon.log();
        assert!(
            log.contains("the durable has an inactive threshold of 300s"),
            "{log}"
        );
        daemon.stop().await;
        assert_eq!(
            config(&sandbox).await["inactive_threshold"],
            300_000_000_000_u64
        );
    }
}

#[tokio::test]
async fn durable_that_vanished_under_the_daemon_is_not_created_again() {
    let (sandbox, mut settings) = prepared(ServerKind::New).await;
    settings.set("consumer.apply", true);
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    sandbox
        .client
        .api("CONSUMER.DELETE.A.w", &Value::Null)
        .await;
    daemon.not_ready_because("consumer_gone").await;
    eventually("jetsink has looked for the durable again", async || {
        let log = daemon.log();
        ensure(log.contains("was deleted, and its position is lost"), log)
    })
    .await;
    assert_eq!(
        sandbox.client.api("CONSUMER.NAMES.A", &Value::Null).await["total"],
        0
    );
}

#[tokio::test]
async fn several_that_start_at_once_all_come_to_run() {
    let (sandbox, mut settings) = prepared(ServerKind::New).await;
    sandbox.durable("A", "w", json!({})).await;
    settings
        .set("consumer.apply", true)
        .set("consumer.ack_wait", "20s")
        .set("consumer.max_ack_pending", 500);
    let mut daemons: Vec<_> = (0..4)
        .map(|number| {
            let mut own = settings.clone();
            own.set(
                "sink.file.directory",
                sandbox
                    .folder()
                    .join(number.to_string())
                    .display()
                    .to_string(),
            );
            Daemon::start(&own, &[])
        })
        .collect();
    for daemon in &mut daemons {
        daemon.ready().await;
    }
    let now = config(&sandbox).await;
    assert_eq!(
        (&now["ack_wait"], &now["max_ack_pending"]),
        (&json!(20_000_000_000_u64), &json!(500))
    );
    for daemon in daemons {
        daemon.stop().await;
    }
}

#[tokio::test]
async fn the_daemon_changes_it_under_exactly_the_permissions_that_are_printed() {
    on_both(async |kind| {
        let (mut sandbox, mut settings) = prepared(kind).await;
        settings
            .set("consumer.apply", true)
            .set("consumer.ack_wait", "3s")
            .set("dead_letter.stream", "DLQ");
        settings.set("nats.inbox_prefix", "_INBOX_jetsink");
        sandbox.durable("A", "w", json!({})).await;

        let block = sandbox
            .run(&settings, &["permissions"])
            .await
            .assert_success()
            .text();
        restricted(&mut sandbox, &mut settings, &block).await;
        sandbox.client.publish("a.a", "{}").await;
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        sandbox.client.publish("a.b.c", "{}").await;
        settled(&sandbox, 2).await;
        let denied = daemon
            .metrics()
            .await
            .unwrap()
            .sum("jetsink_permission_violations_total", &[]);
        assert_eq!(denied, 0.0, "{}", daemon.log());
        daemon.stop().await;
        assert_eq!(sequences(&sandbox.sink()), [1, 2]);
    })
    .await;
}
