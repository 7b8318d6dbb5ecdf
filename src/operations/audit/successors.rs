//! Accounts for messages that have neither a record nor a dead letter, because a later message took
//! their place: a redriven copy, or a newer message of the same key.

use std::collections::HashMap;

use roaring::RoaringTreemap;

use super::AuditError;
use super::auditor::Auditor;
use super::expectation::HashedRowKey;
use super::messages::sequences_between;
use super::restored::RestoredMessages;
use super::snapshot::AuditSnapshot;
use super::superseded::{self, RowEvidence};
use super::tally::{AuditOutcome, AuditTally, MessageTrace, UncheckedCause};
use crate::message::envelope::{Identity, Origin};
use crate::nats::StreamMessage;

/// The most messages that are examined together. It bounds the memory.
const GROUP_SIZE: usize = 250_000;

/// The redriven copies in the stream that the durable delivers.
#[derive(Debug, Default)]
pub(super) struct RedrivenCopyIndex {
    found: RoaringTreemap,
    /// The sequences that need not be read again.
    searched: RoaringTreemap,
}

impl RedrivenCopyIndex {
    pub(super) fn note(&mut self, message: &StreamMessage, snapshot: &AuditSnapshot) {
        if Origin::of_redriven(&message.headers, snapshot.stream_name()).is_some()
            && snapshot.durable_of(&message.subject).is_some()
        {
            self.found.insert(message.sequence);
        }
    }

    pub(super) fn note_searched(&mut self, sequences: &RoaringTreemap) {
        self.searched |= sequences;
    }
}

/// A message without an outcome so far.
#[derive(Debug)]
pub(super) struct UnaccountedMessage {
    pub(super) sequence: u64,
    /// The message itself, or the first original if it is a copy. A row has the sequence of that.
    pub(super) original: Identity,
    pub(super) key: HashedRowKey,
    /// `original` is a restored message.
    pub(super) is_restored: bool,
}

impl UnaccountedMessage {
    /// `copies` has the sequence of the newest copy of each original.
    fn is_redriven(&self, copies: &HashMap<Identity, u64>) -> bool {
        let copy = copies.get(&self.original);
        copy.is_some_and(|copy| *copy > self.sequence)
    }
}

/// Counts those of the messages that a later message accounts for, or may. Returns the others.
pub(super) async fn tally_replaced(
    auditor: &mut Auditor<'_>,
    mut sequences: RoaringTreemap,
    tally: &mut AuditTally,
) -> Result<RoaringTreemap, AuditError> {
    let has_keys = auditor.predictor.has_keys();
    if has_keys && !sequences.is_empty() {
        auditor.sink_readers.prepare_keys().await?;
    }
    let mut absent = RoaringTreemap::new();
    let mut restored = None;
    while !sequences.is_empty() {
        let group: RoaringTreemap = sequences.iter().take(GROUP_SIZE).collect();
        sequences -= &group;
        let mut candidates = read_candidates(auditor, &group, tally).await?;
        let undecidable = if has_keys {
            remove_superseded(auditor, &mut candidates, &mut restored, tally).await?
        } else {
            RoaringTreemap::new()
        };
        remove_redriven(auditor, &mut candidates, tally).await?;
        if has_keys {
            // A key-value bucket can have dropped a message together with its successor.
            candidates = read_candidates(auditor, &sequences_of(&candidates), tally).await?;
        }
        let remaining = sequences_of(&candidates);
        tally.add_absent(
            &(&remaining & &undecidable),
            Some(UncheckedCause::UnknownKey),
        );
        absent |= remaining - undecidable;
        absent.optimize();
    }
    Ok(absent)
}

async fn remove_superseded(
    auditor: &mut Auditor<'_>,
    candidates: &mut Vec<UnaccountedMessage>,
    restored: &mut Option<RestoredMessages>,
    tally: &mut AuditTally,
) -> Result<RoaringTreemap, AuditError> {
    mark_copies_of_restored(auditor, candidates).await?;
    if restored.is_none() && candidates.iter().any(|candidate| candidate.is_restored) {
        *restored = Some(RestoredMessages::read(auditor).await?);
    }
    // A row only moves from an earlier stream to the present one, so that is read last.
    let earlier = match restored {
        Some(restored) => restored.evidence_by_candidate(auditor, candidates).await?,
        None => Vec::new(),
    };
    let mut earlier = earlier.into_iter();
    let rows = superseded::read_rows(auditor, candidates).await?;
    let mut undecidable = RoaringTreemap::new();
    candidates.retain(|candidate| {
        let earlier = earlier.next().unwrap_or(RowEvidence::None);
        let evidence = rows.evidence_for(candidate).min(earlier);
        match evidence {
            RowEvidence::Stored => tally.add(candidate.sequence, AuditOutcome::Stored),
            RowEvidence::Superseded => tally.add(candidate.sequence, AuditOutcome::Superseded),
            RowEvidence::Unknown => drop(undecidable.insert(candidate.sequence)),
            RowEvidence::None => {}
        }
        matches!(evidence, RowEvidence::Unknown | RowEvidence::None)
    });
    Ok(undecidable)
}

