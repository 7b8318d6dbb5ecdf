//! How many messages were in flight at a fault, by the state of the durable.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_nats::ConnectOptions;
use jetsink_harness::Client;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, timeout};

/// Much shorter than the ack wait: messages that a fault leaves unsettled stay outstanding for at least an ack wait.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// How long a request delays the next one. No server responds until a new leader is elected.
const ANSWER: Duration = Duration::from_millis(200);

/// Watches how many messages of the durable are delivered and not settled.
#[derive(Debug)]
pub(crate) struct InFlight {
    highest: Arc<AtomicUsize>,
    _watching: JoinSet<()>,
}

impl InFlight {
    /// Asks through each of these servers, since some may be down.
    pub(crate) async fn watch(urls: Vec<String>) -> Self {
        let (highest, mut watching) = (Arc::new(AtomicUsize::new(0)), JoinSet::new());
        for url in urls {
            let options = ConnectOptions::new().reconnect_delay_callback(|_| ANSWER);
            let client = Client::connect_to(vec![url], options).await;
            watching.spawn(watch(client, Arc::clone(&highest)));
        }
        Self {
            highest,
            _watching: watching,
        }
    }

    /// The highest number since the last call.
    pub(crate) fn take_highest(&self) -> usize {
        self.highest.swap(0, Ordering::Relaxed)
    }
}

async fn watch(client: Client, highest: Arc<AtomicUsize>) {
    let mut tick = interval(LOOK_EVERY);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut requests = JoinSet::new();
    loop {
        tick.tick().await;
        let (client, highest) = (client.clone(), Arc::clone(&highest));
        // A late response still counts: it may be the only one that shows the peak.
        requests.spawn(async move {
            if let Ok(info) = client.try_api("CONSUMER.INFO.SRC.w", &Value::Null).await {
                let outstanding = info["num_ack_pending"].as_u64().unwrap_or_default();
                highest.fetch_max(outstanding.try_into().unwrap(), Ordering::Relaxed);
            }
        });
        drop(timeout(ANSWER, requests.join_next()).await);
    }
}
