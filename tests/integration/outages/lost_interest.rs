//! The durable of an interest stream is deleted while the daemon runs.

use jetsink_harness::{Daemon, Jetsink, Rig, RigPlan, ServerKind, ensure, eventually, on_both};
use serde_json::{Value, json};

async fn daemon_without_durable(
    kind: ServerKind,
    retention: &str,
    mode: Option<&str>,
) -> (Rig, Daemon) {
    let rig = RigPlan::default()
        .source("retention", retention)
        .on(kind)
        .start()
        .await;
    let mut settings = rig.settings();
    settings.set("consumer.mode", mode.unwrap_or("bind"));
    if mode.is_none() {
        settings.unset("consumer.mode");
    }
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    assert_stays_deleted(&rig, &daemon).await;
    (rig, daemon)
}

async fn assert_stays_deleted(rig: &Rig, daemon: &Daemon) {
    daemon.fails_to_bind(2).await;
    assert_eq!(
        rig.client.stream_info("SRC").await["state"]["consumer_count"],
        0
    );
}

async fn has_alarm(daemon: &Daemon) -> bool {
    let metrics = daemon.metrics().await.unwrap();
    metrics.sum("jetsink_warning", &["warning=\"publishes_vanish\""]) > 0.0
}

async fn assert_recovers(rig: &Rig, mut daemon: Daemon) {
    daemon.ready().await;
    assert!(!has_alarm(&daemon).await, "{}", daemon.log());
    let sequence = rig.client.publish("src.a", "{}").await;
    rig.sink_holds(&[sequence]).await;
    daemon.stop().await;
}

#[tokio::test]
async fn the_daemon_replaces_the_durable_and_repeats_nothing_that_another_consumer_keeps() {
    on_both(async |kind| {
        let rig = RigPlan::default()
            .source("retention", "interest")
            .on(kind)
            .start()
            .await;
        let idle = json!({ "durable_name": "idle", "ack_policy": "explicit" });
        rig.client.create_consumer("SRC", &idle).await;
        rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
        let mut settings = rig.settings();
        settings.set("consumer.mode", "create_if_missing");
        let has_metadata = kind == ServerKind::New;
        if has_metadata {
            settings.set("consumer.deliver_policy", "new");
        }
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        let first = rig.client.publish("src.a", "{}").await;
        eventually("the daemon sees the ack floor", async || {
            let metrics = daemon.metrics().await?;
            let floor = metrics.sum("jetsink_consumer_ack_floor_sequence", &[]);
            ensure(floor > 0.0, daemon.log())
        })
        .await;
        let before = rig.client.consumer_info("SRC", "w").await;
        rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
        let second = rig.client.publish("src.a", "{}").await;
        daemon.logs("jetsink has created it again").await;
        rig.sink_holds(&[first, second]).await;
        let after = rig.client.consumer_info("SRC", "w").await;
        assert_eq!(after["config"]["opt_start_seq"], second);
        let record = |info: &Value| info["config"]["metadata"]["jetsink.pipeline"].clone();
        assert_eq!(record(&after).is_string(), has_metadata);
        assert_eq!(record(&after), record(&before));
        assert!(!has_alarm(&daemon).await, "{}", daemon.log());
        daemon.stop().await;

        // The other start is no difference to the file.
        let daemon = Daemon::start(&settings, &[]);
        let third = rig.client.publish("src.a", "{}").await;
        rig.sink_holds(&[first, second, third]).await;
        daemon.stop().await;
    })
    .await;
}

#[tokio::test]
async fn the_command_in_the_status_ends_the_alarm_where_the_mode_allows_no_new_durable() {
    let with_mode = async |mode, answers: &str| {
        let (rig, mut daemon) = daemon_without_durable(ServerKind::New, "interest", mode).await;
        daemon.warns("publishes_vanish", "was deleted").await;
        let (_, status) = daemon.status(&[]).await;
        let (_, advice) = status.split_once("To end the loss, run").expect(&status);
        let (_, command) = advice.split_once(": ").unwrap();
        Jetsink::shell(&format!("{} {answers}", command.lines().next().unwrap()))
            .env("NATS_URL", rig.server.url())
            .run()
            .await
            .assert_success();
        assert_recovers(&rig, daemon).await;
    };
    tokio::join!(
        Box::pin(with_mode(None, "")),
        Box::pin(with_mode(Some("bind"), "--defaults"))
    );
}

#[tokio::test]
async fn other_streams_get_no_alarm_and_no_new_durable() {
    let with_retention = async |retention| {
        let (_rig, daemon) =
            daemon_without_durable(ServerKind::New, retention, Some("create_if_missing")).await;
        assert!(!has_alarm(&daemon).await);
        daemon.stop().await;
    };
    tokio::join!(
        Box::pin(with_retention("limits")),
        Box::pin(with_retention("workqueue"))
    );
}

#[tokio::test]
async fn a_directory_shows_the_command() {
    let rig = RigPlan::default()
        .source("retention", "interest")
        .start()
        .await;
    let mut settings = rig.settings();
    settings.unset("consumer.mode");
    std::fs::write(rig.folder().join("events.toml"), settings.text()).unwrap();
    let mut daemon = Daemon::start_folder(rig.folder(), &[]);
    daemon.ready().await;
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    daemon.not_ready_because("publishes vanish now").await;
    let (_, status) = daemon.status(&[]).await;
    assert!(status.contains("jetsink consumer apply"), "{status}");
    daemon.stop().await;
}
