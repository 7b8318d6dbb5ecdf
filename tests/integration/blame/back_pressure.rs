//! Destinations that are busy or slow.

use std::time::Duration;

use jetsink_harness::{
    Daemon, Endpoint, RigPlan, dlq, ensure, eventually, oversized, small, within,
};
use tokio::time::Instant;

use super::http_settings;
use super::nginx::Nginx;
use crate::sinks::http::numbers;

#[tokio::test]
async fn a_redrive_through_the_pipeline_passes_a_rate_limit() {
    let endpoint = Endpoint::start();
    let rig = RigPlan::unlimited_deliveries().start().await;
    rig.client.publish_many("src.a", oversized(100)).await;
    let mut settings = http_settings(&rig, &endpoint.url());
    settings.set("size_policy.max_payload_bytes", "1 KiB");
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    daemon.stop().await;

    // A busy machine does not reach the rate of the other zone.
    let nginx = Nginx::start(&endpoint, "limit_req zone=slow burst=2 nodelay;").await;
    let file = rig.folder().join("limited.toml");
    std::fs::write(&file, http_settings(&rig, &nginx.url()).text()).unwrap();
    dlq(
        &rig.server,
        &[
            "redrive",
            "-c",
            file.to_str().unwrap(),
            "--through-pipeline",
            "--yes",
        ],
    )
    .await
    .assert_success();
    assert!(nginx.requests("POST 429") > 0);
    assert_eq!(
        (numbers(&endpoint).len(), rig.dead_letters().await),
        (100, vec![])
    );
}

#[tokio::test]
async fn rate_limit_is_a_ceiling_and_a_stop_does_not_wait_for_the_backlog() {
    let endpoint = Endpoint::start();
    let rig = RigPlan::unlimited_deliveries().start().await;
    rig.client.publish_many("src.a", small(1_000)).await;
    let mut settings = http_settings(&rig, &endpoint.url());
    settings.set("delivery.rate_limit", 5);
    let began = Instant::now();
    let daemon = Daemon::start(&settings, &[]);
    eventually("messages arrive", async || {
        let count = endpoint.accepted().len();
        ensure(count >= 20, count.to_string())
    })
    .await;
    daemon.stop().await;
    let count = endpoint.accepted().len();
    assert!(
        f64::from(u32::try_from(count).unwrap()) <= 1.0 + 5.0 * began.elapsed().as_secs_f64(),
        "{count}"
    );
}

#[tokio::test]
async fn a_slow_endpoint_gets_each_message_once_and_in_order() {
    let endpoint = Endpoint::start();
    endpoint.slow_down(Duration::from_millis(150));
    let rig = RigPlan::unlimited_deliveries().start().await;
    rig.client.publish_many("src.a", small(110)).await;
    let mut settings = http_settings(&rig, &endpoint.url());
    // The largest batch takes longer than this.
    settings
        .set("delivery.order", "stream")
        .set("delivery.write_timeout", "5s");
    let mut daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    daemon.ready().await;
    assert!(
        numbers(&endpoint).into_iter().eq(0..110),
        "{:?}",
        numbers(&endpoint)
    );
    daemon.stop().await;
}

#[tokio::test]
async fn plain_http_to_a_tls_port_blames_no_message() {
    let endpoint = Endpoint::start();
    let nginx = Nginx::start_with(&endpoint, "", "ssl").await;
    let rig = RigPlan::unlimited_deliveries().start().await;
    rig.client.publish_many("src.a", small(3)).await;
    let mut daemon = Daemon::start(&http_settings(&rig, &nginx.url()), &[]);
    daemon
        .logs("the endpoint responds to HEAD with status 400")
        .await;
    daemon
        .not_ready_because(
            "sink_down: the endpoint responds with status 400: the server expects TLS",
        )
        .await;
    daemon.stop().await;
    assert_eq!(rig.dead_letters().await, [0; 0]);
}

mod timing {
    use super::*;

    /// `JETSINK_RATE_MESSAGES=3000` also checks the rate, which needs an idle machine.
    #[tokio::test]
    async fn behind_a_rate_limit_every_message_arrives_and_few_requests_are_refused() {
        let wanted = std::env::var("JETSINK_RATE_MESSAGES")
            .ok()
            .map(|count| count.parse::<u32>().unwrap());
        let count = wanted.unwrap_or(1_200);
        let endpoint = Endpoint::start();
        let nginx = Nginx::start(&endpoint, "limit_req zone=api burst=10 nodelay;").await;
        let rig = RigPlan::unlimited_deliveries().start().await;
        rig.client
            .publish_many("src.a", small(count as usize))
            .await;
        let began = Instant::now();
        let daemon = Daemon::start(&http_settings(&rig, &nginx.url()), &[]);
        rig.drained().await;
        let rate = f64::from(count) / began.elapsed().as_secs_f64();
        let (requests, refused) = (nginx.requests("POST"), nginx.requests("POST 429"));
        println!("{rate:.1} messages/s; {refused} of {requests} requests were answered 429");
        assert_eq!(
            (numbers(&endpoint).len(), rig.dead_letters().await),
            (count as usize, vec![])
        );
        // A busy machine sends its requests in bursts, so only the measurement demands a tenth.
        let per_refusal = if wanted.is_some() { 10 } else { 4 };
        assert!(per_refusal * refused < requests, "{refused} of {requests}");
        assert!(wanted.is_none() || rate >= 40.0, "{rate}");
        let metrics = daemon.metrics().await.unwrap();
        assert_eq!(metrics.sum("jetsink_attempts_counted_total", &[]), 0.0);
        assert_eq!(
            metrics.sum("jetsink_throttled_total", &[]),
            f64::from(u32::try_from(refused).unwrap())
        );
        daemon.stop().await;
    }

    #[tokio::test]
    async fn a_proxy_that_drops_probes_and_idle_connections_stops_no_message() {
        let endpoint = Endpoint::start();
        let nginx = Nginx::start(
            &endpoint,
            "keepalive_timeout 20ms; if ($request_method != POST) { return 444; }",
        )
        .await;
        let rig = RigPlan::unlimited_deliveries().start().await;
        let mut daemon = Daemon::start(&http_settings(&rig, &nginx.url()), &[]);
        daemon.ready().await;
        for body in small(60) {
            rig.client.publish("src.a", body).await;
            // Less than the longest delay between two tries.
            within(
                Duration::from_secs(14),
                "the message is stored",
                rig.drained(),
            )
            .await;
        }
        assert!(nginx.requests("HEAD 444") > 0 && nginx.requests("POST 204") >= 60);
        daemon.stop().await;
    }
}
