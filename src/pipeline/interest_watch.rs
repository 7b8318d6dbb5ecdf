//! Reads all consumers of an interest stream regularly, to notice publishes that none of them
//! wants. With a single consumer the stream watch does that.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::config::Settings;
use crate::diagnostics::Warning;
use crate::jetstream::watch::Census;
use crate::nats::{BoundConsumer, FactsReader};
use crate::telemetry::{Health, Metrics};

/// A list of consumers is expensive in a cluster, so it is read at every sixth watch interval.
const INTERVALS: u32 = 6;
/// The pause after a failed request, which the server may have denied.
const AFTER_FAILURE: Duration = Duration::from_secs(600);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// A consumer counts a new message as pending a moment after the stream has stored it.
const CONSUMER_LAG: Duration = Duration::from_secs(2);

/// The watch of one binding.
#[derive(Debug)]
pub(super) struct InterestWatch {
    bound: BoundConsumer,
    stream: String,
    period: Duration,
    metrics: Arc<Metrics>,
    health: Health,
}

impl InterestWatch {
    /// `None` if no publish can vanish, or if the first partition watches for this one.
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
            period: settings.delivery.watch_interval.saturating_mul(INTERVALS),
            metrics: Arc::clone(metrics),
            health: health.clone(),
        })
    }

    /// Runs until it is dropped.
    pub(super) async fn run(self) {
        let mut before = None;
        loop {
            before = self.compare_with(before.as_ref()).await;
            let pause = match before {
                Some(_) => self.period,
                None => self.period.max(AFTER_FAILURE),
            };
            sleep(pause).await;
        }
    }

    /// Warns of what has vanished since `before`. Returns the new census, unless a request failed.
    async fn compare_with(&self, before: Option<&Census>) -> Option<Census> {
        let connection = self.bound.connection();
        let mut census = Census {
            stream: connection.stream(&self.stream).await.ok()?,
            ..Census::default()
        };
        if census.stream.state.consumer_count < 2 {
            return Some(census);
        }
        self.read_consumers(&mut census).await?;
        let vanished = |census: &Census| before.map_or(0, |before| census.vanished_since(before));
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
