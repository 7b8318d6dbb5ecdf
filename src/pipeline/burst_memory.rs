//! Returns the memory of a burst to the system. The allocator does that by itself only while a
//! thread allocates, so an idle pipeline would keep its peak (adr/0018).

use jetsink_telemetry::Metrics;

/// This many messages or bytes make a burst. Less work leaves too little memory to collect.
const BURST_MESSAGES: u64 = 1000;
const BURST_BYTES: u64 = 4 << 20;

/// The work that a pipeline had done when the allocator last collected.
#[derive(Debug, Default)]
pub(super) struct BurstMemory {
    messages: u64,
    bytes: u64,
}

impl BurstMemory {
    /// Lets the allocator collect, if this pause of the flow follows a burst.
    pub(super) fn note_pause(&mut self, metrics: &Metrics) {
        let messages = metrics.messages_received.value();
        if self.take_burst(messages, metrics.bytes_committed.value()) {
            mimalloc::collect(true);
        }
    }

    /// Whether these totals are a burst ahead of the last collection. If so, they replace it.
    fn take_burst(&mut self, messages: u64, bytes: u64) -> bool {
        let is_burst = messages.saturating_sub(self.messages) >= BURST_MESSAGES
            || bytes.saturating_sub(self.bytes) >= BURST_BYTES;
        if is_burst {
            *self = Self { messages, bytes };
        }
        is_burst
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_messages_or_many_bytes_are_collected_once() {
        let mut memory = BurstMemory::default();
        for (messages, bytes, is_burst) in [
            (999, 0, false),
            (1000, 0, true),
            (1001, 100, false),
            (1005, BURST_BYTES, true),
            (1005, BURST_BYTES, false),
        ] {
            assert_eq!(memory.take_burst(messages, bytes), is_burst, "{messages}");
        }
    }
}
