//! Keeps messages in memory, because a repair looks at each of them several times.

use std::collections::BTreeMap;

use bytes::Bytes;
use jetsink_nats::StreamMessage;
use roaring::RoaringTreemap;

/// Further messages are read from the stream each time.
const MAX_BYTES: usize = 32 << 20;

/// Some messages of one stream, by sequence.
#[derive(Debug, Default)]
pub(super) struct KeptMessages {
    messages: BTreeMap<u64, StreamMessage>,
    bytes: usize,
}

impl KeptMessages {
    /// Returns those of the sequences that are kept. If the memory is full and some are not, it
    /// drops all other messages to make room for them.
    pub(super) fn prepare(&mut self, sequences: &RoaringTreemap) -> RoaringTreemap {
        let kept = self.messages.keys().copied();
        let kept: RoaringTreemap = kept.filter(|kept| sequences.contains(*kept)).collect();
        if self.is_full() && kept.len() < sequences.len() {
            self.retain(|sequence| kept.contains(sequence));
        }
        kept
    }

    pub(super) fn get(&self, sequence: u64) -> Option<StreamMessage> {
        self.messages.get(&sequence).cloned()
    }

    /// Keeps a copy of the message, if there is room.
    pub(super) fn insert(&mut self, message: &StreamMessage) {
        if self.is_full() {
            return;
        }
        self.bytes += size(message);
        let copy = StreamMessage {
            // The original can share a buffer with many messages that are not kept.
            body: Bytes::copy_from_slice(&message.body),
            ..message.clone()
        };
        self.messages.insert(message.sequence, copy);
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(u64) -> bool) {
        self.messages.retain(|sequence, _| keeps(*sequence));
        self.bytes = self.messages.values().map(size).sum();
    }

    const fn is_full(&self) -> bool {
        self.bytes >= MAX_BYTES
    }
}

/// The nodes of the map are about half full.
fn size(message: &StreamMessage) -> usize {
    2 * size_of::<StreamMessage>() + message.weight()
}

#[cfg(test)]
mod tests {
    use jetsink_base::clock::Timestamp;
    use jetsink_message::envelope::Headers;

    use super::*;

    fn half_of_the_memory(sequence: u64) -> StreamMessage {
        StreamMessage {
            sequence,
            stored_at: Timestamp(1),
            subject: "a".into(),
            headers: Headers::new(),
            has_header_block: false,
            body: vec![0; MAX_BYTES / 2].into(),
        }
    }

    #[test]
    fn a_full_memory_makes_room_only_for_messages_that_it_lacks() {
        let mut kept = KeptMessages::default();
        (1..=3).for_each(|sequence| kept.insert(&half_of_the_memory(sequence)));
        assert_eq!(kept.prepare(&[1].into()), [1].into());
        assert_eq!(kept.prepare(&[1, 2, 3].into()), [1, 2].into());
        assert_eq!(kept.prepare(&[2, 3].into()), [2].into());
        kept.insert(&half_of_the_memory(3));
        assert_eq!(kept.prepare(&[1, 2, 3].into()), [2, 3].into());
    }
}
