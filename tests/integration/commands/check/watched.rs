//! The running daemon watches the server: metrics at every check, log lines on changes.

use std::time::Duration;

use jetsink_harness::{
    Daemon, Jetsink, Proxy, Sandbox, ServerKind, Settings, ensure, eventually, holds_until,
    on_both, pace, small,
};
use serde_json::json;

fn settings(sandbox: &Sandbox, stream: &str) -> Settings {
    let mut settings = sandbox.settings(stream);
    settings.set("delivery.watch_interval", "1s");
    settings
}

/// Waits until the metric has reached this value, and until this line is in the log.
async fn shows(daemon: &Daemon, metric: &str, label: &str, at_least: f64, line: &str) {
    eventually(metric, async || {
        let seen = daemon.metrics().await?.sum(metric, &[label]);
        let log = daemon.log();
        ensure(
            seen >= at_least && log.contains(line),
            format!("{metric} {seen}\n{log}"),
        )
    })
    .await;
}

#[tokio::test]
async fn publishes_that_vanish_are_counted_and_said_once() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox
            .stream("I", json!({ "retention": "interest" }))
            .await;
        sandbox
            .durable("I", "w", json!({ "filter_subject": "i.wanted" }))
            .await;
        let mut daemon = Daemon::start(&settings(&sandbox, "I"), &[]);
        daemon.ready().await;
        shows(&daemon, "jetsink_stream_consumers", "", 1.0, "").await;
        sandbox.client.publish_many("i.other", small(5)).await;
        shows(
            &daemon,
            "jetsink_stream_vanished_messages_total",
            "",
            5.0,
            "no other consumer wants them",
        )
        .await;
        sandbox.client.publish_many("i.other", small(3)).await;
        shows(
            &daemon,
            "jetsink_stream_vanished_messages_total",
            "",
            8.0,
            "",
        )
        .await;
        // The same while messages arrive that the durable does take.
        for _ in 0..20 {
            sandbox.client.publish_many("i.wanted", small(1)).await;
            sandbox.client.publish_many("i.other", small(10)).await;
        }
        // jetsink reads the stream and the durable one after the other, and leaves out messages that were delivered in between.
        // So the figure may be a little too low.
        shows(
            &daemon,
            "jetsink_stream_vanished_messages_total",
            "",
            180.0,
            "",
        )
        .await;
        assert!(
            daemon.log().matches("publishes_vanish").count() <= 4,
            "{}",
            daemon.log()
        );
        daemon.stop().await;
    })
    .await;
}

#[tokio::test]
async fn limits_that_fill_are_said_at_each_step() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        // Only the last message of each burst crosses a step, so earlier readings log nothing.
        sandbox
            .stream("F", json!({ "max_msgs": 17, "discard": "new" }))
            .await;
        sandbox.durable("F", "w", json!({})).await;
        let mut daemon = Daemon::start(&settings(&sandbox, "F"), &[]);
        daemon.ready().await;
        sandbox.client.publish_many("f.x", small(14)).await;
        let fill = "jetsink_stream_limit_fill_ratio";
        shows(
            &daemon,
            fill,
            "limit=\"messages\"",
            0.82,
            "stream F is 82 % full: 14 of max_msgs 17",
        )
        .await;
        sandbox.client.publish_many("f.x", small(2)).await;
        shows(
            &daemon,
            fill,
            "limit=\"messages\"",
            0.94,
            "stream F is 94 % full",
        )
        .await;
        shows(&daemon, "jetsink_stream_last_sequence", "", 16.0, "").await;
        daemon.stop().await;
    })
    .await;
}

#[tokio::test]
async fn messages_deleted_while_they_are_in_flight_are_named() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox.stream("D", json!({})).await;
        sandbox
            .durable("D", "w", json!({ "ack_wait": 60_000_000_000_u64 }))
            .await;
        sandbox.client.publish_many("d.x", small(6)).await;
        // Another client of the durable has these messages in memory.
        assert_eq!(sandbox.pull("D", "w", None).await, 6);
        let mut daemon = Daemon::start(&settings(&sandbox, "D"), &[]);
        daemon.ready().await;
        shows(&daemon, "jetsink_stream_messages", "", 6.0, "").await;
        sandbox.client.delete_many("D", &[3, 4]).await;
        let metric = "jetsink_stream_deleted_in_flight_messages_total";
        shows(
            &daemon,
            metric,
            "",
            2.0,
            "were deleted after their delivery",
        )
        .await;
        shows(
            &daemon,
            "jetsink_consumer_ack_floor_age_seconds",
            "",
            2.0,
            "",
        )
        .await;
        daemon.stop().await;
    })
    .await;
}

#[tokio::test]
async fn a_work_queue_that_somebody_clogs_is_said() {
    let sandbox = Sandbox::start(ServerKind::New).await;
    sandbox
        .stream("Q", json!({ "retention": "workqueue" }))
        .await;
    sandbox
        .durable(
            "Q",
            "w",
            json!({ "max_deliver": 1, "ack_wait": 300_000_000, "max_ack_pending": 4 }),
        )
        .await;
    sandbox.client.publish_many("q.x", small(4)).await;
    assert_eq!(sandbox.pull("Q", "w", None).await, 4);
    eventually("the server gives up on them", async || {
        let info = sandbox.client.consumer_info("Q", "w").await;
        ensure(info["num_ack_pending"] == 0, info.to_string())
    })
    .await;
    let mut daemon = Daemon::start(&settings(&sandbox, "Q"), &[]);
    daemon.ready().await;
    // The check at the start reports it at once. The watch reports it for as long as it lasts.
    shows(
        &daemon,
        "jetsink_stream_messages",
        "",
        4.0,
        "work_queue_exhausted",
    )
    .await;
    shows(
        &daemon,
        "jetsink_stream_first_sequence",
        "",
        1.0,
        "sequences 1, 2, 3, 4",
    )
    .await;
    daemon.stop().await;
}

