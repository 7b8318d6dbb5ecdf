//! What a durable has delivered to this process, to notice when its store was restored to an
//! earlier state.
//!
//! A power cut or a restored store can lose the last messages of a stream, the last deliveries of
//! its durables, or both. The sequences are then used again. Usually the numbers of the durable are
//! lower than before. If another daemon has already pulled as many messages again, the time at
//! which the last delivered message was stored shows it.

use std::time::Duration;

use jetsink_jetstream::api::SequenceInfo;
use jetsink_message::envelope::Identity;
use tokio::time::timeout;

use crate::reply::DeliveryFacts;
use crate::streams::stored::StreamReader;

/// The timeout for reading the last message.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The highest numbers that were delivered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct HighWaterMark {
    /// The highest consumer sequence.
    consumer_sequence: u64,
    /// The message with the highest sequence.
    last: Option<Identity>,
}

impl HighWaterMark {
    /// Notes a delivery.
    pub(super) fn note_delivered(&mut self, facts: DeliveryFacts) {
        self.consumer_sequence = self.consumer_sequence.max(facts.consumer_sequence);
        self.note_read(Identity {
            sequence: facts.stream_sequence,
            stored_at: facts.stored_at,
        });
    }

    /// Notes a message that the durable has delivered to somebody, and that was read from the
    /// stream.
    pub(super) fn note_read(&mut self, message: Identity) {
        if self
            .last
            .is_none_or(|last| last.sequence < message.sequence)
        {
            self.last = Some(message);
        }
    }

    /// Whether the position that the server reports is at or beyond this mark.
    pub(super) fn is_reached_by(&self, delivered: &SequenceInfo) -> bool {
        delivered.consumer_seq >= self.consumer_sequence
            && self
                .last
                .is_none_or(|last| delivered.stream_seq >= last.sequence)
    }

    /// Whether another message now has the sequence of the last one. If the message cannot be read,
    /// this is `false`: the message can be settled and removed, or reading is not permitted.
    pub(super) async fn was_overwritten(
        &self,
        delivered: &SequenceInfo,
        reader: &StreamReader,
    ) -> bool {
        // If the server has delivered nothing since its start, the position is the one that it had
        // stored, so no other daemon can have hidden a rollback.
        let Some(last) = self.last.filter(|_| delivered.last_active.is_some()) else {
            return false;
        };
        match timeout(RESPONSE_TIMEOUT, reader.get(last.sequence)).await {
            Ok(Ok(message)) => message.stored_at.0 != 0 && message.stored_at != last.stored_at,
            Ok(Err(_)) | Err(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use jetsink_base::clock::Timestamp;

    use super::*;

    #[test]
    fn a_durable_that_is_behind_in_either_count_was_set_back() {
        let mut past = HighWaterMark::default();
        let at = |consumer_seq, stream_seq| SequenceInfo {
            consumer_seq,
            stream_seq,
            last_active: None,
        };
        assert!(past.is_reached_by(&at(0, 0)));
        past.note_delivered(DeliveryFacts {
            delivered: 1,
            stream_sequence: 7,
            consumer_sequence: 9,
            stored_at: Timestamp(1),
            pending: 0,
        });
        past.note_read(Identity {
            sequence: 3,
            stored_at: Timestamp(2),
        });
        assert!(past.is_reached_by(&at(9, 7)) && past.is_reached_by(&at(10, 8)));
        assert!(!past.is_reached_by(&at(8, 7)) && !past.is_reached_by(&at(9, 6)));
        past.note_read(Identity {
            sequence: 8,
            stored_at: Timestamp(3),
        });
        assert!(!past.is_reached_by(&at(9, 7)));
    }
}
