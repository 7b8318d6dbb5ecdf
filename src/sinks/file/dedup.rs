//! Recognizes the messages that the file sink has stored already. A message is identified by its
//! stream sequence and its timestamp. A compressed bitmap in memory has the sequences, and the
//! index of each segment (data file) in `.jetsink/` has both.
//!
//! A sequence that is not in the bitmap is new. A sequence in the bitmap can still be another
//! message, since streams are deleted and created again. That is rare, so then the index on disk
//! decides. A million sequences in order need a few bytes.

use std::collections::{BTreeMap, HashSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure};
use roaring::RoaringTreemap;
use tokio::time::Instant;

use super::index::Frame;
use super::index_reader::open_index;

/// After this many new sequences jetsink compresses the bitmap again.
const INSERTS_PER_OPTIMIZATION: u64 = 1 << 18;

/// Identifies a segment within this process.
pub(super) type SegmentKey = u64;

/// What is kept in memory about one segment.
#[derive(Clone, Debug)]
pub(super) struct SegmentSummary {
    /// The file name without its extension.
    pub(super) stem: String,
    /// The lowest and highest stream sequence in the segment.
    pub(super) lowest: u64,
    pub(super) highest: u64,
    /// No batch will be added.
    pub(super) closed: bool,
    /// When the ack floor was first seen at or above `highest`.
    pub(super) settled_at: Option<Instant>,
}

/// The name of the index of a segment.
pub(super) fn index_name(stem: &str) -> String {
    format!("{stem}.index")
}

/// The committed identities.
#[derive(Debug, Default)]
pub(super) struct DedupIndex {
    sequences: RoaringTreemap,
    segments: BTreeMap<SegmentKey, SegmentSummary>,
    next_key: SegmentKey,
    /// How many sequences were inserted since the last periodic compression of the bitmap.
    inserts: u64,
}

impl DedupIndex {
    pub(super) fn add_segment(&mut self, stem: String) -> SegmentKey {
        let key = self.next_key;
        self.next_key += 1;
        let summary = SegmentSummary {
            stem,
            lowest: u64::MAX,
            highest: 0,
            closed: false,
            settled_at: None,
        };
        self.segments.insert(key, summary);
        key
    }

    /// Adds a segment of an earlier run, with the messages of its index up to `end`.
    pub(super) fn load_segment(
        &mut self,
        state_dir: &DirectoryHandle,
        stem: &str,
        end: u64,
    ) -> Result<SegmentKey, FileFailure> {
        let key = self.add_segment(stem.into());
        let name = index_name(stem);
        let path = state_dir.path().join(&name);
        let Some((_, mut reader)) = open_index(state_dir, &name)? else {
            return Ok(key);
        };
        // An index has a frame for each batch, and a last frame if the segment was closed.
        while reader.end() < end {
            match reader
                .next_frame()
                .map_err(|cause| FileFailure::new("read", &path, cause))?
            {
                Some(Frame::Batch(_, identities)) => self.insert(key, identities),
                Some(Frame::Close) | None => break,
            }
        }
        Ok(key)
    }

    pub(super) fn segment(&self, key: SegmentKey) -> Option<&SegmentSummary> {
        self.segments.get(&key)
    }

    pub(super) fn remove_segment(&mut self, key: SegmentKey) {
        self.segments.remove(&key);
    }

    pub(super) fn close_segment(&mut self, key: SegmentKey) {
        if let Some(summary) = self.segments.get_mut(&key) {
            summary.closed = true;
        }
        self.sequences.optimize();
    }

    /// Notes which messages a segment file has, so that the sink does not write them again when the
    /// server redelivers them.
    pub(super) fn insert(&mut self, key: SegmentKey, identities: impl Iterator<Item = Identity>) {
        let Some(summary) = self.segments.get_mut(&key) else {
            return;
        };
        // Consecutive sequences are inserted as one range.
        let mut run: Option<(u64, u64)> = None;
        for Identity { sequence, .. } in identities {
            summary.lowest = summary.lowest.min(sequence);
            summary.highest = summary.highest.max(sequence);
            self.inserts += 1;
            run = match run {
                Some((first, last)) if last.checked_add(1) == Some(sequence) => {
                    Some((first, sequence))
                }
                Some((first, last)) => {
                    self.sequences.insert_range(first..=last);
                    Some((sequence, sequence))
                }
                None => Some((sequence, sequence)),
            };
        }
        if let Some((first, last)) = run {
            self.sequences.insert_range(first..=last);
        }
        summary.settled_at = None;
        if self.inserts >= INSERTS_PER_OPTIMIZATION {
            self.inserts = 0;
            self.sequences.optimize();
        }
    }

    /// Treats every message as new until it is inserted again. The indexes stay as they are.
    pub(super) fn forget_sequences(&mut self) {
        self.sequences.clear();
    }

    /// Returns the identities that are committed. Reads an index only for sequences that are in the
    /// bitmap.
    pub(super) fn committed(
        &self,
        identities: impl Iterator<Item = Identity>,
        state_dir: &DirectoryHandle,
    ) -> Result<HashSet<Identity>, FileFailure> {
        let mut wanted: HashSet<Identity> = identities
            .filter(|identity| self.sequences.contains(identity.sequence))
            .collect();
        let mut found = HashSet::new();
        // The newest segments first: most repeated messages were written a moment ago.
        for summary in self.segments.values().rev() {
            if wanted.is_empty() {
                break;
            }
            let is_in_range = |identity: &Identity| {
                (summary.lowest..=summary.highest).contains(&identity.sequence)
            };
            if wanted.iter().any(is_in_range) {
                find_in_index(summary, state_dir, &mut wanted, &mut found)?;
            }
        }
        Ok(found)
    }

