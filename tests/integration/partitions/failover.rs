//! Homes and guests: who runs a partition when a daemon is late, dies, returns, or cannot write.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::{Daemon, Endpoint, ensure, eventually, eventually_promptly, records};
use rustix::process::Signal;
use serde_json::Value;
use tokio::time::Instant;

use super::{daemon, has_roles, publish, rig, settings, settled, status};

/// A daemon renews its pin after a third of this time, so the pin outlasts a stall of four seconds.
const PRIORITY_TIMEOUT: &str = "7s";

/// How often the daemon has stepped in for a partition, or has given a partition back.
fn role_changes(daemon: &Daemon) -> usize {
    let log = daemon.log();
    log.matches("steps in as a guest").count() + log.matches("gives way").count()
}

/// Whether the home has left its partition to a guest, and has not bound the durable again.
fn is_backing_off(home: &Daemon) -> bool {
    let log = home.log();
    log.rfind("this daemon tries again later") > log.rfind("has bound the durable")
}

#[tokio::test]
async fn guests_run_the_partitions_of_a_missing_home_and_give_them_back() {
    let rig = rig(4).await;
    let mut settings = settings(&rig, 4, 2);
    settings
        .set("delivery.strict", true)
        .set("consumer.priority_timeout", PRIORITY_TIMEOUT);
    let mut first = daemon(&settings, 0);
    first.ready().await;
    for durable in ["p-1", "p-3"] {
        let info = rig.client.consumer_info("SRC", durable).await;
        assert_eq!(info["config"]["priority_policy"], "pinned_client");
    }
    let mut expected = publish(&rig, "{}").await;
    has_roles(&first, &["home", "guest", "home", "guest"]).await;
    settled(&rig, 4).await;

    // The guest has the lock of the directory, and messages keep coming.
    let mut second = daemon(&settings, 1);
    eventually_promptly("the partitions return home", async || {
        expected.push(rig.client.publish("src.k1", "{}").await);
        let (code, text) = second.status(&[]).await;
        ensure(code == Some(0), text)
    })
    .await;
    has_roles(&first, &["home", "standby", "home", "standby"]).await;
    has_roles(&second, &["standby", "home", "standby", "home"]).await;
    expected.extend(publish(&rig, "{}").await);
    settled(&rig, 4).await;

    let shown = status(&second).await.unwrap();
    assert_eq!(shown["daemon"], 1);
    assert_eq!(shown["partitions"]["1"]["pinned"], true);
    assert_eq!(shown["partitions"]["2"]["home"], 0);
    let (_, text) = second.status(&[]).await;
    assert!(
        text.contains("home, pinned") && text.contains("standby for daemon 0"),
        "{text}"
    );
    assert!(second.page().await.contains("Partition 3"));
    let metrics = second.metrics().await.unwrap();
    assert_eq!(
        metrics.sum("jetsink_partition_role", &["role=\"home\""]),
        2.0
    );
    assert!(metrics.sum("jetsink_messages_committed_total", &["partition=\"3\""]) > 0.0);

    // A partition that starts later has the rules of the last reload.
    settings.set("size_policy.max_payload_bytes", "4 B");
    second.configure(&settings);
    second.signal(Signal::HUP);
    second.logs("the configuration was reloaded").await;
    first.kill();
    expected.extend(publish(&rig, "{}").await);
    has_roles(&second, &["guest", "home", "guest", "home"]).await;
    second.ready().await;
    settled(&rig, 4).await;
    let rejected = publish(&rig, "too large").await;
    settled(&rig, 4).await;
    second.stop().await;
    let mut letters = rig.dead_letters().await;
    letters.sort_unstable();
    assert_eq!(letters, rejected);

    let mut stored = Vec::new();
    for partition in 0..4 {
        let records = records(&rig.sink().join(partition.to_string()));
        let subject = |json: &Value| json["subject"].as_str().unwrap().starts_with("src.k");
        assert!(records.iter().all(|record| subject(&record.json)));
        let sequences: Vec<_> = records.iter().map(|record| record.sequence()).collect();
        assert!(
            !sequences.is_empty() && sequences.is_sorted(),
            "{sequences:?}"
        );
        stored.extend(sequences);
    }
    stored.sort_unstable();
    assert_eq!(stored, expected);
}

#[tokio::test]
async fn a_home_whose_writes_fail_leaves_its_partition_to_the_guest() {
    let rig = rig(2).await;
    let endpoints = [Endpoint::start(), Endpoint::start()];
    let start = |number: u32, endpoint: &Endpoint| {
        let mut settings = settings(&rig, 2, 2);
        settings
            .set("consumer.priority_timeout", PRIORITY_TIMEOUT)
            .unset("sink.file")
            .set("sink.type", "http")
            .set("sink.http.url_env", "NODE_URL")
            .set("delivery.order", "subject")
            .set("sink.http.record", "full")
            .set("delivery.retry.max", "1s");
        let (instance, url) = (format!("test-{number}"), endpoint.url());
        Daemon::start(
            &settings,
            &[("JETSINK_INSTANCE", &instance), ("NODE_URL", &url)],
        )
    };
    let (mut working, mut failing) = (start(0, &endpoints[0]), start(1, &endpoints[1]));
    working.ready().await;
    failing.ready().await;
    let mut expected = publish(&rig, "{}").await;
    settled(&rig, 2).await;

    // The probes still succeed. The home stops pulling when its memory is full.
    endpoints[1].answer(|_| StatusCode::SERVICE_UNAVAILABLE.into_response());
    for _ in 0..10 {
        expected.extend(publish(&rig, "{}").await);
    }
    failing.logs("this daemon tries again later").await;
    // If the home is slow to stop, the guest gives way at the same time, and the takeover repeats.
    let mut last_change = (role_changes(&working), Instant::now());
    eventually("the guest keeps the partition", async || {
        expected.push(rig.client.publish("src.k1", "{}").await);
        let changes = role_changes(&working);
        if changes != last_change.0 || !is_backing_off(&failing) {
            last_change = (changes, Instant::now());
        }
        let is_stable = last_change.1.elapsed() > Duration::from_secs(6);
        ensure(is_stable, working.log())
    })
    .await;
    has_roles(&working, &["home", "guest"]).await;
    failing.not_ready_because("partition 1: sink_down").await;

    // It need not wait for the end of its rest when the guest goes.
    endpoints[1].answer(|_| StatusCode::NO_CONTENT.into_response());
    settled(&rig, 2).await;
    working.stop().await;
    expected.extend(publish(&rig, "{}").await);
    has_roles(&failing, &["guest", "home"]).await;
    settled(&rig, 2).await;

    let mut arrived = BTreeSet::new();
    for endpoint in &endpoints {
        let mut last_of_subject = BTreeMap::new();
        for request in endpoint.accepted() {
            let record: Value = serde_json::from_slice(&request.body).unwrap();
            let sequence = record["stream_sequence"].as_u64().unwrap();
            if arrived.insert(sequence) {
                let last = last_of_subject.insert(record["subject"].to_string(), sequence);
                assert!(last < Some(sequence), "{last:?} came before {record}");
            }
        }
    }
    assert_eq!(arrived.into_iter().collect::<Vec<_>>(), expected);
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}
