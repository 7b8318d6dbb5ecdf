//! A publisher that continues whatever happens to the servers, and a ledger of the messages that the stream has confirmed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_nats::{ConnectOptions, HeaderMap};
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

/// What the stream has confirmed: per sequence, whether the message breaks the size policy.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ledger {
    confirmed: Arc<Mutex<BTreeMap<u64, bool>>>,
}

impl Ledger {
    pub(crate) fn note(&self, sequence: u64, breaks_the_policy: bool) {
        self.confirmed
            .lock()
            .unwrap()
            .insert(sequence, breaks_the_policy);
    }

    /// The highest sequence so far.
    pub(crate) fn last(&self) -> u64 {
        self.confirmed
            .lock()
            .unwrap()
            .last_key_value()
            .map_or(0, |(sequence, _)| *sequence)
    }

    /// The sequences of messages that break the policy (`true`), or do not.
    pub(crate) fn sequences(&self, breaking: bool) -> Vec<u64> {
        let confirmed = self.confirmed.lock().unwrap();
        confirmed
            .iter()
            .filter(|(_, breaks)| **breaks == breaking)
            .map(|(sequence, _)| *sequence)
            .collect()
    }
}

/// A publisher of its own connection; one in twenty of its messages breaks a size policy of 1 KiB, unless all are to be good.
#[derive(Debug)]
pub(crate) struct Traffic {
    pub(crate) ledger: Ledger,
    stop: CancellationToken,
    publishing: JoinHandle<()>,
}

impl Traffic {
    /// Starts to publish to `src.a`, at most one message each `pause`.
    pub(crate) async fn start(urls: Vec<String>, pause: Duration) -> Self {
        Self::start_mixed(urls, pause, Some(20)).await
    }

    /// The same with no message that breaks the policy.
    pub(crate) async fn start_good(urls: Vec<String>, pause: Duration) -> Self {
        Self::start_mixed(urls, pause, None).await
    }

    async fn start_mixed(urls: Vec<String>, pause: Duration, breaking_every: Option<u64>) -> Self {
        let options = ConnectOptions::new()
            .request_timeout(Some(Duration::from_secs(2)))
            .reconnect_delay_callback(|_| Duration::from_millis(100));
        let client = options.connect(urls).await.unwrap();
        let (ledger, stop) = (Ledger::default(), CancellationToken::new());
        let publishing = tokio::spawn(publish_on(
            client,
            ledger.clone(),
            pause,
            breaking_every,
            stop.clone(),
        ));
        Self {
            ledger,
            stop,
            publishing,
        }
    }

    /// Stops when the message under way is confirmed. Returns the ledger.
    pub(crate) async fn stop(self) -> Ledger {
        self.stop.cancel();
        self.publishing.await.unwrap();
        self.ledger
    }
}

/// Publishes one message after the other. Repeats each one, with the same message id, until the stream confirms it.
async fn publish_on(
    client: async_nats::Client,
    ledger: Ledger,
    pause: Duration,
    breaking_every: Option<u64>,
    stop: CancellationToken,
) {
    let mut tick = interval(pause);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut number = 0_u64;
    while !stop.is_cancelled() {
        tick.tick().await;
        number += 1;
        let breaks = breaking_every.is_some_and(|every| number.is_multiple_of(every));
        let pad = "p".repeat(if breaks { 2000 } else { 200 });
        let body = format!("{{\"number\":{number},\"pad\":\"{pad}\"}}");
        let sequence = loop {
            if let Some(sequence) = publish(&client, number, &body).await {
                break sequence;
            }
            tick.tick().await;
        };
        ledger.note(sequence, breaks);
    }
}

/// The sequence, if the stream has confirmed it.
async fn publish(client: &async_nats::Client, number: u64, body: &str) -> Option<u64> {
    let mut headers = HeaderMap::new();
    headers.insert("Nats-Msg-Id", number.to_string());
    let answer = client
        .request_with_headers("src.a", headers, body.to_owned().into())
        .await
        .ok()?;
    let answer: Value = serde_json::from_slice(&answer.payload).ok()?;
    // The sequence is 0 if the message is not stored, for instance while a message of the same id waits for a quorum.
    answer["seq"]
        .as_u64()
        .filter(|sequence| answer["error"].is_null() && *sequence > 0)
}
