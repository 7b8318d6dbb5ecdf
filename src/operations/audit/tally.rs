//! Counts the outcome of each audited sequence, and lists the sequences that have a problem.
//!
//! A *missing* message is still on the stream, so a repair can write it. A *gone* message has left
//! the stream, and only its *trace* can be checked: a record, a dead letter or a logged discard. A
//! gone message that should have a trace and has none is *lost*.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use roaring::RoaringTreemap;

use super::messages::sequences_between;

/// The most warnings that are kept.
const MAX_WARNINGS: usize = 20;

/// The audit's result for one sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AuditOutcome {
    Stored,
    /// A newer message with the same key has overwritten the row.
    Superseded,
    DeadLettered,
    /// An operator has discarded its dead letter.
    Discarded,
    /// An operator has published the message to the stream again, from its dead letter.
    Redriven,
    /// The pipeline stores nothing for the message, on purpose.
    Skipped,
    /// The message is outside the durable's filters, or before its start.
    NotConsumed,
    /// The durable has not delivered the message yet, or awaits its acknowledgement.
    Unsettled,
    Gone,
    /// No record was found, but that proves nothing. See [`UncheckedCause`].
    Unchecked,
    Missing,
    /// The sink has stored the message more than once.
    Doubled,
}

impl AuditOutcome {
    /// Each outcome with its name in JSON and in text.
    pub const NAMES: [(Self, &'static str, &'static str); 12] = [
        (Self::Stored, "stored", "stored"),
        (Self::Superseded, "superseded", "superseded"),
        (Self::DeadLettered, "dead_lettered", "dead-lettered"),
        (Self::Discarded, "discarded", "discarded"),
        (Self::Redriven, "redriven", "redriven"),
        (Self::Skipped, "skipped", "skipped"),
        (Self::NotConsumed, "not_consumed", "not for this durable"),
        (Self::Unsettled, "unsettled", "unsettled"),
        (Self::Gone, "gone", "no longer on the stream"),
        (Self::Unchecked, "unchecked", "could not check"),
        (Self::Missing, "missing", "missing"),
        (Self::Doubled, "doubled", "doubled"),
    ];
}

/// Why a message without a record could not be checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UncheckedCause {
    /// Data that may hold its record could not be read.
    Unreadable,
    /// Another daemon may have stored it on its own disk.
    OtherDaemon,
    /// A newer row may have its key.
    UnknownKey,
    /// The server says how many messages wait for their acknowledgement, but not which.
    InFlight,
}

/// What is left of a message that is no longer on the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MessageTrace {
    Record,
    DeadLetter,
    Discard,
    Nothing,
}

#[derive(Debug, Default)]
pub struct AuditTally {
    counts: BTreeMap<AuditOutcome, u64>,
    pub missing: RoaringTreemap,
    pub doubled: RoaringTreemap,
    /// The messages that could not be checked, by cause. No set is empty.
    pub unchecked: BTreeMap<UncheckedCause, RoaringTreemap>,
    /// At least this many of the messages with [`UncheckedCause::InFlight`] are missing.
    pub missing_in_flight: u64,
    /// The number of gone messages that have a record.
    pub gone_stored: u64,
    /// The number of gone messages that have only a dead letter.
    pub gone_dead_lettered: u64,
    /// The number of gone messages whose dead letter was discarded.
    pub gone_discarded: u64,
    /// The gone messages without any trace.
    pub untraced: RoaringTreemap,
    /// The subset of `untraced` that should have left a trace.
    pub lost: RoaringTreemap,
    /// Redriven copies that are stored beside their original, or beside an earlier copy.
    pub repeated: RoaringTreemap,
    /// The sequences with a record.
    pub(super) recorded: RoaringTreemap,
    /// For a stream that makes gaps of its own, the last recorded sequence that is older than the
    /// durable. Earlier gaps are messages that were replaced or had expired, so they are not lost.
    pub(super) last_before_durable: Option<u64>,
    /// Data that may hold records or dead letters was not read. A warning names it.
    pub(crate) has_unread_data: bool,
    pub warnings: AuditWarnings,
}

impl AuditTally {
    pub fn count(&self, outcome: AuditOutcome) -> u64 {
        self.counts.get(&outcome).copied().unwrap_or_default()
    }

    pub(super) fn add(&mut self, sequence: u64, outcome: AuditOutcome) {
        *self.counts.entry(outcome).or_default() += 1;
        if outcome == AuditOutcome::Missing {
            self.missing.insert(sequence);
        } else if outcome == AuditOutcome::Doubled {
            self.doubled.insert(sequence);
        }
    }

    pub(super) fn add_gone(&mut self, sequence: u64, trace: MessageTrace) {
        self.add(sequence, AuditOutcome::Gone);
        match trace {
            MessageTrace::Record => self.gone_stored += 1,
            MessageTrace::DeadLetter => self.gone_dead_lettered += 1,
            MessageTrace::Discard => self.gone_discarded += 1,
            MessageTrace::Nothing => drop(self.untraced.insert(sequence)),
        }
    }

    pub(super) fn add_unsettled(&mut self, count: u64) {
        *self.counts.entry(AuditOutcome::Unsettled).or_default() += count;
    }

