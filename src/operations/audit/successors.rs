//! Finds the messages that rightly have neither a record nor a dead letter, because a later message
//! replaced them. The audit would otherwise report them as missing.
//!
//! A message is *redriven* if an operator has published its dead letter to the stream again. The
//! new message is a *copy*, whose headers name the *original*, and the dead letter is deleted.
//!
//! A message is *superseded* if the table keeps one row per key, and a newer message with the same
//! key has overwritten the row.
//!
//! The messages under examination are called *candidates*.

use std::collections::HashMap;

use jetsink_message::envelope::{Identity, Origin};
use jetsink_nats::StreamMessage;
use roaring::RoaringTreemap;

use super::AuditError;
use super::auditor::Auditor;
use super::expectation::HashedRowKey;
use super::messages::sequences_between;
use super::restored::RestoredMessages;
use super::skipped_copies;
use super::snapshot::AuditSnapshot;
use super::superseded::{self, RowEvidence};
use super::tally::{AuditOutcome, AuditTally, MessageTrace, UncheckedCause};

/// The most messages that are examined together. It bounds the memory.
const GROUP_SIZE: usize = 250_000;

/// Remembers where the stream has redriven copies, so that no range is searched twice.
#[derive(Debug, Default)]
pub(super) struct RedrivenCopyIndex {
    /// The sequences of the copies.
    found: RoaringTreemap,
    /// The sequences that need not be read again.
    searched: RoaringTreemap,
}

impl RedrivenCopyIndex {
    /// Remembers the message if it is a redriven copy that an audited durable delivers.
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

/// A delivered message for which the audit has found neither a record nor a dead letter.
#[derive(Debug)]
pub(super) struct UnaccountedMessage {
    pub(super) sequence: u64,
    /// The message's own identity or, for a redriven copy, the identity of its first original. A
    /// keyed table stores this sequence in the row.
    pub(super) original: Identity,
    pub(super) key: HashedRowKey,
    /// Whether `jetsink restore` published the original from an archive. Its row then has the
    /// sequence that it had in the earlier, archived stream.
    pub(super) is_restored: bool,
}

impl UnaccountedMessage {
    /// Whether the stream has a later copy of this message. `copies` maps each original to the
    /// sequence of its newest copy.
    fn is_redriven(&self, copies: &HashMap<Identity, u64>) -> bool {
        let copy = copies.get(&self.original);
        copy.is_some_and(|copy| *copy > self.sequence)
    }
}

/// Tallies the skipped, superseded, redriven and undecidable messages among `sequences`. Returns the
/// sequences that are still missing.
pub(super) async fn tally_replaced(
    auditor: &mut Auditor<'_>,
    mut sequences: RoaringTreemap,
    tally: &mut AuditTally,
) -> Result<RoaringTreemap, AuditError> {
    let copies = &sequences & &auditor.copies.found;
    for skipped in skipped_copies::find(auditor, copies).await? {
        sequences.remove(skipped);
        tally.add(skipped, AuditOutcome::Skipped);
    }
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
            // Drop the candidates that have left the stream meanwhile: a key-value bucket can
            // remove a message together with the message that superseded it.
            let sequences = sequences_of(&candidates);
            auditor.stream.forget(&sequences);
            candidates = read_candidates(auditor, &sequences, tally).await?;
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

/// Tallies and removes the candidates that a row of the keyed table shows to be stored or
/// superseded. Returns the sequences of the remaining candidates that are undecidable, because a
/// newer row may have their key.
///
/// `restored` caches the index of restored messages, which takes a read of the whole stream.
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
    // A running daemon can replace a row of an earlier stream by one of the present stream, but
    // never the reverse. Reading the present stream's rows last therefore misses no row.
    let earlier = match restored {
        Some(restored) => restored.evidence_by_candidate(auditor, candidates).await?,
        None => Vec::new(),
    };
    let mut earlier = earlier.into_iter();
    let rows = superseded::read_rows(auditor, candidates).await?;
    let mut undecidable = RoaringTreemap::new();
    candidates.retain(|candidate| {
        let earlier = earlier.next().unwrap_or(RowEvidence::None);
        // The lesser value is the stronger evidence.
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

/// Adds to `tally.repeated` each redriven copy that the sink stored in addition to its original or
/// to an earlier copy. A keyed table or a ledger applies a message only once, so they are exempt.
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

/// Reads the messages with these sequences and returns them as candidates. Messages that the stream
/// has removed meanwhile are tallied as gone.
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

/// Sets `is_restored` on each redriven copy whose original is a restored message. The copy's own
/// headers do not show this, so the originals are read.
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

/// Tallies as redriven, and removes, each candidate that has a later copy in the stream. The copy
/// is audited separately under its own sequence.
async fn remove_redriven(
    auditor: &mut Auditor<'_>,
    candidates: &mut Vec<UnaccountedMessage>,
    tally: &mut AuditTally,
) -> Result<(), AuditError> {
    let originals = || candidates.iter().map(|candidate| candidate.original);
    let Some(oldest) = originals().min() else {
        return Ok(());
    };
    // A redrive deletes its dead letter. If none was deleted, the search is unnecessary.
    if let Some(letters) = &auditor.letters
        && letters.is_complete_since(oldest.stored_at).await?
    {
        return Ok(());
    }
    let mut copies = copies_after(auditor, oldest.sequence).await?;
    // A skipped copy does not stand in for its original.
    copies -= skipped_copies::find(auditor, &copies - &tally.recorded).await?;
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

/// Returns the sequences of all redriven copies after `sequence`. It searches up to the current end
/// of the stream, which can be far beyond the audited range.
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

/// Returns the first original of a redriven copy, or the own identity of any other message.
fn original_of(message: &StreamMessage, snapshot: &AuditSnapshot) -> Identity {
    let own = message.identity();
    own.before_redrives(&message.headers, snapshot.stream_name())
}

#[cfg(test)]
mod tests {
    use jetsink_base::clock::Timestamp;

    use super::*;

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
