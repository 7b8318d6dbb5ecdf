//! Tracks the sizes and subjects of the *tail* of a stream: the messages from the oldest unread
//! message to the end. The server reports only totals, but a redrive needs to know how much of each
//! limit the unread messages take. The caller reads the messages.

use std::collections::{BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::RangeInclusive;

/// A longer tail is not measured. This many messages need about 50 MiB.
pub(super) const MAX_TAIL_MESSAGES: u64 = 1_000_000;

/// The measured messages. Each is read only once, so a message that the stream has removed since
/// still counts.
#[derive(Debug, Default)]
pub(crate) struct UnreadTail {
    /// The sequences that are measured.
    covered: Option<RangeInclusive<u64>>,
    messages: VecDeque<TailMessage>,
    /// The hash of each message's subject, with the message's sequence.
    by_subject: BTreeSet<(u64, u64)>,
    bytes: u64,
}

#[derive(Clone, Copy, Debug)]
struct TailMessage {
    sequence: u64,
    subject_hash: u64,
    bytes: u64,
}

impl UnreadTail {
    /// Makes the tail cover `sequences`, and forgets the messages before them. Returns the
    /// sequences that are not measured yet, whose messages the caller must [`add`](Self::add).
    pub(crate) fn move_to(&mut self, sequences: RangeInclusive<u64>) -> RangeInclusive<u64> {
        let (first, last) = sequences.into_inner();
        let first_unknown = match &self.covered {
            Some(covered)
                if *covered.start() <= first
                    && (self.messages.len() as u64) < MAX_TAIL_MESSAGES =>
            {
                first.max(covered.end() + 1)
            }
            Some(_) | None => {
                *self = Self::default();
                first
            }
        };
        while let Some(oldest) = self.messages.front().copied()
            && oldest.sequence < first
        {
            self.messages.pop_front();
            self.by_subject
                .remove(&(oldest.subject_hash, oldest.sequence));
            self.bytes -= oldest.bytes;
        }
        self.covered = Some(first..=last);
        first_unknown..=last
    }

    pub(crate) fn add(&mut self, sequence: u64, subject: &str, bytes: u64) {
        let subject_hash = hash(subject);
        self.messages.push_back(TailMessage {
            sequence,
            subject_hash,
            bytes,
        });
        self.by_subject.insert((subject_hash, sequence));
        self.bytes += bytes;
    }

    pub(super) const fn is_in_use(&self) -> bool {
        self.covered.is_some()
    }

    pub(super) fn covers(&self, sequences: &RangeInclusive<u64>) -> bool {
        self.covered.as_ref() == Some(sequences)
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The number of messages with this subject, from the sequence `first` on.
    pub(super) fn count(&self, subject: &str, first: u64) -> u64 {
        let subject_hash = hash(subject);
        self.by_subject
            .range((subject_hash, first)..=(subject_hash, u64::MAX))
            .count() as u64
    }
}

fn hash(subject: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    subject.hash(&mut hasher);
    hasher.finish()
}
