//! Decides whether a message has no row because a newer message with the same key overwrote it. The
//! messages in question are called *candidates*.
//!
//! The audit reads only sequences and timestamps from the table. It computes each row's key from
//! the message with that sequence, so the keys of rows and candidates pass the same conversion.
//!
//! Each key has two hashes. Equal *exact* hashes mean the same row. The *folded* hash ignores what
//! a collation may ignore, such as letter case, so equal folded hashes mean possibly the same row.

use std::collections::HashMap;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use jetsink_sinks_contract::{RecordTime, RecordVisitor, StoredRecord};
use roaring::RoaringTreemap;

use super::AuditError;
use super::auditor::Auditor;
use super::expectation::HashedRowKey;
use super::successors::UnaccountedMessage;

/// The evidence in the table about a message that has no row with its own sequence. The variants
/// are ordered from strongest to weakest, so `min` combines two results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RowEvidence {
    /// The message is a redriven or restored copy, and a row has the sequence of its original.
    Stored,
    /// A newer message has written the row of the same key.
    Superseded,
    /// A newer row may have the same key, but only the database could tell.
    Unknown,
    /// No row accounts for the message.
    None,
}

/// The rows that may have overwritten the rows of the candidates.
#[derive(Debug, Default)]
pub(super) struct NewerRows {
    /// The stream sequence of each row.
    sequences: RoaringTreemap,
    /// Whether the rows store the timestamps of their messages.
    have_times: bool,
    /// Maps the exact key of each candidate to the message that wrote the row, if there is a row.
    by_key: HashMap<u64, Option<Identity>>,
    /// For each folded key: the exact key and the sequence of its newest row.
    by_folded_key: HashMap<u64, (u64, u64)>,
    /// The sequence of the newest row whose key is not known; 0 for none.
    newest_unknown: u64,
    /// The sequences of the rows whose messages `jetsink restore` published from an archive.
    restored: RoaringTreemap,
    /// The record of the last message that has emptied the table.
    truncate: Option<StoredRecord>,
}

impl NewerRows {
    /// Creates an empty collection that tracks only the keys of these candidates.
    pub(super) fn for_candidates(candidates: &[UnaccountedMessage]) -> Self {
        let mut rows = Self::default();
        for candidate in candidates {
            if let HashedRowKey::Known { exact, folded } = candidate.key {
                rows.by_key.insert(exact, None);
                rows.by_folded_key.insert(folded, (exact, 0));
            }
        }
        rows
    }

    pub(super) const fn sequences(&self) -> &RoaringTreemap {
        &self.sequences
    }

    /// Notes a row whose key is not known.
    pub(super) fn add_unknown(&mut self, sequence: u64) {
        self.newest_unknown = self.newest_unknown.max(sequence);
    }

    /// Notes that `message` wrote a row with this key.
    pub(super) fn add(&mut self, message: Identity, key: HashedRowKey) {
        let HashedRowKey::Known { exact, folded } = key else {
            return self.add_unknown(message.sequence);
        };
        if let Some(row) = self.by_key.get_mut(&exact) {
            *row = Some(message).max(*row);
        }
        if let Some(row) = self.by_folded_key.get_mut(&folded)
            && row.1 < message.sequence
        {
            *row = (exact, message.sequence);
        }
    }

    /// Returns whether the rows show the candidate to be stored or superseded.
    pub(super) fn evidence_for(&self, candidate: &UnaccountedMessage) -> RowEvidence {
        // A normally published message supersedes a restored message, whatever their sequences are.
        if candidate.is_restored
            && let HashedRowKey::Known { exact, .. } = candidate.key
            && let Some(Some(row)) = self.by_key.get(&exact)
            && self.sequences.contains(row.sequence)
            && !self.restored.contains(row.sequence)
        {
            return RowEvidence::Superseded;
        }
        self.evidence_for_sequence(candidate.original.sequence, candidate.key)
    }

