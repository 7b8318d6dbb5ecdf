//! `jetsink export --last-per-subject`: a first pass over the stream notes the last sequence of
//! each subject here, and a second pass exports those messages.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use jetsink_nats::{Batch, StreamMessage};
use roaring::RoaringTreemap;

use super::ExportError;
use super::reader::BatchReceiver;

/// Bounds the memory, at about 100 bytes for each subject.
pub(super) const MAX_SUBJECTS: usize = 5_000_000;

/// The highest sequence that was seen for each subject.
#[derive(Debug, Default)]
pub(super) struct LatestSequences(HashMap<String, u64>);

impl BatchReceiver for LatestSequences {
    async fn receive(&mut self, batch: Batch) -> Result<(), ExportError> {
        let messages = batch.messages.into_iter();
        self.0
            .extend(messages.map(|message| (message.subject, message.sequence)));
        if self.0.len() > MAX_SUBJECTS {
            return Err(ExportError::TooManySubjects(MAX_SUBJECTS));
        }
        Ok(())
    }
}

impl LatestSequences {
    pub(super) fn has(&self, subject: &str) -> bool {
        self.0.contains_key(subject)
    }

    /// Returns the sequence that was noted for the message's subject. The message itself can be
    /// newer.
    pub(super) fn sequence_for(&self, message: &StreamMessage) -> Option<u64> {
        self.0.get(&message.subject).copied()
    }

    pub(super) fn highest(&self) -> Option<u64> {
        self.0.values().max().copied()
    }

    /// Returns the noted sequences that lie in the range.
    pub(super) fn within(&self, range: &RangeInclusive<u64>) -> RoaringTreemap {
        self.0
            .values()
            .filter(|sequence| range.contains(sequence))
            .collect()
    }

    /// The subjects that have one of these sequences.
    pub(super) fn subjects_at(&self, sequences: &RoaringTreemap) -> Vec<String> {
        let entries = self
            .0
            .iter()
            .filter(|(_, sequence)| sequences.contains(**sequence));
        entries.map(|(subject, _)| subject.clone()).collect()
    }
}