    /// Counts messages that nothing accounts for: as unchecked if there is a cause, otherwise as
    /// missing.
    pub(super) fn add_absent(
        &mut self,
        sequences: &RoaringTreemap,
        unchecked_cause: Option<UncheckedCause>,
    ) {
        if sequences.is_empty() {
            return;
        }
        let (outcome, list) = match unchecked_cause {
            Some(unchecked_cause) => (
                AuditOutcome::Unchecked,
                self.unchecked.entry(unchecked_cause).or_default(),
            ),
            None => (AuditOutcome::Missing, &mut self.missing),
        };
        *list |= sequences;
        *self.counts.entry(outcome).or_default() += sequences.len();
    }

    /// Notes a sequence with a record.
    pub(super) fn note_record(&mut self, sequence: u64) {
        self.recorded.insert(sequence);
    }

    /// Sets `lost` to the untraced messages that are `settled` and lie between two stored messages.
    /// Call this only for a pipeline in which every message leaves a trace.
    ///
    /// `removed_letters` is the number of dead letters that have left their stream. A redriven or
    /// expired dead letter leaves no trace either, so nothing is lost if these can explain every
    /// gap.
    pub(super) fn find_lost(&mut self, settled: RangeInclusive<u64>, removed_letters: u64) {
        let Some((first, last)) = self.recorded.min().zip(self.recorded.max()) else {
            return;
        };
        let first = self.last_before_durable.unwrap_or(first);
        let between = sequences_between(first.max(*settled.start()), last.min(*settled.end()));
        let candidates = &self.untraced & &between;
        let discarded = self.count(AuditOutcome::Discarded) + self.gone_discarded;
        let unexplained =
            removed_letters.saturating_sub(discarded + self.count(AuditOutcome::Redriven));
        if candidates.len() <= unexplained {
            return;
        }
        self.lost = candidates;
        if unexplained > 0 {
            self.warnings.add(format!(
                "up to {unexplained} of the lost messages may have had a dead letter that was redriven or removed"
            ));
        }
    }

    /// Whether every message is accounted for, if only as missing or lost.
    pub fn is_complete(&self) -> bool {
        self.unchecked.is_empty() && self.untraced.len() == self.lost.len() && !self.has_unread_data
    }

    /// Whether something is wrong with the destination.
    pub(super) fn has_faults(&self) -> bool {
        let lists = [&self.missing, &self.doubled, &self.lost];
        lists.iter().any(|list| !list.is_empty())
            || self.missing_in_flight > 0
            || self.unchecked.contains_key(&UncheckedCause::Unreadable)
    }

    /// Saves memory by storing consecutive sequences as ranges.
    pub(super) fn compact(&mut self) {
        for sequences in [
            &mut self.missing,
            &mut self.doubled,
            &mut self.untraced,
            &mut self.recorded,
        ] {
            sequences.optimize();
        }
    }
}

/// A bounded set of warnings.
#[derive(Debug, Default)]
pub struct AuditWarnings {
    texts: BTreeSet<String>,
    is_truncated: bool,
}

impl AuditWarnings {
    pub(super) fn add(&mut self, warning: String) {
        self.texts.insert(warning);
        if self.texts.len() > MAX_WARNINGS {
            self.texts.pop_last();
            self.is_truncated = true;
        }
    }

    pub(super) fn append(&mut self, other: Self) {
        self.is_truncated |= other.is_truncated;
        other.texts.into_iter().for_each(|text| self.add(text));
    }

    pub fn texts(&self) -> impl Iterator<Item = &str> {
        let more = self.is_truncated.then_some("more warnings are omitted");
        self.texts.iter().map(String::as_str).chain(more)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The messages 3 and 6 have records, and the others of 1 to 8 have left no trace.
    fn with_gaps() -> AuditTally {
        let mut tally = AuditTally::default();
        for sequence in 1..=8 {
            if sequence == 3 || sequence == 6 {
                tally.note_record(sequence);
                tally.add_gone(sequence, MessageTrace::Record);
            } else {
                tally.add_gone(sequence, MessageTrace::Nothing);
            }
        }
        tally
    }

    #[test]
    fn only_settled_messages_between_stored_ones_are_lost() {
        for (settled, lost) in [(1..=8, vec![4, 5]), (1..=4, vec![4]), (5..=8, vec![5])] {
            let mut tally = with_gaps();
            assert!(!tally.has_faults());
            tally.find_lost(settled, 0);
            assert!(tally.has_faults() && !tally.is_complete());
            assert_eq!(Vec::from_iter(tally.lost), lost);
        }
    }

    #[test]
    fn messages_are_not_lost_if_removed_dead_letters_can_explain_them_all() {
        for (removed_letters, lost) in [(1, 2), (2, 0)] {
            let mut tally = with_gaps();
            tally.find_lost(1..=8, removed_letters);
            assert_eq!(tally.lost.len(), lost);
        }
        let mut tally = with_gaps();
        tally.add(9, AuditOutcome::Discarded);
        tally.find_lost(1..=9, 2);
        assert_eq!(tally.lost.len(), 2);
    }

    #[test]
    fn of_the_doubts_only_unreadable_data_is_a_fault() {
        for (unchecked_cause, is_fault) in [
            (UncheckedCause::Unreadable, true),
            (UncheckedCause::OtherDaemon, false),
            (UncheckedCause::UnknownKey, false),
        ] {
            let mut tally = AuditTally::default();
            tally.add_absent(&RoaringTreemap::new(), Some(unchecked_cause));
            assert!(tally.is_complete());
            tally.add_absent(&sequences_between(1, 2), Some(unchecked_cause));
            assert_eq!(tally.count(AuditOutcome::Unchecked), 2);
            assert!(tally.missing.is_empty() && !tally.is_complete());
            assert_eq!(tally.has_faults(), is_fault, "{unchecked_cause:?}");
        }
    }
}
