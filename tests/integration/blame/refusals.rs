//! An endpoint fails a long run of messages.

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::{Daemon, Endpoint, Rig, RigPlan, ensure, eventually, small};

use super::http_settings;

const RUN: usize = 300;

/// A daemon whose memory is too small for the run of messages that get this status.
async fn start(plan: RigPlan, status: StatusCode) -> (Rig, Endpoint, Daemon) {
    let endpoint = Endpoint::start();
    endpoint.answer(move |request| match request.body == "\"bad\"" {
        true => status.into_response(),
        false => StatusCode::OK.into_response(),
    });
    let rig = plan.durable("max_ack_pending", 60).start().await;
    let bodies = vec![b"\"bad\"".to_vec(); RUN];
    rig.client.publish_many("src.a", bodies).await;
    let mut settings = http_settings(&rig, &endpoint.url());
    settings
        .set("delivery.give_up_after", "1s")
        .set("delivery.retry.max", "1s");
    (rig, endpoint, Daemon::start(&settings, &[]))
}

#[tokio::test]
async fn refused_messages_leave_after_the_limit_with_few_log_lines() {
    let (rig, endpoint, mut daemon) =
        start(RigPlan::unlimited_deliveries(), StatusCode::BAD_REQUEST).await;
    rig.drained().await;
    assert_eq!(rig.dead_letters().await.len(), RUN);
    daemon
        .logs("jetsink status shows how to redrive them")
        .await;
    rig.client.publish_many("src.a", small(1)).await;
    rig.drained().await;
    daemon.ready().await;
    assert_eq!(endpoint.accepted().len(), 1);
    let log = daemon.log_after_stop().await;
    assert!(log.lines().count() < RUN / 2, "{log}");
}

#[tokio::test]
async fn a_run_of_status_500_names_the_way_out() {
    let (rig, endpoint, mut daemon) = start(
        RigPlan::unlimited_deliveries(),
        StatusCode::INTERNAL_SERVER_ERROR,
    )
    .await;
    daemon.not_ready_because("statuses = { 500").await;
    let log = daemon.log_after_stop().await;
    assert!(log.contains("returns unstored messages"), "{log}");
    assert_eq!(rig.dead_letters().await, [0; 0]);

    let mut settings = http_settings(&rig, &endpoint.url());
    settings
        .set("delivery.give_up_after", "1s")
        .set("sink.http.statuses.500", "refused");
    let _daemon = Daemon::start(&settings, &[]);
    eventually("the run leaves", async || {
        let letters = rig.dead_letters().await.len();
        ensure(letters > RUN / 2, letters.to_string())
    })
    .await;
}
