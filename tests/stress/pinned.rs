//! Two daemons share a pinned durable with three replicas, which allows more unsettled messages
//! than fit in their memory. The memory stays within its limit, and the order survives kills.
//!
//! `JETSINK_KILLS` sets the number of kills. Every fourth is that of the durable's leader.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_harness::{Cluster, Daemon, Endpoint, Settings, ensure, eventually, number_from_env};
use serde_json::json;

use crate::in_flight::InFlight;

/// Four batches of 100, and a quarter of that for parked messages.
const MEMORY: usize = 500;
/// So many messages are stored between two kills, at least.
const BETWEEN_KILLS: usize = 1_200;
/// A slow endpoint keeps the memory full.
const WRITE: Duration = Duration::from_millis(200);

fn settings(urls: Vec<String>, endpoint: &Endpoint) -> Settings {
    let mut settings = Settings::parse(
        r#"
        [consumer]
        stream = "SRC"
        durable = "w"
        mode = "create_if_missing"
        ack_wait = "6s"
        priority_group = "jetsink"
        priority_timeout = "4s"
        max_ack_pending = 1000
        [delivery]
        batch_size = 100
        strict = true
        [dead_letter]
        subject = "dlq.src"
        stream = "DLQ"
        [sink]
        type = "http"
        http.batch = "ndjson"
        "#,
    );
    settings
        .set("nats.servers", urls)
        .set("sink.http.url", endpoint.url());
    settings
}

/// The numbers that the endpoint has, each at its first arrival.
fn first_arrivals(endpoint: &Endpoint) -> Vec<usize> {
    let mut seen = HashSet::new();
    let mut numbers = Vec::new();
    for request in endpoint.accepted() {
        let lines = std::str::from_utf8(&request.body).unwrap().lines();
        let new = lines.map(|line| line.parse().unwrap());
        numbers.extend(new.filter(|number: &usize| seen.insert(*number)));
    }
    numbers
}

async fn gauge(daemon: &Daemon, name: &str) -> f64 {
    let metrics = daemon.metrics().await;
    metrics.map_or(0.0, |metrics| metrics.sum(name, &[]))
}

/// Waits until the endpoint has `count` messages. Returns the most that a daemon had in memory.
async fn flow_until(count: usize, endpoint: &Endpoint, daemons: &[Daemon]) -> f64 {
    let mut most = 0.0_f64;
    eventually("the endpoint gets more messages", async || {
        for daemon in daemons {
            most = most.max(gauge(daemon, "jetsink_in_hand_messages").await);
        }
        let stored = first_arrivals(endpoint).len();
        ensure(stored >= count, format!("{stored} of {count}"))
    })
    .await;
    assert!(most <= MEMORY as f64, "{most} messages were in memory");
    most
}

#[tokio::test(flavor = "multi_thread")]
async fn the_memory_is_bounded_and_the_order_survives_kills_on_three_replicas() {
    let kills: usize = number_from_env("JETSINK_KILLS", 1);
    let (mut cluster, client) = Cluster::start().await;
    for (name, subjects) in [("SRC", "src.>"), ("DLQ", "dlq.>")] {
        let stream = json!({ "name": name, "subjects": [subjects], "num_replicas": 3 });
        client.create_stream(&stream).await;
        client.all_replicas_current(name).await;
    }
    let messages = 2 * BETWEEN_KILLS * (kills + 1);
    let bodies = (0..messages).map(|number| number.to_string().into_bytes());
    client.publish_many("src.a", bodies.collect()).await;
    let endpoint = Endpoint::start();
    endpoint.slow_down(WRITE);
    let settings = settings(cluster.urls(), &endpoint);
    let in_flight = InFlight::watch(cluster.urls()).await;
    let mut first = Daemon::start(&settings, &[]);
    first.ready().await;
    let mut daemons = [first, Daemon::start(&settings, &[])];

    flow_until(BETWEEN_KILLS, &endpoint, &daemons).await;
    let unsettled = in_flight.take_highest();
    assert!(unsettled <= MEMORY, "{unsettled} messages were unsettled");
    for kill in 1..=kills {
        let node = (kill % 4 == 0).then_some(client.durable_leader().await);
        if let Some(node) = node {
            cluster.nodes[node].kill();
        } else {
            let active = usize::from(gauge(&daemons[1], "jetsink_pinned").await > 0.0);
            daemons[active].kill();
            daemons[active] = Daemon::start(&settings, &[]);
        }
        let count = first_arrivals(&endpoint).len() + BETWEEN_KILLS;
        let most = flow_until(count, &endpoint, &daemons).await;
        let unsettled = in_flight.take_highest();
        println!("kill {kill}: at most {most} messages in memory, and {unsettled} unsettled");
        let logs = daemons.each_ref().map(Daemon::log);
        assert!(first_arrivals(&endpoint).is_sorted(), "{logs:#?}");
        if let Some(node) = node {
            cluster.nodes[node].restart().await;
            client.all_replicas_current("SRC").await;
        }
    }
    endpoint.slow_down(Duration::ZERO);
    flow_until(messages, &endpoint, &daemons).await;
    assert!(first_arrivals(&endpoint).into_iter().eq(0..messages));
}
