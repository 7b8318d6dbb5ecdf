//! Warns of messages that the broker confirms with "no matching subscribers": it has dropped them.

use tracing::warn;

use crate::base::log_throttle::LogThrottle;
use crate::message::envelope::Envelope;

#[derive(Debug, Default)]
pub(super) struct Unrouted {
    /// Messages since the last warning.
    count: u64,
    last_sequence: u64,
    log_throttle: LogThrottle<60>,
}

impl Unrouted {
    pub(super) const fn note(&mut self, message: &Envelope) {
        self.count += 1;
        self.last_sequence = message.stream_sequence;
    }

    pub(super) fn warn_if_due(&mut self) {
        if self.count > 0 && self.log_throttle.is_due() {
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
    }
}
