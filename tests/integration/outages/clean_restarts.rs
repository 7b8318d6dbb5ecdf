//! Clean stops do not count towards `delivery.crash_limit`, and crashes still do.

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::{Daemon, Endpoint, Rig, Settings, ensure, eventually};
use serde_json::{Value, json};

/// A durable that jetsink creates, and three orders for a webhook that responds with 500.
struct Outage {
    rig: Rig,
    endpoint: Endpoint,
    settings: Settings,
}

impl Outage {
    async fn begin() -> Self {
        let rig = Rig::start().await;
        rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
        let endpoint = Endpoint::start();
        endpoint.answer(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response());
        let mut settings = rig.settings_with_usual_limits();
        settings
            .unset("sink")
            .set("sink.type", "http")
            .set("sink.http.url", endpoint.url())
            .set("consumer.mode", "create_if_missing")
            .set("consumer.ack_wait", "2s");
        for id in 1..=3 {
            let order = json!({ "id": id }).to_string();
            rig.client.publish("src.order", order).await;
        }
        Self {
            rig,
            endpoint,
            settings,
        }
    }

    /// Starts a daemon, and waits until it has received this many messages.
    async fn daemon_with(&self, messages: f64) -> Daemon {
        let daemon = Daemon::start(&self.settings, &[]);
        receives(&daemon, messages).await;
        daemon
    }

    async fn metadata(&self) -> Value {
        self.rig.client.consumer_info("SRC", "w").await["config"]["metadata"].clone()
    }
}

async fn receives(daemon: &Daemon, messages: f64) {
    eventually("the daemon receives messages", async || {
        let metrics = daemon.metrics().await?;
        let received = metrics.sum("jetsink_messages_received_total", &[]);
        ensure(received >= messages, daemon.log())
    })
    .await;
}

#[tokio::test]
async fn thirty_clean_restarts_during_an_outage_make_no_dead_letter() {
    let outage = Outage::begin().await;
    outage.daemon_with(1.0).await.stop().await;
    let record = outage.metadata().await["jetsink.pipeline"].clone();
    for _ in 0..30 {
        outage.daemon_with(1.0).await.stop().await;
    }
    let metadata = outage.metadata().await;
    assert!(record.is_string() && metadata["jetsink.pipeline"] == record);
    let note: Value =
        serde_json::from_str(metadata["jetsink.clean_stop"].as_str().unwrap()).unwrap();
    assert!(note["deliveries"].as_u64() > Some(10), "{note}");

    outage.endpoint.answer(|_| StatusCode::OK.into_response());
    let daemon = outage.daemon_with(1.0).await;
    outage.rig.drained().await;
    daemon.stop().await;
    assert_eq!(outage.rig.dead_letters().await, [0_u64; 0]);
    assert_eq!(outage.endpoint.accepted().len(), 3);
}

#[tokio::test]
async fn rollouts_with_overlapping_daemons_make_no_dead_letter() {
    let mut outage = Outage::begin().await;
    outage.rig.client.delete_many("SRC", &[2, 3]).await;
    outage.settings.set("delivery.crash_limit", 4);
    let mut old = outage.daemon_with(1.0).await;
    for _ in 0..8 {
        let mut new = Daemon::start(&outage.settings, &[]);
        new.ready().await;
        old.stop().await;
        receives(&new, 1.0).await;
        old = new;
    }
    outage.endpoint.answer(|_| StatusCode::OK.into_response());
    outage.rig.drained().await;
    assert_eq!(outage.rig.dead_letters().await, [0_u64; 0]);
    assert_eq!(outage.endpoint.accepted().len(), 1);
}

#[tokio::test]
async fn crashes_after_a_clean_stop_still_lead_to_a_dead_letter() {
    let mut outage = Outage::begin().await;
    outage.rig.client.delete_many("SRC", &[2, 3]).await;
    outage.settings.set("delivery.crash_limit", 3);
    for _ in 0..3 {
        outage.daemon_with(1.0).await.stop().await;
    }
    assert_eq!(outage.rig.dead_letters().await, [0_u64; 0]);
    for _ in 0..2 {
        outage.daemon_with(1.0).await.kill();
    }
    let daemon = Daemon::start(&outage.settings, &[]);
    outage.rig.drained().await;
    daemon.stop().await;
    let letters = outage.rig.client.messages("DLQ").await;
    assert_eq!(letters[0].header("Jetsink-Reason"), Some("suspected_crash"));
}
