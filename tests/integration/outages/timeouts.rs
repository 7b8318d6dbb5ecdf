//! Readiness reports that a server does not respond, or that a write hangs.

use std::time::Duration;

use futures_util::StreamExt as _;
use jetsink_harness::{Daemon, Proxy, Rig, RigPlan, Trace, on_both, pace, small};
use serde_json::json;
use tokio::time::Instant;

#[tokio::test]
async fn a_server_that_stands_still_is_told_although_the_connection_is_there() {
    on_both(async |kind| {
        let rig = RigPlan::redelivering().on(kind).start().await;
        let mut settings = rig.settings();
        settings.unset("nats.ping_interval");
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        rig.server.pause();
        daemon.not_ready_because("consumer_unbound").await;
        rig.server.resume();
        daemon.ready().await;
        let expected = rig.client.publish_many("src.a", small(5)).await;
        rig.sink_holds(&expected).await;
        daemon.stop().await;
    })
    .await;
}

/// With a thousand pipelines, several requests a second from each would keep a server overloaded.
#[tokio::test]
async fn a_server_that_does_not_respond_gets_few_requests() {
    let rig = Rig::start().await;
    let proxy = Proxy::start(rig.server.port()).await;
    let mut settings = rig.settings();
    settings
        .set("nats.servers", vec![proxy.url()])
        .set("nats.ping_interval", "1m")
        .set("nats.request_timeout", "5s")
        .set("delivery.watch_interval", "10s");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;

    let began = Instant::now();
    let requests = rig
        .client
        .core()
        .subscribe("$JS.API.CONSUMER.INFO.SRC.w")
        .await
        .unwrap();
    proxy.hold_answers_after(0);
    let requests = requests
        .take_until(pace(Duration::from_secs(35)))
        .count()
        .await;
    let seconds = usize::try_from(began.elapsed().as_secs()).unwrap();
    assert!(
        (1..=seconds).contains(&requests),
        "{requests} requests in {seconds} s"
    );

    proxy.open();
    let expected = rig.client.publish_many("src.a", small(5)).await;
    rig.sink_holds(&expected).await;
    daemon.ready().await;
    daemon.stop().await;
}

#[tokio::test]
async fn a_write_that_hangs_is_told_long_before_its_deadline() {
    let rig = Rig::start().await;
    let trace = Trace::injecting("fdatasync:delay_exit=12000000");
    let mut daemon = Daemon::start_under(trace.launcher(), &rig.settings_with_usual_limits(), &[]);
    daemon.ready().await;
    // Only one message: several could arrive in several batches, and each of them would hang this long.
    let expected = rig.client.publish_many("src.a", small(1)).await;
    daemon.not_ready_because("no_progress").await;
    rig.sink_holds(&expected).await;
    rig.drained().await;
    daemon.ready().await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    daemon.stop().await;
}

#[tokio::test]
async fn a_durable_that_is_another_after_a_reconnect_is_not_pulled_from() {
    let mut rig = RigPlan::redelivering().start().await;
    let mut settings = rig.settings();
    settings
        .set("consumer.filter_subjects", vec!["src.>"])
        .set("consumer.mode", "create_if_missing");
    rig.client
        .api("CONSUMER.DELETE.SRC.w", &serde_json::Value::Null)
        .await;
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    let mut config = rig.client.consumer_info("SRC", "w").await["config"].clone();
    config["filter_subject"] = json!("src.b");
    rig.client.create_consumer("SRC", &config).await;
    rig.server.stop().await;
    rig.server.restart().await;
    daemon.not_ready_because("consumer_unbound").await;
    rig.client.publish_many("src.a", small(5)).await;
    config["filter_subject"] = json!("src.>");
    rig.client.create_consumer("SRC", &config).await;
    daemon.ready().await;
    daemon.stop().await;
}
