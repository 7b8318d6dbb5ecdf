//! The last hour in numbers, for `/status`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::activity::Activity;
use jetsink_telemetry::Metrics;
use parking_lot::Mutex;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

/// The time between two samples.
pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// Samples of one hour.
const MAX_SAMPLES: usize = 360;
/// The rates in `flow` of `/status` are averages over this time.
pub(super) const FLOW_WINDOW: Duration = Duration::from_secs(30);

/// The time between two samples for the current rates.
const TICK: Duration = Duration::from_secs(1);
/// The current rates cover this many ticks.
const CURRENT_TICKS: usize = 5;

/// What the daemon had done and what waited at one time.
#[derive(Clone, Debug)]
pub(super) struct Sample {
    pub(super) at: Instant,
    /// Deliveries received since the start.
    pub(super) received: u64,
    /// Messages that the sink has stored since the start.
    pub(super) stored: u64,
    /// Messages that a transform has skipped since the start.
    pub(super) skipped: u64,
    /// Messages rejected since the start, by reason.
    pub(super) rejected: BTreeMap<String, u64>,
    /// Messages since the start whose bodies are gone.
    pub(super) lost: u64,
    /// Messages that are not settled, delivered or not.
    pub(super) waiting: u64,
    /// The messages that have come for the first time since the start, and those that are not
    /// delivered yet. It grows with each publish. `None` while the backlog is not known.
    pub(super) published: Option<u64>,
}

impl Sample {
    pub(super) fn now(metrics: &Metrics) -> Self {
        let published = metrics.knows_backlog().then(|| published(metrics));
        let waiting = metrics
            .consumer_pending
            .value()
            .saturating_add(metrics.consumer_ack_pending.value());
        // The numbers of the server can be older than the messages in memory.
        let waiting = waiting
            .max(metrics.in_hand_messages.value())
            .max(metrics.advisory_backlog.value());
        Self {
            at: Instant::now(),
            received: metrics.messages_received.value(),
            stored: metrics.messages_committed.value(),
            skipped: metrics.messages_skipped.value(),
            rejected: metrics.messages_rejected.counts_by("reason"),
            lost: metrics.messages_lost.value(),
            waiting: u64::try_from(waiting).unwrap_or(0),
            published,
        }
    }

    /// Messages rejected since the start, for any reason.
    pub(super) fn all_rejected(&self) -> u64 {
        self.rejected.values().sum()
    }
}

/// Each delivery updates all three numbers, so they fit together. The count of unsettled messages
/// would be as old as the last poll.
fn published(metrics: &Metrics) -> u64 {
    let received = metrics.messages_received.value();
    let first_deliveries = received.saturating_sub(metrics.redeliveries_received.value());
    let pending = u64::try_from(metrics.consumer_pending.value()).unwrap_or(0);
    first_deliveries.saturating_add(pending)
}

/// The samples, the oldest first.
#[derive(Debug, Default)]
pub(super) struct History {
    hour: Mutex<VecDeque<Sample>>,
    seconds: Mutex<VecDeque<Sample>>,
}

impl History {
    /// Takes samples. Never ends.
    pub(super) async fn record_samples(self: Arc<Self>, metrics: Arc<Metrics>, activity: Activity) {
        tokio::join!(
            self.sample_hour(&metrics),
            self.sample_seconds(&metrics, &activity)
        );
    }

    async fn sample_hour(&self, metrics: &Metrics) {
        let mut ticks = interval(SAMPLE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            push(&self.hour, Sample::now(metrics), MAX_SAMPLES);
        }
    }

    async fn sample_seconds(&self, metrics: &Metrics, activity: &Activity) {
        loop {
            push(&self.seconds, Sample::now(metrics), CURRENT_TICKS);
            let paused_at = Instant::now();
            activity.active().await;
            // No count has changed in the quiet time, which must not dilute the next rates.
            let pause = paused_at.elapsed();
            for sample in self.seconds.lock().iter_mut() {
                sample.at += pause;
            }
            sleep(TICK).await;
        }
    }

    /// The sample from which the current rates count.
    pub(super) fn rate_baseline(&self) -> Option<Sample> {
        self.seconds.lock().front().cloned()
    }

    /// Calls `read` with the samples, without copying them.
    pub(super) fn read_samples(&self, read: impl FnOnce(&[Sample])) {
        read(self.hour.lock().make_contiguous());
    }

    pub(super) fn samples(&self) -> Vec<Sample> {
        self.hour.lock().iter().cloned().collect()
    }
}

/// Adds a sample, and keeps the newest `max_samples`.
fn push(samples: &Mutex<VecDeque<Sample>>, sample: Sample, max_samples: usize) {
    let mut samples = samples.lock();
    if samples.len() == max_samples {
        samples.pop_front();
    }
    samples.push_back(sample);
}

/// The sample to compare the present with: about this old, or the oldest.
pub(super) fn sample_aged(samples: &[Sample], age: Duration) -> Option<&Sample> {
    let newer = samples.iter().position(|sample| sample.at.elapsed() < age);
    samples.get(newer.unwrap_or(samples.len()).saturating_sub(1))
}

/// The newest samples that all know the backlog.
pub(super) fn since_backlog_known(samples: &[Sample]) -> &[Sample] {
    let mut runs = samples.rsplit(|sample| sample.published.is_none());
    runs.next().unwrap_or_default()
}
