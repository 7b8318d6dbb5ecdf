//! The messages that this process has stored last. If one of their sequences arrives again with
//! another time, the server has lost writes and reused it. With the same time, it is a redelivery.
//! This works even for a table without a timestamp column.

use std::collections::BTreeMap;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;

/// How many messages are remembered.
const CAPACITY: usize = 10_000;

/// For each sequence, the time at which the stream stored its message.
#[derive(Debug, Default)]
pub(super) struct RecentMessages(BTreeMap<u64, Timestamp>);

impl RecentMessages {
    pub(super) fn insert(&mut self, message: Identity) {
        self.0.insert(message.sequence, message.stored_at);
        if self.0.len() > CAPACITY {
            self.0.pop_first();
        }
    }

    pub(super) fn forget_from(&mut self, sequence: u64) {
        self.0.split_off(&sequence);
    }

    /// Returns the message with the highest sequence.
    pub(super) fn last(&self) -> Option<Identity> {
        let (&sequence, &stored_at) = self.0.last_key_value()?;
        Some(Identity {
            sequence,
            stored_at,
        })
    }

    pub(super) fn contains(&self, message: Identity) -> bool {
        self.0.get(&message.sequence) == Some(&message.stored_at)
    }

    /// Returns a different message that was stored with the same sequence.
    pub(super) fn with_same_sequence(&self, message: Identity) -> Option<Identity> {
        let stored_at = *self.0.get(&message.sequence)?;
        (stored_at != message.stored_at).then_some(Identity {
            stored_at,
            ..message
        })
    }

    /// Returns whether the nearest stored message at or below this sequence has a later time.
    pub(super) fn has_later_predecessor(&self, message: Identity) -> bool {
        let predecessor = self.0.range(..=message.sequence).next_back();
        predecessor.is_some_and(|(_, time)| *time > message.stored_at)
    }
}
