//! Finds the rows of restored messages in a table that keeps one row per key.
//!
//! After a stream was lost, `jetsink restore` publishes *copies* of its archived messages, the
//! *originals*, to a new stream of the same name. The row of a copy has the sequence of its
//! original and the creation time of the earlier stream. For example, if message 1 is a copy of the
//! old message 50, its row says 50. The normal search by sequence misses such rows, so this file
//! maps copies to originals and searches the rows of each earlier stream.

use std::collections::BTreeMap;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use jetsink_sinks_contract::ReadScope;
use roaring::RoaringTreemap;

use super::AuditError;
use super::auditor::Auditor;
use super::expectation::HashedRowKey;
use super::successors::UnaccountedMessage;
use super::superseded::{NewerRows, RowEvidence};

/// One millisecond in nanoseconds. A table treats two creation times that are closer than this as
/// the same stream.
const EPOCH_DISTANCE: i64 = 1_000_000;

/// The restored messages of the present stream.
#[derive(Debug, Default)]
pub(super) struct RestoredMessages {
    /// The streams that the messages were restored from, oldest first.
    streams: Vec<EarlierStream>,
}

/// The messages that were restored from one earlier stream.
#[derive(Debug)]
struct EarlierStream {
    /// The timestamp of the first original.
    began: Timestamp,
    /// The original with the highest sequence.
    last: Identity,
    /// The sequences in the earlier stream. The nth original belongs to the nth entry of `copies`.
    originals: RoaringTreemap,
    /// The sequences in the present stream.
    copies: RoaringTreemap,
    /// Maps copy to original for the pairs that do not fit that order, such as redriven messages.
    late_copies: BTreeMap<u64, u64>,
}

impl EarlierStream {
    fn original_of(&self, copy: u64) -> Option<u64> {
        if self.copies.contains(copy) {
            return self.originals.select(self.copies.rank(copy) - 1);
        }
        self.late_copies.get(&copy).copied()
    }

    fn copies_of(&self, originals: &RoaringTreemap) -> RoaringTreemap {
        let late = self
            .late_copies
            .iter()
            .map(|(copy, original)| (*copy, *original));
        let pairs = self.copies.iter().zip(&self.originals).chain(late);
        pairs
            .filter(|(_, original)| originals.contains(*original))
            .map(|(copy, _)| copy)
            .collect()
    }

    /// Adds the key of each row to `rows`. The key is computed from the copy of the row's message,
    /// so it stays unknown if that message was not restored.
    async fn read_keys(
        &self,
        auditor: &Auditor<'_>,
        rows: &mut NewerRows,
    ) -> Result<(), AuditError> {
        let mut unknown = rows.sequences().clone();
        let copies = self.copies_of(&unknown);
        let mut messages = auditor.stream.read("reading the keys of rows", &copies);
        while let Some(message) = messages.next().await? {
            let Some(original) = auditor.snapshot.before_restores(&message) else {
                continue;
            };
            let is_consumed = auditor.snapshot.durable_of(&message.subject).is_some();
            let key = auditor.predictor.key(message, &auditor.sink_readers);
            if key != HashedRowKey::None {
                rows.add(original, key);
            }
            if key != HashedRowKey::None || !is_consumed {
                unknown.remove(original.sequence);
            }
        }
        rows.add_unknown(unknown.max().unwrap_or_default());
        Ok(())
    }
}

impl RestoredMessages {
    /// Reads the whole present stream, and collects its restored messages.
    pub(super) async fn read(auditor: &Auditor<'_>) -> Result<Self, AuditError> {
        let mut restored = Self::default();
        let sequences = auditor.stream.present_sequences().await?;
        let mut messages = auditor.stream.read("reading restored messages", &sequences);
        while let Some(message) = messages.next().await? {
            if let Some(original) = auditor.snapshot.before_restores(&message) {
                restored.add(message.sequence, original);
            }
        }
        Ok(restored)
    }

    /// Assigns a copy to the earlier stream of its original. Copies must be added in stream order.
    fn add(&mut self, copy: u64, original: Identity) {
        // Choose the last stream that began before the original was stored, or else the first
        // stream.
        let index = self
            .streams
            .iter()
            .rposition(|stream| stream.began <= original.stored_at);
        match self.streams.get_mut(index.unwrap_or_default()) {
            Some(stream) if original.sequence > stream.last.sequence => {
                stream.last = original;
                stream.originals.insert(original.sequence);
                stream.copies.insert(copy);
            }
            Some(stream) if original.stored_at <= stream.last.stored_at => {
                stream.late_copies.insert(copy, original.sequence);
            }
            // This is the first copy, or a later message with a lower sequence: a new stream began.
            _ => self.streams.push(EarlierStream {
                began: original.stored_at,
                last: original,
                originals: [original.sequence].into(),
                copies: [copy].into(),
                late_copies: BTreeMap::new(),
            }),
        }
    }

    /// Searches the rows of all earlier streams for the `candidates`, which are messages without a
    /// record so far. Returns the strongest evidence for each candidate, in the same order.
    pub(super) async fn evidence_by_candidate(
        &self,
        auditor: &mut Auditor<'_>,
        candidates: &[UnaccountedMessage],
    ) -> Result<Vec<RowEvidence>, AuditError> {
        let mut evidence_by_candidate = vec![RowEvidence::None; candidates.len()];
        // The sequence of each candidate in the stream that is being read.
        let mut versions = vec![None; candidates.len()];
        for (index, stream) in self.streams.iter().enumerate() {
            // The stream's creation time is unknown, so select its rows by the period of its life.
            let ended = if index + 1 == self.streams.len() {
                Timestamp(auditor.snapshot.existed_at.0 - EPOCH_DISTANCE)
            } else {
                Timestamp(stream.last.stored_at.0.saturating_add(EPOCH_DISTANCE))
            };
            // The two times are the latest and the earliest creation time that a row may have.
            let scope = ReadScope {
                sequences: 0..=u64::MAX,
                stream_created: ended,
                stream_existed_at: stream.began,
            };
            let mut rows = NewerRows::for_candidates(candidates);
            auditor
                .sink_readers
                .read(&scope, auditor.progress, &mut rows)
                .await?;
            stream.read_keys(auditor, &mut rows).await?;
            for ((candidate, version), evidence) in candidates
                .iter()
                .zip(&mut versions)
                .zip(&mut evidence_by_candidate)
            {
                if candidate.is_restored
                    && let Some(original) = stream.original_of(candidate.original.sequence)
                {
                    *version = Some(original);
                } else if version.is_some() {
                    // The candidate is from a previous stream, so every row of this stream is newer.
                    *version = Some(0);
                }
                if let Some(version) = *version {
                    *evidence = rows
                        .evidence_for_sequence(version, candidate.key)
                        .min(*evidence);
                }
            }
        }
        Ok(evidence_by_candidate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redrive_stays_in_its_stream_and_sequences_that_begin_again_start_another() {
        let mut restored = RestoredMessages::default();
        for (copy, (sequence, time)) in (1..).zip([(50, 10), (52, 12), (50, 10), (4, 20)]) {
            let stored_at = Timestamp(time);
            restored.add(
                copy,
                Identity {
                    sequence,
                    stored_at,
                },
            );
        }
        let originals =
            |index: usize| [1, 2, 3, 4].map(|copy| restored.streams[index].original_of(copy));
        assert_eq!(originals(0), [Some(50), Some(52), Some(50), None]);
        assert_eq!(originals(1), [None, None, None, Some(4)]);
        assert_eq!(restored.streams[0].copies_of(&[50].into()), [1, 3].into());
    }
}
