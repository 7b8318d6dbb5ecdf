//! Matches the messages of some consecutive sequences with records and dead letters. The size of a
//! window bounds the memory of an audit.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use roaring::RoaringTreemap;

use super::in_flight::MessagesAboveFloor;
use super::tally::{AuditOutcome, AuditTally, AuditWarnings, MessageTrace};
use crate::base::clock::Timestamp;
use crate::message::envelope::Identity;
use crate::sinks::{RecordTime, RecordVisitor, StoredRecord};

/// The most sequences of a window. Each takes 24 bytes.
pub(super) const WINDOW_SEQUENCES: u64 = 2_000_000;

/// What the stream and the durables say about a sequence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum SequenceStatus {
    /// The stream does not have the message.
    #[default]
    Gone,
    /// No durable delivers it: it is outside the filters, or before the start.
    NotConsumed,
    /// Its durable has not reached it.
    Undelivered,
    Delivered(DeliveryStatus),
}

/// What is known about a message that its durable has reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DeliveryStatus {
    /// The position of the durable among the audited ones.
    pub(super) durable: u16,
    /// The message may be before the start of the durable, since its time does not tell.
    pub(super) is_near_start: bool,
    /// The message may be unsettled.
    pub(super) is_above_floor: bool,
}

/// What the dead-letter stream says about a message. The greater value wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DeadLetterStatus {
    #[default]
    None,
    Discarded,
    Present,
}

#[derive(Clone, Copy, Debug, Default)]
struct SequenceSlot {
    /// The timestamp of the message. If it is gone: that of the first record with its sequence.
    stored_at: Timestamp,
    status: SequenceStatus,
    /// How many records it must have; 0 if it is skipped.
    expected: u16,
    found: u16,
    is_doubled: bool,
    letter: DeadLetterStatus,
}

#[derive(Debug)]
pub(super) struct AuditWindow {
    first: u64,
    slots: Vec<SequenceSlot>,
    /// Records with an earlier timestamp are from an earlier stream of this name.
    earliest: Timestamp,
    has_unread_data: bool,
    warnings: AuditWarnings,
}

/// The messages whose outcome a window cannot tell.
#[derive(Debug, Default)]
pub(super) struct UnaccountedSequences {
    /// The settled messages that have neither their records nor a dead letter.
    pub(super) settled: RoaringTreemap,
    /// The messages above the ack floor, by the index of their durable.
    pub(super) in_flight: BTreeMap<u16, MessagesAboveFloor>,
}

impl AuditWindow {
    /// `first` and `last` are less than [`WINDOW_SEQUENCES`] apart.
    pub(super) fn new(first: u64, last: u64, earliest: Timestamp) -> Self {
        let length = usize::try_from(last - first + 1).unwrap_or_default();
        Self {
            first,
            slots: vec![SequenceSlot::default(); length],
            earliest,
            has_unread_data: false,
            warnings: AuditWarnings::default(),
        }
    }

    /// Notes a message that the stream has. Call this before adding records and dead letters.
    pub(super) fn add_message(
        &mut self,
        message: Identity,
        status: SequenceStatus,
        records: usize,
    ) {
        if let Some(slot) = self.slot(message.sequence) {
            slot.stored_at = message.stored_at;
            slot.status = status;
            slot.expected = records.try_into().unwrap_or(u16::MAX);
        }
    }

    /// Notes a dead letter or its discard. `original` is the timestamp of the message, which some
    /// letters lack. `noted_at` is when the letter was published or discarded.
    pub(super) fn add_letter(
        &mut self,
        letter: DeadLetterStatus,
        sequence: u64,
        original: Option<Timestamp>,
        noted_at: Timestamp,
    ) {
        let earliest = self.earliest;
        let Some(slot) = self.slot(sequence) else {
            return;
        };
        let is_of_message = match (slot.status == SequenceStatus::Gone, original) {
            (true, original) => original.unwrap_or(noted_at) >= earliest,
            (false, Some(original)) => original == slot.stored_at,
            (false, None) => noted_at >= slot.stored_at,
        };
        if is_of_message {
            slot.letter = slot.letter.max(letter);
        }
    }

    /// The highest sequence with a record whose message the stream stored before `time`.
    pub(super) fn last_record_before(&self, time: Timestamp) -> Option<u64> {
        let mut slots = self.slots.iter();
        let index = slots.rposition(|slot| slot.found > 0 && slot.stored_at < time)?;
        Some(self.first + u64::try_from(index).ok()?)
    }

