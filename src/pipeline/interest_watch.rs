//! Reads all consumers of an interest stream regularly, to notice publishes that none of them
//! wants. With a single consumer the stream watch does that.
//!
//! An interest stream confirms such a publish and discards it. A `Census` is a snapshot of the
//! stream and its consumers; two of them show how many messages vanished in between.

use std::sync::Arc;
use std::time::Duration;

use jetsink_config::Settings;
use jetsink_diagnostics::Warning;
use jetsink_jetstream::watch::Census;
use jetsink_nats::{BoundConsumer, FactsReader};
use jetsink_telemetry::{Health, Metrics};
use tokio::time::sleep;

/// A list of consumers is expensive in a cluster, so it is read at every sixth watch interval.
const WATCH_INTERVALS_PER_POLL: u32 = 6;
/// The pause after a failed request, which the server may have denied.
const FAILURE_RETRY_DELAY: Duration = Duration::from_secs(600);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// A consumer counts a new message as pending a moment after the stream has stored it.
const CONSUMER_LAG: Duration = Duration::from_secs(2);

/// The watch of one binding.
#[derive(Debug)]
pub(super) struct InterestWatch {
    bound: BoundConsumer,
    stream: String,
    interval: Duration,
    metrics: Arc<Metrics>,
    health: Health,
}

impl InterestWatch {
    /// Returns `None` if no publish can vanish, and for all partitions but the first, which watches
    /// the whole stream.
    pub(super) fn new(
        bound: &BoundConsumer,
        settings: &Settings,
        metrics: &Arc<Metrics>,
        health: &Health,
    ) -> Option<Self> {
        let is_needed = bound.stream.as_ref()?.config.retention == "interest"
            && !bound.info.config.filters().is_empty()
            && matches!(settings.consumer.partition, None | Some(0));
        is_needed.then(|| Self {
            bound: bound.clone(),
            stream: settings.consumer.stream.clone(),
            interval: settings
                .delivery
                .watch_interval
                .saturating_mul(WATCH_INTERVALS_PER_POLL),
            metrics: Arc::clone(metrics),
            health: health.clone(),
        })
    }

    /// Runs until it is dropped.
    pub(super) async fn run(self) {
        let mut previous = None;
        loop {
            previous = self.compare_with(previous.as_ref()).await;
            let pause = match previous {
                Some(_) => self.interval,
                None => self.interval.max(FAILURE_RETRY_DELAY),
            };
            sleep(pause).await;
        }
    }

    /// Warns of what has vanished since `previous`. Returns the new census, unless a request
    /// failed.
    async fn compare_with(&self, previous: Option<&Census>) -> Option<Census> {
        let connection = self.bound.connection();
        let mut census = Census {
            stream: connection.stream(&self.stream).await.ok()?,
            ..Census::default()
        };
        if census.stream.state.consumer_count < 2 {
            return Some(census);
        }
        self.read_consumers(&mut census).await?;
        let vanished =
            |census: &Census| previous.map_or(0, |previous| census.vanished_since(previous));
        if vanished(&census) > 0 {
            sleep(CONSUMER_LAG).await;
            self.read_consumers(&mut census).await?;
            self.report(&census, vanished(&census));
        }
        Some(census)
    }

    async fn read_consumers(&self, census: &mut Census) -> Option<()> {
        let connection = self.bound.connection();
        let reader = FactsReader::new(connection, REQUEST_TIMEOUT);
        let consumers = reader.consumers(&self.stream).await;
        census.consumers.clone_from(consumers.found()?);
        let state = connection.stream(&self.stream).await.ok()?.state;
        census.last_sequence_after = state.last_seq;
        // The list lacks consumers whose servers do not respond. An empty one proves nothing.
        if census.consumers.len() != state.consumer_count {
            census.consumers.clear();
        }
        Some(())
    }

    fn report(&self, census: &Census, vanished: u64) {
        if vanished == 0 {
            return;
        }
        self.metrics.stream_vanished.add(vanished);
        self.health.raise(
            Warning::PublishesVanish,
            &self.stream,
            &census.describe(vanished),
        );
    }
}
