//! The sink refuses single messages, or is down.

use std::fs;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::{Daemon, Endpoint, Rig, RigPlan, sequences, small};

#[tokio::test]
async fn one_message_that_the_sink_never_takes_costs_none_of_a_thousand_good_ones() {
    let rig = Rig::start().await;
    let before = rig.client.publish_many("src.a", small(500)).await;
    let bad = rig.client.publish("src.a", "this is not JSON").await;
    let after = rig.client.publish_many("src.a", small(500)).await;
    let mut settings = rig.settings();
    settings
        .set("sink.file.payload_mode", "json_only")
        .set("delivery.batch_size", 100);
    let mut daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    daemon.ready().await;
    rig.sink_holds(&[before, after].concat()).await;
    assert_eq!(rig.dead_letters().await, [bad]);
    assert_eq!(
        rig.client.messages("DLQ").await[0].header("Jetsink-Reason"),
        Some("payload_not_json")
    );
    daemon.stop().await;
}

#[tokio::test]
async fn an_idle_daemon_without_its_directory_is_not_ready() {
    let rig = Rig::start().await;
    let mut daemon = rig.daemon();
    daemon.ready().await;
    let written = rig.client.publish_many("src.a", small(5)).await;
    rig.drained().await;
    let elsewhere = rig.folder().join("elsewhere");
    fs::rename(rig.sink(), &elsewhere).unwrap();
    daemon.not_ready_because("sink_down").await;
    fs::rename(&elsewhere, rig.sink()).unwrap();
    daemon.ready().await;
    daemon.stop().await;
    assert_eq!(sequences(&rig.sink()), written);
}

/// Starts a daemon for 200 messages, and waits until it retries an endpoint that responds to all of
/// them with this status, and is not ready for this reason.
async fn retry_against(status: StatusCode, reason: &str) -> (Rig, Endpoint, Daemon) {
    let endpoint = Endpoint::start();
    endpoint.answer(move |_| status.into_response());
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = rig.settings();
    settings
        .unset("sink")
        .set("sink.type", "http")
        .set("sink.http.url", endpoint.url());
    let mut daemon = Daemon::start(&settings, &[]);
    rig.client.publish_many("src.a", small(200)).await;
    daemon.not_ready_because(reason).await;
    daemon.counts_again("jetsink_retries_total", &[], 1).await;
    (rig, endpoint, daemon)
}

#[tokio::test]
async fn an_endpoint_that_refuses_everything_causes_only_sixteen_dead_letters() {
    let (rig, mut endpoint, mut daemon) =
        retry_against(StatusCode::BAD_REQUEST, "too_many_rejections").await;
    // The endpoint is down for its repair. A write with responses from before and after the repair
    // would show a working sink, and so make its refusals final.
    endpoint.kill();
    daemon.not_ready_because("Connection refused").await;
    endpoint.answer(|_| StatusCode::OK.into_response());
    endpoint.restart();
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(rig.dead_letters().await.len(), 16);
    assert_eq!(endpoint.accepted().len(), 200 - 16);
}

#[tokio::test]
async fn an_endpoint_that_fails_everything_causes_no_dead_letter() {
    let (rig, endpoint, daemon) =
        retry_against(StatusCode::INTERNAL_SERVER_ERROR, "sink_down").await;
    endpoint.answer(|_| StatusCode::OK.into_response());
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    assert_eq!(endpoint.accepted().len(), 200);
}
