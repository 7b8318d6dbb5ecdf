//! The shipped alerts at a running Prometheus and Alertmanager, beside a directory of ten pipelines.

mod deployment;
mod monitoring;

use std::collections::BTreeSet;
use std::time::Duration;

use jetsink_harness::{ensure, eventually, small};
use rustix::process::Signal;
use tokio::time::Instant;

use self::deployment::{CAPPED, Deployment, MAX_MESSAGES, TABLES, nats_users, streams};
use self::monitoring::Monitoring;

#[tokio::test]
async fn a_healthy_day_pages_nobody_and_a_loss_does() {
    let mut deployment = Deployment::start().await;
    deployment.fill_streams().await;
    let morning = Instant::now();
    let monitoring = Monitoring::start(deployment.admin_port).await;
    let mut daemon = deployment.start_daemon().await;
    for _ in 0..3 {
        monitoring.scrapes_for(1).await;
        daemon.signal(Signal::HUP);
    }
    deployment.catches_up().await;

    daemon.kill();
    let daemon = deployment.start_daemon().await;
    deployment.catches_up().await;

    deployment.nats.stop().await;
    deployment.nats.restart().await;
    deployment.catches_up().await;
    // The longest wait of a page is five minutes.
    monitoring.scrapes_for(6).await;
    assert_eq!(monitoring.pages_since(morning).await, BTreeSet::new());
    assert_eq!(monitoring.notifications(), []);
    assert_eq!(
        deployment.client.stream_info("DLQ").await["state"]["messages"],
        0
    );

    daemon.stop().await;
    let overflow = small(MAX_MESSAGES + 1);
    deployment.client.publish_many(CAPPED[0], overflow).await;
    let _daemon = deployment.start_daemon().await;
    let loss = for_each("JetsinkLosesMessages removed_unread", &CAPPED[..1]);
    eventually("the loss pages", async || {
        let notifications = monitoring.notifications();
        ensure(notifications.contains(&loss), format!("{notifications:?}"))
    })
    .await;
}

#[tokio::test]
async fn each_outage_is_one_notification_and_fires_until_its_repair() {
    let mut deployment = Deployment::start().await;
    let daemon = deployment.start_daemon().await;
    let monitoring = Monitoring::start(deployment.admin_port).await;
    monitoring.scrapes_for(1).await;

    // Each retry of the pipeline first tests its bucket. The delay lets scrapes meet those retries.
    deployment
        .bucket
        .proxy
        .slow_down(Duration::from_millis(200));
    deployment.add_pipeline("SALES");
    daemon.signal(Signal::HUP);
    pages_steadily(&monitoring, "stopped", &["SALES"]).await;
    deployment.create_stream("SALES").await;
    pages_end(&monitoring).await;

    let new_password = "ALTER ROLE jetsink PASSWORD 'second'";
    deployment.postgres.sql(new_password).await;
    deployment.postgres.restart().await;
    pages_steadily(&monitoring, "sink_down", &TABLES).await;
    deployment.write_password("postgres", "second");
    pages_end(&monitoring).await;

    deployment.postgres.kill();
    pages_steadily(&monitoring, "sink_down", &TABLES).await;
    deployment.postgres.restart().await;
    pages_end(&monitoring).await;

    // This outage stops all pipelines for longer than some streams would keep their messages.
    deployment.remove_age_limits().await;
    deployment.nats.configure(&nats_users("second"));
    deployment.nats.reload();
    let all = [streams(), vec!["SALES"]].concat();
    pages_steadily(&monitoring, "disconnected", &all).await;
    deployment.write_password("nats", "second");
    pages_end(&monitoring).await;
    deployment.catches_up().await;
}

/// Checks that exactly these pipelines page for this reason, without a break and in one notification.
async fn pages_steadily(monitoring: &Monitoring, reason: &str, pipelines: &[&str]) {
    let began = Instant::now();
    let earlier_notifications = monitoring.notifications().len();
    let expected = for_each(&format!("JetsinkNotReady {reason}"), pipelines);
    eventually(&format!("{expected:?} fire"), async || {
        let pages = monitoring.pages().await;
        ensure(pages == expected, format!("{pages:?}"))
    })
    .await;
    monitoring.scrapes_for(3).await;
    assert_eq!(monitoring.pages().await, expected);
    assert_eq!(monitoring.interrupted_since(began).await, BTreeSet::new());
    assert_eq!(monitoring.pages_since(began).await, expected);
    assert_eq!(
        monitoring.notifications()[earlier_notifications..],
        [expected]
    );
}

async fn pages_end(monitoring: &Monitoring) {
    eventually("the pager hears that the outage is over", async || {
        let last = monitoring.notifications().pop().unwrap();
        ensure(last.is_empty(), format!("{last:?}"))
    })
    .await;
    monitoring.scrapes_for(1).await;
    assert_eq!(monitoring.pages().await, BTreeSet::new());
}

fn for_each(alert: &str, pipelines: &[&str]) -> BTreeSet<String> {
    pipelines
        .iter()
        .map(|pipeline| format!("{alert} {pipeline}"))
        .collect()
}
