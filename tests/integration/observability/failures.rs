//! What an operator sees when something fails: the first sentence of `jetsink status` and of the page, `/readyz`, and the metric that
//! the alerts use. All name the same cause.

use std::time::Duration;

use jetsink_harness::{
    Daemon, Endpoint, Rig, RigPlan, Settings, Tmpfs, eventually, oversized, pace, small, within,
};
use serde_json::{Value, json};

use crate::dead_letters::max_deliver::take;

const REASON: &str = "jetsink_not_ready";
const WARNING: &str = "jetsink_warning";

/// Waits until everything names this cause. `metric`: whether it is a reason for not being ready or a warning.
async fn all_name(daemon: &mut Daemon, metric: &str, code: &str) {
    eventually(&format!("everything names {code}"), async || {
        let ready = daemon.readiness().await?;
        let (_, status) = daemon.status(&[]).await;
        let first = status.lines().next().unwrap_or_default().to_owned();
        let page = daemon.page().await;
        let headline = page.split("</h1>").next().unwrap_or_default().to_owned();
        let is_named = |line: &str| line.trim_start_matches("warning ").starts_with(code);
        let agree = [
            first.starts_with("Ready") == (metric == WARNING),
            first.contains(code),
            status.contains("\n    -> "),
            headline.contains(code),
            ready.body.lines().any(is_named) && ready.ready == (metric == WARNING),
            daemon
                .metrics()
                .await?
                .sum(metric, &[&format!("=\"{code}\"")])
                == 1.0,
        ];
        if agree == [true; 6] {
            Ok(())
        } else {
            Err(format!("{agree:?}\n{status}\n{}", ready.body))
        }
    })
    .await;
}

/// A daemon that reads the state of its stream every second.
async fn started(settings: &mut Settings) -> Daemon {
    let mut daemon = Daemon::start(settings.set("delivery.watch_interval", "1s"), &[]);
    daemon.ready().await;
    daemon
}

fn with_endpoint(rig: &Rig, endpoint: &Endpoint) -> Settings {
    let mut settings = rig.settings();
    settings
        .unset("sink.file")
        .set("sink.type", "http")
        .set("sink.http.url", endpoint.url());
    settings
}

/// A growing backlog is no news before it has grown for half a minute.
#[tokio::test]
async fn the_sink_is_slow() {
    let (rig, endpoint) = (
        RigPlan::unlimited_deliveries().start().await,
        Endpoint::start(),
    );
    let mut daemon = started(&mut with_endpoint(&rig, &endpoint)).await;
    endpoint.slow_down(Duration::from_millis(200));
    let publish = async {
        loop {
            pace(Duration::from_millis(500)).await;
            rig.client.publish_many("src.a", small(500)).await;
        }
    };
    tokio::select! {
        () = publish => {}
        () = all_name(&mut daemon, WARNING, "falls_behind") => {}
    }
}

/// `/livez` and readiness change together, after 30 seconds.
#[tokio::test]
async fn the_main_loop_stands_still() {
    let rig = Rig::start().await;
    let mut daemon = Daemon::start(
        &rig.settings(),
        &[("JETSINK_FAILPOINT", "runner.tick:hang")],
    );
    all_name(&mut daemon, REASON, "no_progress").await;
    assert_eq!(daemon.alive().await, Ok(false));
}

mod timing {
    use super::*;

    async fn all_name_in_time(daemon: &mut Daemon, metric: &str, code: &str) {
        within(
            Duration::from_secs(10),
            code,
            all_name(daemon, metric, code),
        )
        .await;
    }

    #[tokio::test]
    async fn the_server_is_down() {
        let mut rig = Rig::start().await;
        let mut daemon = started(&mut rig.settings()).await;
        rig.server.kill();
        all_name_in_time(&mut daemon, REASON, "disconnected").await;
    }

    #[tokio::test]
    async fn the_sink_is_down() {
        let (rig, mut endpoint) = (Rig::start().await, Endpoint::start());
        let mut daemon = started(&mut with_endpoint(&rig, &endpoint)).await;
        endpoint.kill();
        rig.client.publish("src.a", "{}").await;
        all_name_in_time(&mut daemon, REASON, "sink_down").await;
    }

