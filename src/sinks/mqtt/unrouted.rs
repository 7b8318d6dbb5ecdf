//! Warns of messages that the broker confirms with "no matching subscribers": it has dropped them.

use std::time::Duration;

use tokio::time::Instant;
use tracing::warn;

use crate::message::envelope::Envelope;

/// The least time between two warnings.
const INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Unrouted {
    /// Messages since the last warning.
    count: u64,
    last_sequence: u64,
    last_warning: Option<Instant>,
}

impl Unrouted {
    pub(super) const fn note(&mut self, message: &Envelope) {
        self.count += 1;
        self.last_sequence = message.stream_sequence;
    }

    pub(super) fn warn_if_due(&mut self) {
        if self
            .last_warning
            .is_none_or(|last| last.elapsed() >= INTERVAL)
        {
            self.warn();
        }
    }

    pub(super) fn warn(&mut self) {
        if self.count == 0 {
            return;
        }
        warn!(
            messages = self.count,
            last_stream_sequence = self.last_sequence,
            "the MQTT broker has no subscriber for these messages, so it confirmed and dropped them"
        );
        self.count = 0;
        self.last_warning = Some(Instant::now());
    }
}
