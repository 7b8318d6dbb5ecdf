//! Counts the messages that a destination confirms and drops on purpose.

use std::sync::atomic::{AtomicUsize, Ordering};

use jetsink_delivery::SinkNotice;

/// The number since the last notice.
#[derive(Debug, Default)]
pub struct DiscardedMessages(AtomicUsize);

impl DiscardedMessages {
    pub fn add(&self, messages: usize) {
        self.0.fetch_add(messages, Ordering::Relaxed);
    }

    pub fn take_notice(&self) -> Option<SinkNotice> {
        let messages = self.0.swap(0, Ordering::Relaxed);
        (messages > 0).then_some(SinkNotice::Discarded { messages })
    }
}