    #[tokio::test]
    async fn the_disk_is_full() {
        let (rig, mount) = (Rig::start().await, Tmpfs::mount("1m"));
        let mut settings = rig.settings();
        settings.set(
            "sink.file.directory",
            mount.path().join("sink").to_str().unwrap(),
        );
        let mut daemon = started(&mut settings).await;
        rig.has_open_pull().await;
        mount.fill();
        rig.client.publish_many("src.a", small(20)).await;
        all_name_in_time(&mut daemon, REASON, "sink_down").await;
    }

    #[tokio::test]
    async fn a_permission_is_missing() {
        let users = |denied: &str| {
            format!(
                "authorization {{ users: [ {{ user: admin, password: a }}, {{ user: daemon, password: d, permissions: {{ publish: {{ deny: [{denied:?}] }} }} }} ] }}"
            )
        };
        let mut plan = RigPlan::default().server(&users("nothing"));
        plan.login = Some(("admin", "a"));
        let rig = plan.start().await;
        let password = rig.folder().join("password");
        std::fs::write(&password, "d").unwrap();
        let mut settings = rig.settings();
        settings
            .set("nats.user", "daemon")
            .set("nats.password_file", password.to_str().unwrap());
        let mut daemon = started(&mut settings).await;
        rig.server.configure(&format!(
            "max_payload: 65536\n{}",
            users("$JS.API.CONSUMER.MSG.NEXT.SRC.w")
        ));
        rig.server.reload();
        all_name_in_time(&mut daemon, REASON, "permission_denied").await;
    }

    #[tokio::test]
    async fn the_durable_is_paused_and_then_deleted() {
        let rig = Rig::start().await;
        let mut daemon = started(&mut rig.settings()).await;
        rig.client
            .api(
                "CONSUMER.PAUSE.SRC.w",
                &json!({ "pause_until": "2100-01-01T00:00:00Z" }),
            )
            .await;
        all_name_in_time(&mut daemon, WARNING, "durable_paused").await;
        rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
        all_name_in_time(&mut daemon, REASON, "consumer_gone").await;
    }

    #[tokio::test]
    async fn the_dead_letter_stream_fills() {
        let rig = RigPlan::default().dead_letters("max_msgs", 5).start().await;
        let mut daemon = started(&mut rig.settings_for_small()).await;
        rig.client.publish_many("src.a", oversized(4)).await;
        all_name_in_time(&mut daemon, WARNING, "dead_letters_fill").await;
        let (_, status) = daemon.status(&[]).await;
        assert!(
            status.contains("nats stream edit DLQ --max-msgs 10"),
            "{status}"
        );
        rig.client.publish_many("src.a", oversized(4)).await;
        all_name_in_time(&mut daemon, REASON, "dead_letter_unavailable").await;
    }

    #[tokio::test]
    async fn many_messages_are_rejected() {
        let rig = Rig::start().await;
        let mut daemon = started(&mut rig.settings_for_small()).await;
        rig.client.publish_many("src.a", oversized(50)).await;
        all_name_in_time(&mut daemon, WARNING, "many_rejected").await;
    }

    #[tokio::test]
    async fn the_stream_is_nearly_full() {
        let rig = RigPlan::default()
            .source("max_msgs", 10)
            .source("discard", "new")
            .start()
            .await;
        let mut daemon = started(&mut rig.settings()).await;
        rig.client.publish_many("src.a", small(9)).await;
        all_name_in_time(&mut daemon, WARNING, "limit_fill").await;
    }

    #[tokio::test]
    async fn publishes_vanish() {
        let plan = RigPlan::default()
            .source("retention", "interest")
            .durable("filter_subject", "src.a");
        let rig = plan.start().await;
        let mut daemon = started(&mut rig.settings()).await;
        rig.client.publish_many("src.b", small(3)).await;
        all_name_in_time(&mut daemon, WARNING, "publishes_vanish").await;
    }

    #[tokio::test]
    async fn a_work_queue_keeps_what_exceeded_max_deliver() {
        let rig = RigPlan::redelivering()
            .source("retention", "workqueue")
            .durable("max_deliver", 1)
            .start()
            .await;
        rig.client.publish("src.a", "{}").await;
        take(&rig).await;
        let mut settings = rig.settings();
        let mut daemon = started(settings.set("dead_letter.remove_exhausted", false)).await;
        // After the ack wait of 2 s the server gives up on the message.
        all_name_in_time(&mut daemon, WARNING, "messages_exhausted").await;
    }
}