    /// Counts the outcomes of these sequences, as far as the window can tell them.
    pub(super) fn finish(
        mut self,
        sequences: &RoaringTreemap,
        tally: &mut AuditTally,
        unaccounted: &mut UnaccountedSequences,
    ) {
        // The durables that have left a trace of a message near their start.
        let mut started = BTreeSet::new();
        for sequence in sequences {
            let Some(&mut slot) = self.slot(sequence) else {
                continue;
            };
            if slot.found > 0 {
                tally.note_record(sequence);
            }
            match slot.status {
                SequenceStatus::Gone if slot.is_doubled => {
                    tally.add(sequence, AuditOutcome::Doubled)
                }
                SequenceStatus::Gone => tally.add_gone(sequence, slot.trace()),
                SequenceStatus::Undelivered => tally.add(sequence, AuditOutcome::Unsettled),
                SequenceStatus::NotConsumed => {
                    tally.add(
                        sequence,
                        slot.outcome().unwrap_or(AuditOutcome::NotConsumed),
                    );
                }
                SequenceStatus::Delivered(delivery) => {
                    if delivery.is_near_start && slot.trace() != MessageTrace::Nothing {
                        started.insert(delivery.durable);
                    }
                    let is_consumed =
                        !delivery.is_near_start || started.contains(&delivery.durable);
                    match (slot.outcome(), is_consumed) {
                        (Some(AuditOutcome::Doubled), _) if delivery.is_above_floor => {
                            unaccounted.of_durable(delivery).doubled.insert(sequence);
                        }
                        (Some(outcome), _) => tally.add(sequence, outcome),
                        (None, false) if delivery.is_above_floor => {
                            tally.add(sequence, AuditOutcome::Unsettled);
                        }
                        (None, false) => tally.add(sequence, AuditOutcome::NotConsumed),
                        (None, true) if slot.expected == 0 => {
                            tally.add(sequence, AuditOutcome::Skipped)
                        }
                        (None, true) => unaccounted.add(sequence, delivery),
                    }
                }
            }
        }
        unaccounted.settled.optimize();
        tally.has_unread_data |= self.has_unread_data;
        tally.warnings.append(self.warnings);
        tally.compact();
    }

    fn slot(&mut self, sequence: u64) -> Option<&mut SequenceSlot> {
        let index = usize::try_from(sequence.checked_sub(self.first)?).ok()?;
        self.slots.get_mut(index)
    }
}

impl RecordVisitor for AuditWindow {
    fn record(&mut self, record: StoredRecord) {
        let earliest = self.earliest;
        let Some(slot) = self.slot(record.sequence) else {
            return;
        };
        if slot.status == SequenceStatus::Gone && slot.found == 0 {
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
            let may_differ = slot.status == SequenceStatus::Gone
                && matches!(record.stored_at, RecordTime::NotEarlier(_));
            slot.is_doubled |= (slot.found > 0 && !may_differ) || record.has_duplicates;
            slot.found = slot.found.max(record.items.try_into().unwrap_or(u16::MAX));
        }
    }

    fn warn(&mut self, warning: String) {
        self.has_unread_data = true;
        self.warnings.add(warning);
    }

    fn note_destroyed(&mut self, warning: String) {
        self.warnings.add(warning);
    }
}

impl UnaccountedSequences {
    fn of_durable(&mut self, delivery: DeliveryStatus) -> &mut MessagesAboveFloor {
        self.in_flight.entry(delivery.durable).or_default()
    }

    fn add(&mut self, sequence: u64, delivery: DeliveryStatus) {
        if delivery.is_above_floor {
            self.of_durable(delivery).without_trace.insert(sequence);
        } else {
            self.settled.insert(sequence);
        }
    }
}

impl SequenceSlot {
    const fn trace(self) -> MessageTrace {
        match (self.found, self.letter) {
            (1.., _) => MessageTrace::Record,
            (0, DeadLetterStatus::Present) => MessageTrace::DeadLetter,
            (0, DeadLetterStatus::Discarded) => MessageTrace::Discard,
            (0, DeadLetterStatus::None) => MessageTrace::Nothing,
        }
    }

    /// What its records and its dead letter say about a message that the stream has.
    const fn outcome(self) -> Option<AuditOutcome> {
        let is_complete = self.found > 0 && self.found >= self.expected;
        match (is_complete, self.letter) {
            (true, _) if self.is_doubled => Some(AuditOutcome::Doubled),
            (true, _) => Some(AuditOutcome::Stored),
            (false, DeadLetterStatus::Present) => Some(AuditOutcome::DeadLettered),
            (false, DeadLetterStatus::Discarded) => Some(AuditOutcome::Discarded),
            (false, DeadLetterStatus::None) => None,
        }
    }
}