/// Finds the redriven copies whose message has another record too.
pub(super) async fn find_repeated(
    auditor: &Auditor<'_>,
    tally: &mut AuditTally,
) -> Result<(), AuditError> {
    let copies = &auditor.copies.found & &tally.recorded;
    if copies.is_empty() || auditor.predictor.has_keys() || auditor.sink_readers.has_ledger() {
        return Ok(());
    }
    let mut stored = tally.recorded.clone();
    let mut messages = auditor.stream.read("reading redriven messages", &copies);
    while let Some(copy) = messages.next().await? {
        let original = original_of(&copy, &auditor.snapshot);
        if original.stored_at >= auditor.snapshot.earliest_timestamp()
            && !stored.insert(original.sequence)
        {
            tally.repeated.insert(copy.sequence);
        }
    }
    Ok(())
}

fn sequences_of(candidates: &[UnaccountedMessage]) -> RoaringTreemap {
    let sequences = candidates.iter().map(|candidate| candidate.sequence);
    sequences.collect()
}

/// Reads the messages again, and counts those that the stream has removed meanwhile.
async fn read_candidates(
    auditor: &Auditor<'_>,
    sequences: &RoaringTreemap,
    tally: &mut AuditTally,
) -> Result<Vec<UnaccountedMessage>, AuditError> {
    let mut candidates = Vec::new();
    let mut messages = auditor
        .stream
        .read("reading messages without a record", sequences);
    while let Some(message) = messages.next().await? {
        candidates.push(UnaccountedMessage {
            sequence: message.sequence,
            original: original_of(&message, &auditor.snapshot),
            is_restored: auditor.snapshot.before_restores(&message).is_some(),
            key: auditor.predictor.key(message, &auditor.sink_readers),
        });
    }
    for sequence in sequences - sequences_of(&candidates) {
        tally.add_gone(sequence, MessageTrace::Nothing);
    }
    Ok(candidates)
}

/// Marks the redriven copies of restored messages, whose own headers do not show the restore.
async fn mark_copies_of_restored(
    auditor: &Auditor<'_>,
    candidates: &mut [UnaccountedMessage],
) -> Result<(), AuditError> {
    let originals: RoaringTreemap = candidates
        .iter()
        .filter(|candidate| (1..candidate.sequence).contains(&candidate.original.sequence))
        .map(|candidate| candidate.original.sequence)
        .collect();
    if originals.is_empty() {
        return Ok(());
    }
    let mut restored = HashMap::new();
    let mut messages = auditor.stream.read("reading redriven messages", &originals);
    while let Some(message) = messages.next().await? {
        if auditor.snapshot.before_restores(&message).is_some() {
            restored.insert(message.sequence, message.stored_at);
        }
    }
    for candidate in candidates {
        let original = candidate.original;
        candidate.is_restored |= restored.get(&original.sequence) == Some(&original.stored_at);
    }
    Ok(())
}

/// Finds a later copy of each candidate. The copy has an outcome of its own.
async fn remove_redriven(
    auditor: &mut Auditor<'_>,
    candidates: &mut Vec<UnaccountedMessage>,
    tally: &mut AuditTally,
) -> Result<(), AuditError> {
    let originals = || candidates.iter().map(|candidate| candidate.original);
    let Some(oldest) = originals().min() else {
        return Ok(());
    };
    if let Some(letters) = &auditor.letters
        && letters.is_complete_since(oldest.stored_at).await?
    {
        return Ok(());
    }
    let copies = copies_after(auditor, oldest.sequence).await?;
    let mut newest: HashMap<Identity, u64> = originals().map(|original| (original, 0)).collect();
    let mut messages = auditor.stream.read("reading redriven messages", &copies);
    while let Some(copy) = messages.next().await? {
        if let Some(sequence) = newest.get_mut(&original_of(&copy, &auditor.snapshot)) {
            *sequence = copy.sequence;
        }
    }
    candidates.retain(|candidate| {
        let is_redriven = candidate.is_redriven(&newest);
        if is_redriven {
            tally.add(candidate.sequence, AuditOutcome::Redriven);
        }
        !is_redriven
    });
    Ok(())
}

/// The copies up to the present end of the stream, which can be far beyond the audited range.
async fn copies_after(
    auditor: &mut Auditor<'_>,
    sequence: u64,
) -> Result<RoaringTreemap, AuditError> {
    let stream = auditor
        .connection
        .stream(auditor.snapshot.stream_name())
        .await?;
    let later = sequences_between(sequence.saturating_add(1), stream.state.last_seq);
    let unread = &later - &auditor.copies.searched;
    let mut messages = auditor
        .stream
        .read("searching for redriven messages", &unread);
    while let Some(message) = messages.next().await? {
        auditor.copies.note(&message, &auditor.snapshot);
    }
    auditor.copies.note_searched(&unread);
    Ok(later & &auditor.copies.found)
}

fn original_of(message: &StreamMessage, snapshot: &AuditSnapshot) -> Identity {
    let own = Identity {
        sequence: message.sequence,
        stored_at: message.stored_at,
    };
    own.before_redrives(&message.headers, snapshot.stream_name())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::clock::Timestamp;

    #[test]
    fn only_a_later_copy_makes_a_message_redriven() {
        let identity = |sequence| Identity {
            sequence,
            stored_at: Timestamp(1000),
        };
        let copies = HashMap::from([(identity(5), 9)]);
        for (sequence, original, is_redriven) in
            [(5, 5, true), (7, 5, true), (9, 5, false), (6, 6, false)]
        {
            let candidate = UnaccountedMessage {
                sequence,
                original: identity(original),
                key: HashedRowKey::None,
                is_restored: false,
            };
            assert_eq!(candidate.is_redriven(&copies), is_redriven, "{sequence}");
        }
    }
}