#[tokio::test]
async fn a_watch_that_may_not_look_disturbs_nothing() {
    let mut sandbox = Sandbox::start(ServerKind::New).await;
    sandbox.stream("A", json!({})).await;
    sandbox.durable("A", "w", json!({})).await;
    let mut settings = settings(&sandbox, "A");
    let block = "permissions { publish { deny: [\"$JS.API.STREAM.INFO.>\"] } }";
    super::granted::restricted(&mut sandbox, &mut settings, block).await;
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    let sequences = sandbox.client.publish_many("a.x", small(20)).await;
    eventually("everything is in the sink", async || {
        let found = jetsink_harness::sequences(&sandbox.sink());
        ensure(found == sequences, format!("{found:?}"))
    })
    .await;
    daemon
        .logs("cannot read the state of stream and durable")
        .await;
    daemon.ready().await;
    daemon.stop().await;
}

#[tokio::test]
async fn messages_that_a_limit_removed_while_no_daemon_was_there_are_said() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox
            .stream("R", json!({ "max_msgs": 50, "discard": "old" }))
            .await;
        sandbox.durable("R", "w", json!({})).await;
        let mut daemon = Daemon::start(&settings(&sandbox, "R"), &[]);
        sandbox.client.publish_many("r.x", small(10)).await;
        eventually("all is in the sink", async || {
            let found = jetsink_harness::sequences(&sandbox.sink()).len();
            ensure(found == 10, format!("{found}"))
        })
        .await;
        daemon.ready().await;
        daemon.stop().await;
        sandbox.client.has_no_open_pull("R", "w").await;
        sandbox.client.publish_many("r.x", small(100)).await;
        let mut daemon = Daemon::start(&settings(&sandbox, "R"), &[]);
        daemon.ready().await;
        let metric = "jetsink_stream_removed_unread_messages_total";
        shows(
            &daemon,
            metric,
            "",
            50.0,
            "50 messages of stream R were removed before they were delivered",
        )
        .await;
        daemon.stop().await;
    })
    .await;
}

#[tokio::test]
async fn a_slow_server_does_not_hide_a_loss_before_the_start() {
    let sandbox = Sandbox::start(ServerKind::New).await;
    sandbox.stream("R", json!({ "max_msgs": 50 })).await;
    sandbox.durable("R", "w", json!({})).await;
    let mut settings = settings(&sandbox, "R");
    sandbox.client.publish_many("r.x", small(10)).await;
    let run = Jetsink::line("run --until-end");
    run.run_with(&settings).await.assert_success();
    sandbox.client.has_no_open_pull("R", "w").await;
    sandbox.client.publish_many("r.x", small(100)).await;

    let proxy = Proxy::start(sandbox.server.port()).await;
    proxy.slow_down(Duration::from_millis(700));
    settings
        .set("nats.servers", vec![proxy.url()])
        .set("nats.connect_timeout", "30s")
        .set("nats.request_timeout", "30s");
    let daemon = Daemon::start(&settings, &[]);
    daemon.logs("has bound the durable").await;
    proxy.open();

    let log = daemon.log_after_stop().await;
    assert!(
        log.contains("50 messages of stream R were removed"),
        "{log}"
    );
}

#[tokio::test]
async fn a_paused_durable_is_shown_and_is_no_trouble() {
    let sandbox = Sandbox::start(ServerKind::New).await;
    sandbox.stream("P", json!({})).await;
    sandbox.durable("P", "w", json!({})).await;
    let mut daemon = Daemon::start(&settings(&sandbox, "P"), &[]);
    daemon.ready().await;
    sandbox
        .client
        .api(
            "CONSUMER.PAUSE.P.w",
            &json!({ "pause_until": "2100-01-01T00:00:00Z" }),
        )
        .await;
    sandbox.client.publish_many("p.x", small(5)).await;
    shows(
        &daemon,
        "jetsink_consumer_paused",
        "",
        1.0,
        "durable w is paused",
    )
    .await;
    shows(&daemon, "jetsink_consumer_pending_messages", "", 5.0, "").await;
    assert!(
        daemon.readiness().await.unwrap().ready,
        "a daemon with a paused durable is ready"
    );
    sandbox.client.api("CONSUMER.PAUSE.P.w", &json!({})).await;
    eventually("the daemon writes the five messages", async || {
        let found = jetsink_harness::sequences(&sandbox.sink()).len();
        ensure(found == 5, format!("{found}"))
    })
    .await;
    daemon.stop().await;
}

#[tokio::test]
async fn a_durable_that_replays_at_its_pace_is_neither_stuck_nor_loses_anything() {
    let sandbox = Sandbox::start(ServerKind::New).await;
    sandbox.stream("O", json!({})).await;
    sandbox.client.publish_many("o.x", small(1)).await;
    pace(Duration::from_secs(15)).await;
    sandbox.client.publish_many("o.x", small(2)).await;
    sandbox
        .durable("O", "w", json!({ "replay_policy": "original" }))
        .await;
    let mut daemon = Daemon::start(&settings(&sandbox, "O"), &[]);
    daemon.ready().await;
    let storing = eventually("all is in the sink", async || {
        let found = jetsink_harness::sequences(&sandbox.sink()).len();
        ensure(found == 3, format!("{found}"))
    });
    holds_until(storing, "the daemon is ready while it waits", async || {
        let seen = daemon.readiness().await?;
        ensure(seen.ready, seen.body)
    })
    .await;

    assert!(!daemon.log().contains("removed_unread"), "{}", daemon.log());
    daemon.stop().await;
}
