//! Matches the messages of a range of sequences, the *window*, with their records and dead letters.
//! An audit handles one window at a time, which bounds its memory.
//!
//! A window has one slot per sequence. The auditor first adds the stream's messages, then the dead
//! letters and the sink's records. Finally, [`AuditWindow::finish`] gives each slot an outcome.
//!
//! A recreated stream repeats its sequences, so a record or dead letter counts only if its
//! timestamp also fits the message.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use jetsink_sinks_contract::{RecordTime, RecordVisitor, StoredRecord};
use roaring::RoaringTreemap;

use super::in_flight::MessagesAboveFloor;
use super::tally::{AuditOutcome, AuditTally, AuditWarnings, MessageTrace};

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
    /// The durable started at the end of the stream, and the message was stored at about that time.
    /// So the durable may never have delivered it.
    pub(super) is_near_start: bool,
    /// The message is above the durable's ack floor, so it may still be unsettled.
    pub(super) is_above_floor: bool,
}

/// Whether a message has a dead letter. If several variants apply, the last of them wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DeadLetterStatus {
    #[default]
    None,
    Discarded,
    Present,
}

/// The facts that have been collected about one sequence.
#[derive(Clone, Copy, Debug, Default)]
struct SequenceSlot {
    /// The timestamp of the message or, if the message is gone, of the first record with its
    /// sequence.
    stored_at: Timestamp,
    status: SequenceStatus,
    /// The number of records that the message must have; 0 if the pipeline skips it.
    expected: u16,
    /// The number of distinct records that the sink has for the message.
    found: u16,
    is_doubled: bool,
    letter: DeadLetterStatus,
}

#[derive(Debug)]
pub(super) struct AuditWindow {
    /// The sequence of the first slot.
    first: u64,
    slots: Vec<SequenceSlot>,
    /// Records with an earlier timestamp are from an earlier stream of this name.
    earliest: Timestamp,
    has_unread_data: bool,
    warnings: AuditWarnings,
}

/// The messages that the windows leave undecided, for the later steps of the audit.
#[derive(Debug, Default)]
pub(super) struct UnaccountedSequences {
    /// The settled messages that have neither their records nor a dead letter.
    pub(super) settled: RoaringTreemap,
    /// The messages above the ack floor, by the index of their durable.
    pub(super) in_flight: BTreeMap<u16, MessagesAboveFloor>,
}

impl AuditWindow {
    /// Creates the slots for `first..=last`, which must be at most [`WINDOW_SEQUENCES`] sequences.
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

    /// Adds the outcome of each of the `sequences` to `tally`. A sequence whose outcome needs more
    /// information goes into `unaccounted` instead.
    pub(super) fn finish(
        mut self,
        sequences: &RoaringTreemap,
        tally: &mut AuditTally,
        unaccounted: &mut UnaccountedSequences,
    ) {
        // The durables that are known to have started. Once a message near a durable's start has a
        // record or a dead letter, the durable must have delivered all later messages too.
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
    /// Counts a record of the sink in its slot, unless its timestamp belongs to another message.
    fn record(&mut self, record: StoredRecord) {
        let earliest = self.earliest;
        let Some(slot) = self.slot(record.sequence) else {
            return;
        };
        if slot.status == SequenceStatus::Gone && slot.found == 0 {
            // The message is gone, so its first record has to supply the timestamp.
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
            // A server that has lost writes reuses sequences. Without the message or an exact
            // timestamp, two rows with one sequence may therefore be two different messages.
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
    /// Returns the best proof that the pipeline has handled the message.
    const fn trace(self) -> MessageTrace {
        match (self.found, self.letter) {
            (1.., _) => MessageTrace::Record,
            (0, DeadLetterStatus::Present) => MessageTrace::DeadLetter,
            (0, DeadLetterStatus::Discarded) => MessageTrace::Discard,
            (0, DeadLetterStatus::None) => MessageTrace::Nothing,
        }
    }

    /// Returns the outcome of a message that the stream still has, or `None` if the message has
    /// neither all its records nor a dead letter.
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
