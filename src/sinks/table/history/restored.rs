//! Ranks the messages that `jetsink restore` has published into a recreated stream, without any
//! I/O.
//!
//! In a table with the setting `key`, a message replaces the row of its key only if its *rank*
//! (`stream_created`, sequence) is higher. A restored message would outrank every older row, so it
//! gets the rank of its *original* instead: the original's sequence, and the `stream_created` that
//! the table's rows have for the original's time. It then replaces only the rows that the original
//! would have replaced.
//!
//! If the originals' sequences start over, that rank would put a newer message below an older one.
//! From there on, restored messages *rank as new*: they keep their ordinary rank in the present
//! stream.

use std::collections::BTreeMap;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;

use super::proof::is_before;
use crate::epochs::{Epoch, Epochs, StepBack};
use crate::version::{Rank, RowVersion};

/// The `stream_created` of an original that is older than all streams in the table: the year 2000,
/// which precedes every stream. This is a stored format, on which all daemons must agree.
const BEFORE_ALL_STREAMS: Timestamp = Timestamp(946_684_800_000_000_000);

/// The ranks of restored messages in one table.
#[derive(Debug)]
pub(crate) struct RestoredRanks {
    /// The newest row of each earlier stream, oldest first.
    earlier: Vec<RowVersion>,
    /// The points at which a stream lost messages and reused their sequences. Each raises
    /// `stream_created` slightly.
    steps: Vec<StepBack>,
    /// For each earlier stream, the original with the highest sequence so far.
    highest: BTreeMap<Timestamp, Identity>,
    /// From this sequence of the present stream on, restored messages rank as new.
    new_from: u64,
}

impl RestoredRanks {
    /// `in_table` summarizes the table's rows for each value of `stream_created`, and `present`
    /// describes the present stream. `new_from` is set if stored rows already rank restored
    /// messages as new.
    pub(crate) fn new(in_table: &[Epoch], present: &Epochs, new_from: Option<u64>) -> Self {
        let created = present.created_before_steps(0);
        let (streams, steps) = Epoch::without_steps(in_table, created);
        Self {
            earlier: streams
                .iter()
                .map(Epoch::newest)
                .filter(|row| row.created < created)
                .collect(),
            steps,
            highest: BTreeMap::new(),
            new_from: new_from.unwrap_or(u64::MAX),
        }
    }

    /// Returns the rank of the restored message that has this sequence in the present stream, or
    /// `None` if the message ranks as new.
    pub(crate) fn rank(&mut self, sequence: u64, original: Identity) -> Option<Rank> {
        // A server can report a creation time that is later than the stream's messages.
        let had_begun = |row: &&RowVersion| {
            row.stored_at
                .map_or(row.created, |time| time.min(row.created))
                <= original.stored_at
        };
        let newest_row = self.earlier.iter().rfind(had_begun);
        let created = newest_row.map_or(BEFORE_ALL_STREAMS, |row| row.created);
        let highest = self.highest.entry(created).or_insert(original);
        // A later original without a higher sequence is from a stream that has no rows here.
        let begins_again =
            |after, time| original.sequence <= after && is_before(time, original.stored_at);
        if begins_again(highest.sequence, highest.stored_at)
            || newest_row.is_some_and(|row| {
                row.stored_at
                    .is_some_and(|time| begins_again(row.sequence, time))
            })
        {
            self.new_from = self.new_from.min(sequence);
        }
        if sequence >= self.new_from {
            return None;
        }
        *highest = original.max(*highest);
        let mut epochs = Epochs::since(created);
        for step in &self.steps {
            epochs.add(*step);
        }
        Some((epochs.created_for(original.sequence), original.sequence))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In microseconds.
    const SECOND: i64 = 1_000_000;

    /// The present stream was created at second 90.
    fn ranks(rows: &[[i64; 4]], new_from: Option<u64>) -> RestoredRanks {
        let in_table: Vec<_> = rows
            .iter()
            .filter_map(|row| Epoch::read(&row.map(Some)))
            .collect();
        RestoredRanks::new(&in_table, &Epochs::since(time(90)), new_from)
    }

    const fn time(second: i64) -> Timestamp {
        Timestamp(second * SECOND * 1000)
    }

    const fn original(sequence: u64, second: i64) -> Identity {
        Identity {
            sequence,
            stored_at: time(second),
        }
    }

    #[test]
    fn the_time_of_the_original_chooses_its_epoch() {
        let rows = [
            [10 * SECOND, 1, 50, 20 * SECOND],
            [30 * SECOND, 1, 9, 35 * SECOND],
            [30 * SECOND + 1, 7, 8, 40 * SECOND],
            [90 * SECOND, 1, 1, 91 * SECOND],
        ];
        let mut ranks = ranks(&rows, None);
        assert_eq!(
            ranks.rank(2, original(70, 5)),
            Some((BEFORE_ALL_STREAMS, 70))
        );
        assert_eq!(ranks.rank(3, original(60, 25)), Some((time(10), 60)));
        assert_eq!(ranks.rank(4, original(2, 31)), Some((time(30), 2)));
        let after_step = Timestamp(time(30).0 + 1000);
        assert_eq!(ranks.rank(5, original(9, 41)), Some((after_step, 9)));
    }

    #[test]
    fn sequences_that_begin_again_rank_as_new_but_a_redrive_does_not() {
        let mut empty = ranks(&[], None);
        assert!(empty.rank(1, original(50, 20)).is_some());
        assert!(empty.rank(2, original(40, 15)).is_some());
        assert_eq!(empty.rank(3, original(3, 31)), None);
        assert_eq!(empty.rank(4, original(99, 32)), None);
        assert!(empty.rank(1, original(50, 20)).is_some());
        let mut behind = ranks(&[[10 * SECOND, 1, 50, 20 * SECOND]], None);
        assert_eq!(behind.rank(1, original(3, 31)), None);
    }

    #[test]
    fn a_restore_that_rows_rank_as_new_continues_so() {
        let mut ranks = ranks(&[], Some(5));
        assert!(ranks.rank(4, original(4, 20)).is_some());
        assert_eq!(ranks.rank(5, original(5, 20)), None);
    }
}