    /// How many committed messages have one of these sequences and a timestamp within `period`.
    pub(super) fn count(
        &self,
        sequences: &RangeInclusive<u64>,
        period: &RangeInclusive<Timestamp>,
        state_dir: &DirectoryHandle,
    ) -> Result<u64, FileFailure> {
        let mut found = RoaringTreemap::new();
        if self.sequences.range_cardinality(sequences.clone()) == 0 {
            return Ok(0);
        }
        let is_disjoint =
            |lowest, highest| lowest > *sequences.end() || highest < *sequences.start();
        for summary in self
            .segments
            .values()
            .filter(|summary| !is_disjoint(summary.lowest, summary.highest))
        {
            each_batch(summary, state_dir, |batch| {
                if !is_disjoint(batch.lowest, batch.highest) {
                    let is_match = |identity: &Identity| {
                        sequences.contains(&identity.sequence)
                            && period.contains(&identity.stored_at)
                    };
                    found.extend(
                        batch
                            .identities
                            .filter(is_match)
                            .map(|identity| identity.sequence),
                    );
                }
                true
            })?;
        }
        Ok(found.len())
    }

    /// Notes which closed segments the ack floor has passed.
    pub(super) fn note_ack_floor(&mut self, floor: u64, now: Instant) {
        for summary in self.segments.values_mut() {
            if summary.closed && summary.highest <= floor && summary.settled_at.is_none() {
                summary.settled_at = Some(now);
            }
        }
    }

    /// The closed segments whose messages were all settled at least `horizon` ago.
    pub(super) fn expired(&self, horizon: Duration, now: Instant) -> Vec<SegmentKey> {
        let is_due = |summary: &SegmentSummary| {
            summary.closed
                && summary
                    .settled_at
                    .is_some_and(|at| now.saturating_duration_since(at) >= horizon)
        };
        self.segments
            .iter()
            .filter(|(_, summary)| is_due(summary))
            .map(|(key, _)| *key)
            .collect()
    }

    /// Forgets segments and deletes their indexes. A sequence stays in the bitmap if another
    /// segment contains it too, as after the stream was deleted and created again.
    pub(super) fn forget(
        &mut self,
        keys: &[SegmentKey],
        state_dir: &DirectoryHandle,
    ) -> Result<(), FileFailure> {
        let removed: Vec<SegmentSummary> = keys
            .iter()
            .filter_map(|key| self.segments.get(key).cloned())
            .collect();
        let mut sequences = RoaringTreemap::new();
        for summary in &removed {
            sequences |= sequences_of(summary, state_dir)?;
        }
        for (key, summary) in &self.segments {
            let overlaps = || sequences.range_cardinality(summary.lowest..=summary.highest) > 0;
            if !keys.contains(key) && summary.lowest <= summary.highest && overlaps() {
                sequences -= sequences_of(summary, state_dir)?;
            }
        }
        for summary in &removed {
            state_dir.remove(&index_name(&summary.stem))?;
        }
        for key in keys {
            self.segments.remove(key);
        }
        self.sequences -= sequences;
        self.sequences.optimize();
        Ok(())
    }

    #[cfg(test)]
    pub(super) fn segments(&self) -> impl Iterator<Item = &SegmentSummary> {
        self.segments.values()
    }

    #[cfg(test)]
    pub(super) fn sequence_count(&self) -> u64 {
        self.sequences.len()
    }
}

/// Moves the identities that the segment contains from `wanted` to `found`.
fn find_in_index(
    summary: &SegmentSummary,
    state_dir: &DirectoryHandle,
    wanted: &mut HashSet<Identity>,
    found: &mut HashSet<Identity>,
) -> Result<(), FileFailure> {
    each_batch(summary, state_dir, |batch| {
        let is_in_range =
            |identity: &Identity| (batch.lowest..=batch.highest).contains(&identity.sequence);
        if wanted.iter().any(is_in_range) {
            for identity in batch.identities {
                if wanted.remove(&identity) {
                    found.insert(identity);
                }
            }
        }
        !wanted.is_empty()
    })
}

fn sequences_of(
    summary: &SegmentSummary,
    state_dir: &DirectoryHandle,
) -> Result<RoaringTreemap, FileFailure> {
    let mut sequences = RoaringTreemap::new();
    each_batch(summary, state_dir, |batch| {
        sequences.extend(batch.identities.map(|identity| identity.sequence));
        true
    })?;
    Ok(sequences)
}

struct IndexedBatch<'a> {
    lowest: u64,
    highest: u64,
    identities: super::index::Identities<'a>,
}

/// Calls `visit` for the batches of an index until it returns false.
fn each_batch(
    summary: &SegmentSummary,
    state_dir: &DirectoryHandle,
    mut visit: impl FnMut(IndexedBatch<'_>) -> bool,
) -> Result<(), FileFailure> {
    let name = index_name(&summary.stem);
    let opened = match open_index(state_dir, &name) {
        Err(failure) if failure.errno() == Some(rustix::io::Errno::NOENT) => {
            tracing::warn!(
                index = name,
                "somebody removed the index of a segment; jetsink will write its messages twice if the server delivers them again"
            );
            return Ok(());
        }
        other => other?,
    };
    let Some((_, mut reader)) = opened else {
        return Ok(());
    };
    let path = state_dir.path().join(&name);
    while let Some(frame) = reader
        .next_frame()
        .map_err(|cause| FileFailure::new("read", &path, cause))?
    {
        if let Frame::Batch(batch, identities) = frame
            && !visit(IndexedBatch {
                lowest: batch.lowest,
                highest: batch.highest,
                identities,
            })
        {
            break;
        }
    }
    Ok(())
}
