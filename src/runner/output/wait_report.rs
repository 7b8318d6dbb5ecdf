//! Tells the operator which messages wait for their next try, and why: in readiness, in the log and
//! in metrics.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tracing::warn;

use crate::disposition::backpressure::Pacer;
use crate::runner::in_hand::InHand;
use crate::telemetry::Metrics;

/// How often the waiting messages are examined.
const REFRESH: Duration = Duration::from_millis(500);

/// What readiness says about the waiting messages.
#[derive(Debug)]
pub(super) struct WaitReport {
    text: Option<Arc<str>>,
    refreshed: Instant,
}

impl WaitReport {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            text: None,
            refreshed: now,
        }
    }

    pub(super) fn text(&self) -> Option<Arc<str>> {
        self.text.clone()
    }

    /// Updates the text, the log and the metrics.
    pub(super) fn refresh(
        &mut self,
        in_hand: &InHand,
        pacer: &Pacer,
        is_sink_down: bool,
        metrics: &Metrics,
    ) {
        let now = Instant::now();
        let count = in_hand.with_waiting(|waiting| waiting.len());
        metrics.waiting_messages.set(count);
        let is_outdated = count == 0 && self.text.is_some();
        if !is_outdated && now.duration_since(self.refreshed) < REFRESH {
            return;
        }
        metrics.request_rate_limit.set(pacer.whole_rate());
        let is_paused = pacer.paused_until().is_some();
        let summary = in_hand.with_waiting(|waiting| waiting.summarize(is_paused, now));
        let age = summary
            .oldest
            .map_or(0, |since| now.duration_since(since).as_secs());
        metrics.waiting_age.set(age);
        // While the sink cannot be reached, every message waits for that one reason.
        self.text = summary.text.filter(|_| !is_sink_down).map(Into::into);
        self.refreshed = now;
        for (stream_sequence, error) in summary.unlogged {
            warn!(
                stream_sequence,
                error = &*error,
                "the message waits: the sink has not stored it, and nothing shows yet that the message is to blame. To give up on it, \
                 list it in delivery.dead_letter_sequences and send SIGHUP"
            );
        }
    }
}