    /// Returns the evidence for a message whose row would have this key and the sequence `version`.
    pub(super) fn evidence_for_sequence(&self, version: u64, key: HashedRowKey) -> RowEvidence {
        if self.sequences.contains(version) {
            return RowEvidence::Stored;
        }
        if self.truncate.is_some_and(|truncate| {
            truncate.sequence > version && self.sequences.contains(truncate.sequence)
        }) {
            return RowEvidence::Superseded;
        }
        // Find the newest row that could have the key, unless a row certainly has it.
        let newest_possible = match key {
            HashedRowKey::None => 0,
            HashedRowKey::Unknown => self.sequences.max().unwrap_or_default(),
            HashedRowKey::Known { exact, folded } => {
                let row = self.by_key.get(&exact).copied().flatten();
                let row = row.map_or(0, |row| row.sequence);
                if row > version && self.sequences.contains(row) {
                    return RowEvidence::Superseded;
                }
                let similar = self.by_folded_key.get(&folded);
                let similar = similar.filter(|(key, _)| *key != exact);
                similar.map_or(0, |(_, row)| *row).max(self.newest_unknown)
            }
        };
        if newest_possible > version {
            RowEvidence::Unknown
        } else {
            RowEvidence::None
        }
    }
}

impl RecordVisitor for NewerRows {
    fn record(&mut self, record: StoredRecord) {
        self.sequences.insert(record.sequence);
        self.have_times |= record.stored_at != RecordTime::Unrecorded;
        if record.is_truncate {
            self.truncate = Some(record);
        }
    }

    /// Ignores the warning, because the audit's first read of the table has already reported it.
    fn warn(&mut self, _warning: String) {}
}

/// Maps sequences to the timestamps that their rows should have. Visiting a matching row removes
/// its entry. The rows that remain belong to other messages: a NATS server that has lost writes
/// assigns their sequences again.
#[derive(Debug)]
struct UnconfirmedRows(HashMap<u64, Timestamp>);

impl RecordVisitor for UnconfirmedRows {
    fn record(&mut self, record: StoredRecord) {
        let expected = self.0.get(&record.sequence);
        if expected.is_some_and(|time| record.stored_at.fits(*time)) {
            self.0.remove(&record.sequence);
        }
    }

    fn warn(&mut self, _warning: String) {}
}

/// Returns the rows that could have overwritten a candidate's row, together with their keys.
pub(super) async fn read_rows(
    auditor: &mut Auditor<'_>,
    candidates: &[UnaccountedMessage],
) -> Result<NewerRows, AuditError> {
    let mut rows = NewerRows::for_candidates(candidates);
    let originals = || candidates.iter().map(|candidate| candidate.original);
    let first_relevant_row = |candidate: &UnaccountedMessage| {
        if candidate.is_restored {
            0
        } else {
            candidate.original.sequence
        }
    };
    let Some(oldest) = candidates.iter().map(first_relevant_row).min() else {
        return Ok(rows);
    };
    auditor.read_sink(oldest..=u64::MAX, &mut rows).await?;
    read_keys(auditor, &mut rows).await?;
    // Read the table again, and drop the rows whose timestamps do not match their messages.
    if rows.have_times {
        let expected = originals().chain(rows.by_key.values().copied().flatten());
        let expected = expected.filter(|message| rows.sequences.contains(message.sequence));
        let times = expected.map(|message| (message.sequence, message.stored_at));
        let mut unconfirmed = UnconfirmedRows(times.collect());
        auditor
            .read_sink(oldest..=u64::MAX, &mut unconfirmed)
            .await?;
        rows.sequences -= unconfirmed.0.into_keys().collect::<RoaringTreemap>();
    }
    Ok(rows)
}

