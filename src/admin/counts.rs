//! The counts and rates at each stage of a pipeline, as `/status` shows them.

use jetsink_base::reason::Stage;
use jetsink_telemetry::Metrics;
use serde::{Deserialize, Serialize};

use super::history::Sample;
use super::status::non_negative;

/// What has passed each stage since the start, and what is there now.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Totals {
    /// Deliveries received, redeliveries included.
    pub(crate) received: u64,
    /// Redeliveries received.
    pub(crate) redelivered: u64,
    /// Deliveries that are in memory and not settled now.
    pub in_flight: u64,
    /// Messages that a transform has skipped.
    pub skipped: u64,
    /// Messages rejected before they reached the sink.
    pub(crate) rejected: u64,
    /// Messages that the sink has refused, or whose attempts were used up.
    pub(crate) refused: u64,
    /// Messages that the sink has failed to store, and that wait for a retry now.
    pub(crate) retrying: u64,
    /// Messages that the sink has stored.
    pub stored: u64,
    /// Bytes of body, headers and subject of these messages.
    pub(crate) stored_bytes: u64,
}

/// Messages per second, over the last five seconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Rates {
    /// Deliveries received.
    pub(crate) received: f64,
    /// Messages that the sink has stored.
    pub(crate) stored: f64,
    /// Messages that a check has rejected or the sink has refused.
    pub rejected: f64,
}

impl Totals {
    pub(super) fn now(metrics: &Metrics, sample: &Sample) -> Self {
        let mut by_stage = metrics.messages_rejected.counts_by("stage");
        let refused = by_stage.remove(Stage::Sink.as_str()).unwrap_or(0);
        Self {
            received: sample.received,
            redelivered: metrics.redeliveries_received.value(),
            // The gauge may have changed since the sample, and the two must not contradict.
            in_flight: non_negative(metrics.in_hand_messages.value()).min(sample.waiting),
            skipped: sample.skipped,
            rejected: by_stage.values().sum(),
            refused,
            retrying: non_negative(metrics.waiting_messages.value()),
            stored: sample.stored,
            stored_bytes: metrics.bytes_committed.value(),
        }
    }
}

impl Rates {
    pub(super) fn between(before: Option<&Sample>, now: &Sample) -> Self {
        let before = before.unwrap_or(now);
        let seconds = now.at.duration_since(before.at).as_secs_f64().max(1.0);
        let rate = |count: fn(&Sample) -> u64| {
            let more = count(now).saturating_sub(count(before));
            (more as f64 / seconds * 10.0).round() / 10.0
        };
        Self {
            received: rate(|sample| sample.received),
            stored: rate(|sample| sample.stored),
            rejected: rate(Sample::all_rejected),
        }
    }
}
