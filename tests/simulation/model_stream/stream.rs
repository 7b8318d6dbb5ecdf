//! What the stream keeps.

use std::collections::BTreeMap;

use bytes::Bytes;
use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::{Headers, Identity};

/// How long a stream keeps a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retention {
    /// Until its limits are reached.
    Limits,
    /// Until it is acknowledged.
    WorkQueue,
    /// Until it is acknowledged, or until there is no durable.
    Interest,
}

/// A stream's configuration.
#[derive(Clone, Debug)]
pub(crate) struct StreamConfig {
    /// The name of the stream.
    pub(crate) name: String,
    /// How long it keeps messages.
    pub(crate) retention: Retention,
    /// Messages it keeps; the oldest goes first.
    pub(crate) max_messages: Option<usize>,
    /// Messages of one subject; the oldest goes first.
    pub(crate) max_per_subject: Option<usize>,
}

impl StreamConfig {
    /// Whether its limits can remove a message that is delivered and not settled.
    #[must_use]
    pub(crate) const fn removes_unsettled(&self) -> bool {
        self.max_messages.is_some() || self.max_per_subject.is_some()
    }
}

impl Default for StreamConfig {
    fn default() -> Self {
        Self {
            name: "SRC".into(),
            retention: Retention::Limits,
            max_messages: None,
            max_per_subject: None,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct StoredMessage {
    pub(super) subject: String,
    pub(super) headers: Headers,
    pub(super) payload: Bytes,
    pub(super) stored_at: Timestamp,
}

impl StoredMessage {
    /// The size of its delivery, as [`Envelope::weight`](jetsink_message::envelope::Envelope::weight) counts it.
    pub(super) fn weight(&self) -> usize {
        self.subject.len() + self.headers.total_bytes() + self.payload.len()
    }
}

#[derive(Clone, Debug)]
pub(super) struct Stream {
    pub(super) config: StreamConfig,
    messages: BTreeMap<u64, StoredMessage>,
    last_sequence: u64,
}

impl Stream {
    pub(super) const fn new(config: StreamConfig) -> Self {
        Self {
            config,
            messages: BTreeMap::new(),
            last_sequence: 0,
        }
    }

    /// Stores a message. Also returns the messages that the limits removed.
    pub(super) fn store(&mut self, message: StoredMessage) -> (Identity, Vec<Identity>) {
        self.last_sequence += 1;
        let identity = Identity {
            sequence: self.last_sequence,
            stored_at: message.stored_at,
        };
        let mut removed = Vec::new();
        if let Some(most) = self.config.max_per_subject {
            let same = self
                .messages
                .iter()
                .rev()
                .filter(|(_, own)| own.subject == message.subject);
            let oldest = same
                .skip(most.saturating_sub(1))
                .map(|(&sequence, own)| (sequence, own.stored_at));
            removed.extend(oldest.map(|(sequence, stored_at)| Identity {
                sequence,
                stored_at,
            }));
            removed
                .iter()
                .for_each(|own| drop(self.messages.remove(&own.sequence)));
        }
        self.messages.insert(identity.sequence, message);
        while self
            .config
            .max_messages
            .is_some_and(|most| self.messages.len() > most)
        {
            let Some((sequence, oldest)) = self.messages.pop_first() else {
                break;
            };
            removed.push(Identity {
                sequence,
                stored_at: oldest.stored_at,
            });
        }
        (identity, removed)
    }

    pub(super) fn get(&self, sequence: u64) -> Option<&StoredMessage> {
        self.messages.get(&sequence)
    }

    /// The first sequence after this one that is still kept.
    pub(super) fn next_after(&self, sequence: u64) -> Option<u64> {
        self.messages
            .range(sequence + 1..)
            .next()
            .map(|(&next, _)| next)
    }

    /// How many messages after this sequence are still kept.
    pub(super) fn count_after(&self, sequence: u64) -> u64 {
        let kept = self.messages.len() as u64;
        let first = self
            .messages
            .first_key_value()
            .map_or(0, |(&first, _)| first);
        if self.last_sequence + 1 == first + kept {
            // Usually there is no gap. Then this is faster than counting the messages.
            (self.last_sequence - sequence.min(self.last_sequence)).min(kept)
        } else {
            self.messages.range(sequence + 1..).count() as u64
        }
    }

    pub(super) fn remove(&mut self, sequence: u64) -> bool {
        self.messages.remove(&sequence).is_some()
    }

    /// Forgets its last `count` sequences, and gives them to the next messages. Returns the
    /// messages that it had under them.
    pub(super) fn truncate(&mut self, count: u64) -> Vec<Identity> {
        self.last_sequence = self.last_sequence.saturating_sub(count);
        let lost = self
            .identities()
            .filter(|identity| identity.sequence > self.last_sequence)
            .collect();
        self.messages.split_off(&(self.last_sequence + 1));
        lost
    }

    pub(super) const fn last_sequence(&self) -> u64 {
        self.last_sequence
    }

    /// Removes every message; sequences go on.
    pub(super) fn purge(&mut self) -> Vec<Identity> {
        let messages = std::mem::take(&mut self.messages);
        messages
            .into_iter()
            .map(|(sequence, message)| Identity {
                sequence,
                stored_at: message.stored_at,
            })
            .collect()
    }

    pub(super) fn identities(&self) -> impl Iterator<Item = Identity> {
        self.messages.iter().map(|(&sequence, message)| Identity {
            sequence,
            stored_at: message.stored_at,
        })
    }
}