/// Reads the message of each row from the stream, and adds its key to `rows`. The key stays unknown
/// if the stream no longer has the message.
async fn read_keys(auditor: &Auditor<'_>, rows: &mut NewerRows) -> Result<(), AuditError> {
    // A row beyond the end of the stream is from a write that the server has lost.
    let stream = auditor.snapshot.stream_name();
    let end = auditor.connection.stream(stream).await?.state.last_seq;
    rows.sequences.remove_range(end.saturating_add(1)..);
    let sequences = rows.sequences.clone();
    let mut with_message = RoaringTreemap::new();
    let mut messages = auditor.stream.read("reading the keys of rows", &sequences);
    while let Some(message) = messages.next().await? {
        with_message.insert(message.sequence);
        if auditor.snapshot.before_restores(&message).is_some() {
            rows.restored.insert(message.sequence);
        }
        // A server that has lost a message assigns its sequence again.
        rows.truncate.take_if(|truncate| {
            truncate.sequence == message.sequence && !truncate.stored_at.fits(message.stored_at)
        });
        let identity = message.identity();
        let is_consumed = auditor.snapshot.durable_of(&message.subject).is_some();
        let key = auditor.predictor.key(message, &auditor.sink_readers);
        // Other pipelines can share the table, and their messages need not give a key here.
        if is_consumed || key != HashedRowKey::None {
            rows.add(identity, key);
        }
    }
    let without_message = (&sequences - with_message).max();
    rows.add_unknown(without_message.unwrap_or_default());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: HashedRowKey = HashedRowKey::Known {
        exact: 1,
        folded: 1,
    };
    /// As `KEY`, but in another letter case.
    const SIMILAR_KEY: HashedRowKey = HashedRowKey::Known {
        exact: 2,
        folded: 1,
    };
    const OTHER_KEY: HashedRowKey = HashedRowKey::Known {
        exact: 3,
        folded: 3,
    };

    const fn identity(sequence: u64) -> Identity {
        Identity {
            sequence,
            stored_at: Timestamp(1000),
        }
    }

    /// For the message 8, which is a copy of the message 5, and a table with one row.
    fn evidence(key: HashedRowKey, row: u64, key_of_row: HashedRowKey) -> RowEvidence {
        let candidate = UnaccountedMessage {
            sequence: 8,
            original: identity(5),
            is_restored: false,
            key,
        };
        let mut rows = NewerRows::for_candidates(std::slice::from_ref(&candidate));
        rows.record(identity(row).into());
        rows.add(identity(row), key_of_row);
        rows.evidence_for(&candidate)
    }

    #[test]
    fn only_a_newer_row_of_its_key_supersedes_a_message() {
        assert_eq!(evidence(KEY, 7, KEY), RowEvidence::Superseded);
        assert_eq!(evidence(KEY, 3, KEY), RowEvidence::None);
        assert_eq!(evidence(KEY, 7, OTHER_KEY), RowEvidence::None);
        assert_eq!(evidence(HashedRowKey::None, 7, KEY), RowEvidence::None);
    }

    #[test]
    fn a_truncate_supersedes_only_older_messages() {
        let mut rows = NewerRows::default();
        rows.record(StoredRecord {
            is_truncate: true,
            ..identity(7).into()
        });
        assert_eq!(rows.evidence_for_sequence(6, KEY), RowEvidence::Superseded);
        assert_eq!(rows.evidence_for_sequence(7, KEY), RowEvidence::Stored);
        assert_eq!(rows.evidence_for_sequence(8, KEY), RowEvidence::None);
    }

    #[test]
    fn a_copy_is_stored_in_the_row_of_its_original() {
        assert_eq!(evidence(KEY, 5, KEY), RowEvidence::Stored);
    }

    #[test]
    fn a_newer_row_that_may_have_the_key_leaves_the_outcome_open() {
        for (key, key_of_row) in [
            (KEY, SIMILAR_KEY),
            (KEY, HashedRowKey::Unknown),
            (HashedRowKey::Unknown, KEY),
        ] {
            assert_eq!(evidence(key, 7, key_of_row), RowEvidence::Unknown);
            assert_eq!(evidence(key, 3, key_of_row), RowEvidence::None);
        }
    }
}
