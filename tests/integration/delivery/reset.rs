//! `nats consumer reset` (server 2.14 and later) while the daemon runs.

use std::collections::BTreeSet;
use std::time::Duration;

use jetsink_harness::{Daemon, Endpoint, RigPlan, ensure, eventually};
use serde_json::json;

const MESSAGES: u64 = 300;

fn numbers(endpoint: &Endpoint) -> Vec<u64> {
    let mut numbers = Vec::new();
    for request in endpoint.accepted() {
        let lines = std::str::from_utf8(&request.body).unwrap().lines();
        numbers.extend(lines.map(|line| line.parse::<u64>().unwrap()));
    }
    numbers
}

/// Waits until the endpoint has at least so many messages. Returns their number.
async fn stored_at_least(count: usize, endpoint: &Endpoint) -> usize {
    eventually("more messages are stored", async || {
        let stored = numbers(endpoint).len();
        (stored >= count)
            .then_some(stored)
            .ok_or_else(|| stored.to_string())
    })
    .await
}

#[tokio::test]
async fn a_reset_with_messages_in_flight_replays_the_stream() {
    let rig = RigPlan::redelivering().start().await;
    let bodies = (1..=MESSAGES).map(|sequence| sequence.to_string().into_bytes());
    rig.client.publish_many("src.a", bodies.collect()).await;
    let endpoint = Endpoint::start();
    endpoint.slow_down(Duration::from_millis(200));
    let mut settings = rig.settings_with_usual_limits();
    settings
        .unset("sink.file")
        .set("sink.type", "http")
        .set("sink.http.url", endpoint.url())
        .set("sink.http.batch", "ndjson");
    let mut daemon = Daemon::start(&settings, &[]);
    stored_at_least(80, &endpoint).await;
    // With room for a pull, the durable would soon pass the messages in flight again.
    endpoint.slow_down(Duration::from_secs(1));
    let before = stored_at_least(numbers(&endpoint).len() + 11, &endpoint).await;
    eventually("the memory is full", async || {
        let info = rig.client.consumer_info("SRC", "w").await;
        let delivered = info["delivered"]["stream_seq"].as_u64().unwrap();
        let room_ends = (numbers(&endpoint).len() + 30) as u64;
        ensure(
            info["num_ack_pending"] == 40 && delivered > room_ends,
            info.to_string(),
        )
    })
    .await;

    let reset = json!({ "seq": 10 });
    rig.client.api("CONSUMER.RESET.SRC.w", &reset).await;
    endpoint.slow_down(Duration::ZERO);
    rig.drained().await;
    let since: BTreeSet<u64> = numbers(&endpoint).into_iter().skip(before).collect();
    // A message that comes again while it is still in memory is not written twice.
    assert!(
        (10..=60).all(|sequence| since.contains(&sequence)),
        "{since:?}"
    );
    let all: BTreeSet<u64> = numbers(&endpoint).into_iter().collect();
    assert!(all.into_iter().eq(1..=MESSAGES));
    // A warning is possible if the durable passes a message again between two tries of its ACK.
    daemon.ready().await;
    daemon.stop().await;
}
