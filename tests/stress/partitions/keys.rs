//! Numbered messages for many keys: their publisher, and the endpoint's view of them. Message `n`
//! has the key `n % keys`.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_nats::{ConnectOptions, HeaderMap};
use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use futures_util::future::join_all;
use jetsink_harness::Endpoint;
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval};

pub(super) const PARTITIONS: usize = 12;
/// Messages that are published at once. They have different keys, so each key keeps its order.
pub(super) const WAVE: usize = 50;

/// The partition that the server's `partition()` gives a key: its FNV-1a hash.
fn partition(key: usize) -> usize {
    let key = key.to_string();
    let hash = key.bytes().fold(0x811C_9DC5_u32, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    });
    usize::try_from(hash).unwrap() % PARTITIONS
}

/// Publishes at a steady rate, and repeats each message until the stream confirms it.
pub(super) struct Publisher {
    confirmed: Arc<AtomicUsize>,
    /// It stops when so many are confirmed.
    limit: Arc<AtomicUsize>,
    task: JoinHandle<()>,
}

impl Publisher {
    pub(super) async fn start(urls: Vec<String>, keys: usize, per_message: Duration) -> Self {
        let options = ConnectOptions::new()
            .request_timeout(Some(Duration::from_secs(1)))
            .reconnect_delay_callback(|_| Duration::from_millis(100));
        let client = options.connect(urls).await.unwrap();
        let confirmed = Arc::new(AtomicUsize::new(0));
        let limit = Arc::new(AtomicUsize::new(usize::MAX));
        let (count, end) = (Arc::clone(&confirmed), Arc::clone(&limit));
        let task = tokio::spawn(async move {
            let mut tick = interval(per_message * u32::try_from(WAVE).unwrap());
            tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut first = 0;
            while first < end.load(Ordering::Acquire) {
                tick.tick().await;
                join_all(
                    (first..first + WAVE).map(|message| publish(&client, message % keys, message)),
                )
                .await;
                first += WAVE;
                count.store(first, Ordering::Release);
            }
        });
        Self {
            confirmed,
            limit,
            task,
        }
    }

    /// No message from this number on has been sent yet.
    pub(super) fn first_unsent(&self) -> usize {
        self.confirmed.load(Ordering::Acquire) + WAVE
    }

    /// Stops once at least so many messages are confirmed. Returns their number.
    pub(super) async fn finish(self, at_least: usize) -> usize {
        self.limit.store(at_least, Ordering::Release);
        self.task.await.unwrap();
        self.confirmed.load(Ordering::Acquire)
    }
}

async fn publish(client: &async_nats::Client, key: usize, message: usize) {
    let mut retry = interval(Duration::from_millis(100));
    retry.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        retry.tick().await;
        let mut headers = HeaderMap::new();
        headers.insert("Nats-Msg-Id", message.to_string());
        let (subject, body) = (format!("src.{key}"), message.to_string());
        let response = client.request_with_headers(subject, headers, body.into());
        if let Ok(response) = response.await
            && let Ok(ack) = serde_json::from_slice::<Value>(&response.payload)
            && ack["error"].is_null()
            && ack["seq"].as_u64() > Some(0)
        {
            return;
        }
    }
}

/// What the endpoint has received.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    /// For each message, whether it has arrived.
    seen: Vec<bool>,
    pub(super) distinct: usize,
    pub(super) duplicates: usize,
    /// Messages that arrived before the previous one of their key.
    pub(super) too_early: Vec<String>,
    /// The newest message of each partition.
    pub(super) newest: [usize; PARTITIONS],
}

impl Arrivals {
    pub(super) fn record_at(endpoint: &Endpoint, keys: usize) -> Arc<Mutex<Self>> {
        let arrivals = Arc::new(Mutex::new(Self::default()));
        let shared = Arc::clone(&arrivals);
        endpoint.answer(move |request| {
            let mut arrivals = shared.lock().unwrap();
            for line in std::str::from_utf8(&request.body).unwrap().lines() {
                arrivals.note(line.parse().unwrap(), keys);
            }
            StatusCode::NO_CONTENT.into_response()
        });
        arrivals
    }

    fn note(&mut self, message: usize, keys: usize) {
        self.seen.resize(self.seen.len().max(message + 1), false);
        if std::mem::replace(&mut self.seen[message], true) {
            self.duplicates += 1;
            return;
        }
        self.distinct += 1;
        let partition = partition(message % keys);
        if message >= keys && !self.seen[message - keys] {
            self.too_early
                .push(format!("{message} in partition {partition}"));
        }
        self.newest[partition] = self.newest[partition].max(message);
    }
}
