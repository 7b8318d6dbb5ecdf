//! Which messages a lookup asks for, and which files can hold them. Pure.

use std::ops::RangeInclusive;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;

/// The lowest and the highest identity values of some rows, as the table stores them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bounds {
    pub(super) sequences: (i64, i64),
    /// Nanoseconds since 1970.
    pub(super) times: (i64, i64),
}

/// The bounds of a column about which nothing is known.
pub(super) const UNBOUNDED: (i64, i64) = (i64::MIN, i64::MAX);

impl Bounds {
    /// The bounds of no rows. They overlap nothing.
    pub(super) const EMPTY: Self = Self {
        sequences: (i64::MAX, i64::MIN),
        times: (i64::MAX, i64::MIN),
    };

    fn of(message: Identity) -> Self {
        let sequence = signed(message.sequence);
        Self {
            sequences: (sequence, sequence),
            times: (message.stored_at.0, message.stored_at.0),
        }
    }

    pub(super) fn union(self, other: Self) -> Self {
        let union = |one: (i64, i64), other: (i64, i64)| (one.0.min(other.0), one.1.max(other.1));
        Self {
            sequences: union(self.sequences, other.sequences),
            times: union(self.times, other.times),
        }
    }

    fn overlaps(self, other: Self) -> bool {
        let overlap = |one: (i64, i64), other: (i64, i64)| one.0.max(other.0) <= one.1.min(other.1);
        overlap(self.sequences, other.sequences) && overlap(self.times, other.times)
    }
}

fn signed(sequence: u64) -> i64 {
    i64::try_from(sequence).unwrap_or(i64::MAX)
}

/// The messages to find.
#[derive(Clone, Copy, Debug)]
pub(super) struct Search<'a> {
    bounds: Bounds,
    /// Sorted. `None`: every message within the bounds.
    messages: Option<&'a [Identity]>,
}

impl<'a> Search<'a> {
    /// `messages` must be sorted.
    pub(super) fn for_messages(messages: &'a [Identity]) -> Self {
        let bounds = messages.iter().copied().map(Bounds::of);
        Self {
            bounds: bounds.fold(Bounds::EMPTY, Bounds::union),
            messages: Some(messages),
        }
    }

    pub(super) fn within(
        sequences: &RangeInclusive<u64>,
        stored_at: &RangeInclusive<Timestamp>,
    ) -> Self {
        Self {
            bounds: Bounds {
                sequences: (signed(*sequences.start()), signed(*sequences.end())),
                times: (stored_at.start().0, stored_at.end().0),
            },
            messages: None,
        }
    }

    /// Whether rows with these bounds can hold one of the messages.
    pub(super) fn may_be_in(self, rows: Bounds) -> bool {
        if !self.bounds.overlaps(rows) {
            return false;
        }
        let Some(messages) = self.messages else {
            return true;
        };
        let (lowest, highest) = rows.sequences;
        let start = messages.partition_point(|message| signed(message.sequence) < lowest);
        let candidates = messages.get(start..).unwrap_or_default().iter();
        candidates
            .take_while(|message| signed(message.sequence) <= highest)
            .any(|message| Bounds::of(*message).overlaps(rows))
    }

    pub(super) fn wants(self, message: Identity) -> bool {
        self.bounds.overlaps(Bounds::of(message))
            && self
                .messages
                .is_none_or(|messages| messages.binary_search(&message).is_ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_only_if_its_bounds_hold_a_message() {
        let messages = [(1, 10), (5, 50), (9, 90)].map(|(sequence, time)| Identity {
            sequence,
            stored_at: Timestamp(time),
        });
        let search = Search::for_messages(&messages);
        let may_be_in = |sequences, times| search.may_be_in(Bounds { sequences, times });
        assert!(may_be_in((5, 5), (50, 50)));
        assert!(may_be_in((9, 20), (90, 200)));
        assert!(may_be_in(UNBOUNDED, UNBOUNDED));
        assert!(!may_be_in((2, 4), (20, 40)), "between the messages");
        assert!(!may_be_in((1, 9), (1, 9)), "an earlier stream");
        assert!(!search.may_be_in(Bounds::EMPTY));
        assert!(!Search::for_messages(&[]).wants(messages[0]));
    }
}
