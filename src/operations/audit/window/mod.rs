//! Matches the messages of some consecutive sequences with records and dead letters. The size of a
//! window bounds the memory of an audit.

#[cfg(test)]
mod tests;

use roaring::RoaringTreemap;

use super::tally::{Outcome, Tally, Warnings};
use crate::base::clock::Timestamp;
use crate::message::envelope::Identity;
use crate::sinks::{RecordTime, RecordVisitor, StoredRecord};

/// The most sequences of a window. Each takes 16 bytes.
pub(super) const WINDOW_SEQUENCES: u64 = 2_000_000;

/// What the stream and the durable say about a sequence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Status {
    /// The stream does not have the message.
    #[default]
    Gone,
    /// The durable does not deliver it: it is outside the filters, or before the start.
    NotConsumed,
    Unsettled,
    /// As `Settled`, if the durable has begun at this message or an earlier one.
    NearStart,
    Settled,
}

#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    /// The timestamp of the message. If it is gone: that of the first record with its sequence.
    stored_at: Timestamp,
    status: Status,
    /// How many records it must have; 0 if it is skipped.
    expected: u16,
    found: u16,
    is_doubled: bool,
    has_letter: bool,
}

#[derive(Debug)]
pub(super) struct Window {
    first: u64,
    slots: Vec<Slot>,
    /// Records with an earlier timestamp are from an earlier stream of this name.
    earliest: Timestamp,
    warnings: Warnings,
}

impl Window {
    /// `first` and `last` are less than [`WINDOW_SEQUENCES`] apart.
    pub(super) fn new(first: u64, last: u64, earliest: Timestamp) -> Self {
        let length = usize::try_from(last - first + 1).unwrap_or_default();
        Self {
            first,
            slots: vec![Slot::default(); length],
            earliest,
            warnings: Warnings::default(),
        }
    }

    /// Notes a message that the stream has. Call this before adding records and dead letters.
    pub(super) fn add_message(&mut self, message: Identity, status: Status, records: usize) {
        if let Some(slot) = self.slot(message.sequence) {
            slot.stored_at = message.stored_at;
            slot.status = status;
            slot.expected = records.try_into().unwrap_or(u16::MAX);
        }
    }

    /// Notes a dead letter. `original` is the timestamp of its message, which some letters lack.
    pub(super) fn add_letter(
        &mut self,
        sequence: u64,
        original: Option<Timestamp>,
        published_at: Timestamp,
    ) {
        let earliest = self.earliest;
        let Some(slot) = self.slot(sequence) else {
            return;
        };
        slot.has_letter |= match (slot.status == Status::Gone, original) {
            (true, original) => original.unwrap_or(published_at) >= earliest,
            (false, Some(original)) => original == slot.stored_at,
            (false, None) => published_at >= slot.stored_at,
        };
    }

    /// Counts the outcomes of these sequences. Returns those that are settled and have neither
    /// their records nor a dead letter.
    pub(super) fn finish(
        mut self,
        sequences: &RoaringTreemap,
        tally: &mut Tally,
    ) -> RoaringTreemap {
        let mut unaccounted = RoaringTreemap::new();
        let mut has_started = false;
        for sequence in sequences {
            let Some(&mut slot) = self.slot(sequence) else {
                continue;
            };
            has_started |= slot.status == Status::NearStart && (slot.found > 0 || slot.has_letter);
            match slot.outcome(has_started) {
                Some(Outcome::Gone) => tally.add_gone(sequence, slot.found > 0, slot.has_letter),
                Some(outcome) => tally.add(sequence, outcome),
                None => drop(unaccounted.insert(sequence)),
            }
        }
        tally.warnings.append(self.warnings);
        unaccounted
    }

    fn slot(&mut self, sequence: u64) -> Option<&mut Slot> {
        let index = usize::try_from(sequence.checked_sub(self.first)?).ok()?;
        self.slots.get_mut(index)
    }
}

impl RecordVisitor for Window {
    fn record(&mut self, record: StoredRecord) {
        let earliest = self.earliest;
        let Some(slot) = self.slot(record.sequence) else {
            return;
        };
        if slot.status == Status::Gone && slot.found == 0 {
            // Nothing else tells which message had this sequence.
            slot.stored_at = match record.stored_at {
                RecordTime::Exact(time) => time,
                RecordTime::Microseconds(time) => Timestamp(time.saturating_mul(1000)),
                RecordTime::Unrecorded | RecordTime::NotEarlier(_) => earliest,
            };
            if slot.stored_at < earliest {
                return;
            }
        }
        if record.stored_at.fits(slot.stored_at) {
            // Without the message, rows of two keys can be from before and after a loss of writes.
            let may_differ = slot.status == Status::Gone
                && matches!(record.stored_at, RecordTime::NotEarlier(_));
            slot.is_doubled |= (slot.found > 0 && !may_differ) || record.has_duplicates;
            slot.found = slot.found.max(record.items.try_into().unwrap_or(u16::MAX));
        }
    }

    fn warn(&mut self, warning: String) {
        self.warnings.add(warning);
    }
}

impl Slot {
    /// `None` if the message is missing, unless a later message accounts for it.
    fn outcome(self, has_started: bool) -> Option<Outcome> {
        let is_complete = self.found > 0 && self.found >= self.expected;
        let is_consumed = self.status == Status::Settled || has_started;
        Some(match self.status {
            // A failed write can show a record twice until the daemon has cut it off.
            Status::Unsettled => Outcome::Unsettled,
            Status::Gone if !self.is_doubled => Outcome::Gone,
            Status::Gone => Outcome::Doubled,
            Status::NotConsumed | Status::NearStart | Status::Settled if is_complete => {
                if self.is_doubled {
                    Outcome::Doubled
                } else {
                    Outcome::Stored
                }
            }
            Status::NotConsumed | Status::NearStart | Status::Settled if self.has_letter => {
                Outcome::DeadLettered
            }
            Status::NearStart | Status::Settled if is_consumed && self.expected == 0 => {
                Outcome::Skipped
            }
            Status::NearStart | Status::Settled if is_consumed => return None,
            Status::NotConsumed | Status::NearStart | Status::Settled => Outcome::NotConsumed,
        })
    }
}
