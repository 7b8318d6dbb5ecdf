//! The journal: which messages the recent transactions have stored.
//!
//! It lists each message, because JetStream redelivers old messages after newer ones, and a filter
//! leaves gaps. Memory holds the newest entries up to `journal_size`; the topic holds more.

mod entry;
mod topic;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use jetsink_base::clock::Timestamp;
use jetsink_base::value::ByteSize;
use jetsink_message::envelope::Identity;
use tracing::warn;

pub(super) use entry::Entry;
pub(super) use topic::{JournalTopic, Names};

/// What an entry takes on the topic besides its value: batch header, key and commit marker.
const ENTRY_OVERHEAD: u64 = 200;

/// The newest entries, oldest first.
pub(super) struct Journal {
    entries: VecDeque<Entry>,
    size: u64,
    limit: ByteSize,
    /// The topic has been read up to here.
    next_offset: i64,
    /// The ack floor at the last warning.
    warned_at: Option<u64>,
}

impl Journal {
    pub(super) const fn new(limit: ByteSize) -> Self {
        Self {
            entries: VecDeque::new(),
            size: 0,
            limit,
            next_offset: 0,
            warned_at: None,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Removes the messages that are stored already.
    pub(super) fn remove_listed<T>(&self, messages: &mut BTreeMap<Identity, T>) {
        let bound = |sequence, time| Identity {
            sequence,
            stored_at: Timestamp(time),
        };
        let lowest = messages.keys().next().map_or(0, |first| first.sequence);
        for entry in self.entries.iter().filter(|entry| entry.highest >= lowest) {
            let range = bound(entry.lowest, i64::MIN)..=bound(entry.highest, i64::MAX);
            if messages.range(range).next().is_some() {
                for identity in entry.identities() {
                    messages.remove(&identity);
                }
            }
        }
    }

    /// How many of these sequences are listed with a time in this range.
    pub(super) fn count(
        &self,
        sequences: &RangeInclusive<u64>,
        stored_at: &RangeInclusive<Timestamp>,
    ) -> u64 {
        let overlaps = |entry: &&Entry| {
            entry.lowest <= *sequences.end() && entry.highest >= *sequences.start()
        };
        let listed = self.entries.iter().filter(overlaps);
        let found: BTreeSet<u64> = listed
            .flat_map(Entry::identities)
            .filter(|identity| stored_at.contains(&identity.stored_at))
            .map(|identity| identity.sequence)
            .filter(|sequence| sequences.contains(sequence))
            .collect();
        found.len() as u64
    }

    /// Adds the entry that this process has just committed.
    pub(super) fn add_committed(&mut self, entry: Entry, offset: i64, ack_floor: u64) {
        // A higher sequence belongs to an earlier stream of the same name.
        let unsettled = ack_floor.saturating_add(1)..entry.highest;
        let forgotten = self.add(entry, offset);
        if forgotten.is_some_and(|sequence| unsettled.contains(&sequence))
            && self.warned_at != Some(ack_floor)
        {
            self.warned_at = Some(ack_floor);
            warn!(
                ack_floor,
                "the journal of the kafka sink is full and forgets messages above the ack floor; \
                 if one of them is redelivered, it is stored twice: raise sink.kafka.journal_size"
            );
        }
    }

    /// Returns the highest sequence that had to make room.
    fn add(&mut self, entry: Entry, offset: i64) -> Option<u64> {
        let size_of = |entry: &Entry| entry.bytes().len() as u64 + ENTRY_OVERHEAD;
        // The offset of a record that librdkafka sent twice can be unknown, and then is negative.
        self.next_offset = self.next_offset.max(offset + 1);
        self.size += size_of(&entry);
        self.entries.push_back(entry);
        let mut forgotten = None;
        while self.size > self.limit.0
            && self.entries.len() > 1
            && let Some(oldest) = self.entries.pop_front()
        {
            self.size -= size_of(&oldest);
            forgotten = forgotten.max(Some(oldest.highest));
        }
        forgotten
    }
}
