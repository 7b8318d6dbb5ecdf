//! Counts the messages that a destination confirms and drops on purpose.

use std::sync::atomic::{AtomicUsize, Ordering};

use crate::delivery::SinkNotice;

/// The number since the last notice.
#[derive(Debug, Default)]
pub(in crate::sinks) struct DiscardedMessages(AtomicUsize);

impl DiscardedMessages {
    pub(in crate::sinks) fn add(&self, messages: usize) {
        self.0.fetch_add(messages, Ordering::Relaxed);
    }

    pub(in crate::sinks) fn take_notice(&self) -> Option<SinkNotice> {
        let messages = self.0.swap(0, Ordering::Relaxed);
        (messages > 0).then_some(SinkNotice::Discarded { messages })
    }
}
