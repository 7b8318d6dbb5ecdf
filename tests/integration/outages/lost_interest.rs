//! The durable of an interest stream is deleted while the daemon runs.

use rustix::process::Signal;
use serde_json::Value;

use crate::support::{Daemon, Jetsink, Rig, RigPlan, ServerKind, on_both};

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
    // This reload precedes the deletion, so it must not undo it.
    daemon.signal(Signal::HUP);
    daemon.logs("the configuration was reloaded").await;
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
async fn a_reload_ends_the_alarm_if_the_mode_allows_a_new_durable() {
    on_both(async |kind| {
        let (rig, mut daemon) =
            daemon_without_durable(kind, "interest", Some("create_if_missing")).await;
        daemon.not_ready_because("publishes vanish now").await;
        assert!(has_alarm(&daemon).await);
        daemon.signal(Signal::HUP);
        assert_recovers(&rig, daemon).await;
    })
    .await;
}

#[tokio::test]
async fn the_command_in_the_status_ends_the_alarm_where_a_reload_may_not() {
    let with_mode = async |mode, answers: &str| {
        let (rig, mut daemon) = daemon_without_durable(ServerKind::New, "interest", mode).await;
        daemon.signal(Signal::HUP);
        assert_stays_deleted(&rig, &daemon).await;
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
async fn other_streams_get_no_alarm_and_no_durable_from_a_reload() {
    let with_retention = async |retention| {
        let (rig, daemon) =
            daemon_without_durable(ServerKind::New, retention, Some("create_if_missing")).await;
        daemon.signal(Signal::HUP);
        assert_stays_deleted(&rig, &daemon).await;
        assert!(!has_alarm(&daemon).await);
        daemon.stop().await;
    };
    tokio::join!(
        Box::pin(with_retention("limits")),
        Box::pin(with_retention("workqueue"))
    );
}

#[tokio::test]
async fn a_directory_shows_the_command_and_passes_a_reload_on() {
    let rig = RigPlan::default()
        .source("retention", "interest")
        .start()
        .await;
    let mut settings = rig.settings();
    settings.set("consumer.mode", "create_if_missing");
    std::fs::write(rig.folder().join("events.toml"), settings.text()).unwrap();
    let mut daemon = Daemon::start_folder(rig.folder(), &[]);
    daemon.ready().await;
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    daemon.not_ready_because("publishes vanish now").await;
    let (_, status) = daemon.status(&[]).await;
    assert!(status.contains("jetsink consumer apply"), "{status}");
    daemon.signal(Signal::HUP);
    assert_recovers(&rig, daemon).await;
}
