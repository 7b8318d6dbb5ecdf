//! Accounts for messages that have neither a record nor a dead letter, because a later message took
//! their place: a redriven copy, or a newer message of the same key.

use std::collections::HashMap;

use roaring::RoaringTreemap;

use super::AuditError;
use super::auditor::Auditor;
use super::messages::sequences_between;
use super::snapshot::Snapshot;
use super::tally::{Outcome, Tally};
use crate::base::clock::Timestamp;
use crate::base::text::counted;
use crate::message::envelope::{Identity, Origin, SourceNames};
use crate::nats::StreamMessage;
use crate::sinks::{RecordTime, RecordVisitor, StoredRecord};

/// The most messages that are examined together. It bounds the memory.
const GROUP_SIZE: usize = 250_000;

/// The redriven copies in the stream that the durable delivers.
#[derive(Debug, Default)]
pub(super) struct Copies {
    found: RoaringTreemap,
    /// The sequences that need not be read again.
    searched: RoaringTreemap,
}

impl Copies {
    pub(super) fn note(
        &mut self,
        message: &StreamMessage,
        source: &SourceNames,
        snapshot: &Snapshot,
    ) {
        if Origin::of_redriven(&message.headers, &source.stream).is_some()
            && snapshot.delivers(&message.subject)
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
struct Candidate {
    sequence: u64,
    /// The message itself, or the first original if it is a copy. A row has the sequence of that.
    original: Identity,
    key: Option<u64>,
}

impl Candidate {
    /// `rows` are the sequences in the table, `newest` the message in the row of each key.
    fn outcome_in_table(
        &self,
        rows: &RoaringTreemap,
        newest: &HashMap<u64, Option<Identity>>,
    ) -> Option<Outcome> {
        let version = self.original.sequence;
        if rows.contains(version) {
            return Some(Outcome::Stored);
        }
        let row = (*newest.get(&self.key?)?)?;
        (row.sequence > version && rows.contains(row.sequence)).then_some(Outcome::Superseded)
    }

    /// `copies` has the sequence of the newest copy of each original.
    fn is_redriven(&self, copies: &HashMap<Identity, u64>) -> bool {
        let copy = copies.get(&self.original);
        copy.is_some_and(|copy| *copy > self.sequence)
    }
}

/// The sequences in the rows of a table with a key.
#[derive(Debug, Default)]
struct RowSequences {
    sequences: RoaringTreemap,
    have_times: bool,
}

impl RecordVisitor for RowSequences {
    fn record(&mut self, record: StoredRecord) {
        self.sequences.insert(record.sequence);
        self.have_times |= record.stored_at != RecordTime::Unrecorded;
    }

    /// The windows have reported the same.
    fn warn(&mut self, _warning: String) {}
}

/// The timestamps of messages, by their sequences, for which no row with that time has been seen.
/// After a server has lost writes, a row with the sequence can be that of a lost message.
#[derive(Debug)]
struct Unconfirmed(HashMap<u64, Timestamp>);

impl RecordVisitor for Unconfirmed {
    fn record(&mut self, record: StoredRecord) {
        let expected = self.0.get(&record.sequence);
        if expected.is_some_and(|time| record.stored_at.fits(*time)) {
            self.0.remove(&record.sequence);
        }
    }

    fn warn(&mut self, _warning: String) {}
}

/// Adds the outcome of each of these messages to the tally.
pub(super) async fn account_for(
    auditor: &mut Auditor<'_>,
    mut sequences: RoaringTreemap,
    tally: &mut Tally,
) -> Result<(), AuditError> {
    while !sequences.is_empty() {
        let group: RoaringTreemap = sequences.iter().take(GROUP_SIZE).collect();
        sequences -= &group;
        let mut candidates = read_candidates(auditor, &group, tally).await?;
        if auditor.expectations.has_keys() {
            remove_superseded(auditor, &mut candidates, tally).await?;
        }
        remove_redriven(auditor, &mut candidates, tally).await?;
        if auditor.expectations.has_keys() {
            // A key-value bucket can have dropped a message together with its successor.
            let rest = candidates.iter().map(|candidate| candidate.sequence);
            candidates = read_candidates(auditor, &rest.collect(), tally).await?;
        }
        for candidate in candidates {
            tally.add(candidate.sequence, Outcome::Missing);
        }
        tally.compact();
    }
    Ok(())
}

/// Reads the messages again, and counts those that the stream has removed meanwhile.
async fn read_candidates(
    auditor: &Auditor<'_>,
    sequences: &RoaringTreemap,
    tally: &mut Tally,
) -> Result<Vec<Candidate>, AuditError> {
    let mut candidates = Vec::new();
    let mut gone = sequences.clone();
    let mut messages = auditor
        .stream
        .read("reading messages without a record", sequences);
    while let Some(message) = messages.next().await? {
        gone.remove(message.sequence);
        candidates.push(Candidate {
            sequence: message.sequence,
            original: original_of(&message, &auditor.source),
            key: auditor.expectations.key(message),
        });
    }
    for sequence in gone {
        tally.add_gone(sequence, false, false);
    }
    Ok(candidates)
}

/// Finds the row of each candidate's key. The key of a row is taken from its message, not from the
/// table, so both keys have passed the same conversion.
async fn remove_superseded(
    auditor: &mut Auditor<'_>,
    candidates: &mut Vec<Candidate>,
    tally: &mut Tally,
) -> Result<(), AuditError> {
    let versions = candidates
        .iter()
        .map(|candidate| candidate.original.sequence);
    let Some(oldest) = versions.min() else {
        return Ok(());
    };
    let mut found = RowSequences::default();
    auditor.read_sink(oldest..=u64::MAX, &mut found).await?;
    let mut rows = found.sequences;
    let keys = candidates.iter().filter_map(|candidate| candidate.key);
    let mut newest: HashMap<u64, Option<Identity>> = keys.map(|key| (key, None)).collect();
    let mut without_message = rows.len();
    let mut messages = auditor.stream.read("reading the keys of rows", &rows);
    while let Some(message) = messages.next().await? {
        without_message -= 1;
        let identity = Identity {
            sequence: message.sequence,
            stored_at: message.stored_at,
        };
        let key = auditor.expectations.key(message);
        if let Some(row) = key.and_then(|key| newest.get_mut(&key)) {
            *row = Some(identity);
        }
    }
    drop(messages);
    if found.have_times {
        let originals = candidates.iter().map(|candidate| candidate.original);
        let expected = originals.chain(newest.values().copied().flatten());
        let expected = expected.filter(|message| rows.contains(message.sequence));
        rows -= of_other_messages(auditor, expected.collect(), oldest).await?;
    }
    candidates.retain(|candidate| {
        let Some(outcome) = candidate.outcome_in_table(&rows, &newest) else {
            return true;
        };
        tally.add(candidate.sequence, outcome);
        false
    });
    if without_message > 0 && !candidates.is_empty() {
        tally.warnings.add(format!(
            "the stream no longer has the messages of {}; older messages of their keys look missing",
            counted(without_message, "row")
        ));
    }
    Ok(())
}

/// The sequences of these messages whose rows have the time of another message.
async fn of_other_messages(
    auditor: &mut Auditor<'_>,
    messages: Vec<Identity>,
    oldest: u64,
) -> Result<RoaringTreemap, AuditError> {
    let times = messages
        .into_iter()
        .map(|message| (message.sequence, message.stored_at));
    let mut unconfirmed = Unconfirmed(times.collect());
    auditor
        .read_sink(oldest..=u64::MAX, &mut unconfirmed)
        .await?;
    Ok(unconfirmed.0.into_keys().collect())
}

/// Finds a later copy of each candidate. The copy has an outcome of its own.
async fn remove_redriven(
    auditor: &mut Auditor<'_>,
    candidates: &mut Vec<Candidate>,
    tally: &mut Tally,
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
        if let Some(sequence) = newest.get_mut(&original_of(&copy, &auditor.source)) {
            *sequence = copy.sequence;
        }
    }
    candidates.retain(|candidate| {
        let is_redriven = candidate.is_redriven(&newest);
        if is_redriven {
            tally.add(candidate.sequence, Outcome::Redriven);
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
    let stream = auditor.connection.stream(&auditor.source.stream).await?;
    let later = sequences_between(sequence.saturating_add(1), stream.state.last_seq);
    let unread = &later - &auditor.copies.searched;
    let mut messages = auditor
        .stream
        .read("searching for redriven messages", &unread);
    while let Some(message) = messages.next().await? {
        auditor
            .copies
            .note(&message, &auditor.source, &auditor.snapshot);
    }
    auditor.copies.note_searched(&unread);
    Ok(later & &auditor.copies.found)
}

fn original_of(message: &StreamMessage, source: &SourceNames) -> Identity {
    let origin = Origin::of_redriven(&message.headers, &source.stream);
    Identity {
        sequence: origin.map_or(message.sequence, |origin| origin.sequence),
        stored_at: origin.map_or(message.stored_at, |origin| origin.stored_at),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: u64 = 77;

    fn identity(sequence: u64) -> Identity {
        Identity {
            sequence,
            stored_at: Timestamp(1000),
        }
    }

    fn candidate(sequence: u64, original: u64) -> Candidate {
        Candidate {
            sequence,
            original: identity(original),
            key: Some(KEY),
        }
    }

    fn outcome_with_row(candidate: &Candidate, key: u64, row: u64) -> Option<Outcome> {
        let newest = HashMap::from([(key, Some(identity(row)))]);
        candidate.outcome_in_table(&RoaringTreemap::from_iter([row]), &newest)
    }

    #[test]
    fn only_a_newer_row_of_its_key_supersedes_a_message() {
        let message = candidate(5, 5);
        assert_eq!(
            outcome_with_row(&message, KEY, 9),
            Some(Outcome::Superseded)
        );
        assert_eq!(outcome_with_row(&message, KEY, 3), None);
        assert_eq!(outcome_with_row(&message, KEY + 1, 9), None);
    }

    #[test]
    fn a_copy_is_stored_in_the_row_of_its_original() {
        let copy = candidate(9, 5);
        assert_eq!(outcome_with_row(&copy, KEY, 5), Some(Outcome::Stored));
        assert_eq!(outcome_with_row(&copy, KEY, 7), Some(Outcome::Superseded));
    }

    #[test]
    fn only_a_later_copy_makes_a_message_redriven() {
        let copies = HashMap::from([(identity(5), 9)]);
        assert!(candidate(5, 5).is_redriven(&copies));
        assert!(candidate(7, 5).is_redriven(&copies));
        assert!(!candidate(9, 5).is_redriven(&copies));
        assert!(!candidate(6, 6).is_redriven(&copies));
    }
}
