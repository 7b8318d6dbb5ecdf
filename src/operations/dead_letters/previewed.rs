//! The exact set of dead letters that a preview has shown. When the operator confirms, the
//! operation acts on this set, and not on letters that have arrived since.

use jetsink_base::clock::Timestamp;
use roaring::RoaringTreemap;

use super::letter::Letter;

/// Dead letters by their sequences.
#[derive(Clone, Debug, Default)]
pub struct PreviewedLetters {
    sequences: RoaringTreemap,
    /// The time at which the newest letter of the set was stored. A recreated or restored stream
    /// reuses sequences, and the later times of its messages keep them out of the set.
    newest: Timestamp,
}

impl PreviewedLetters {
    /// Creates a set from sequences alone. It matches the letters at these sequences whatever their
    /// times.
    pub fn named(sequences: &[u64]) -> Self {
        Self {
            sequences: sequences.iter().copied().collect(),
            newest: Timestamp(i64::MAX),
        }
    }

    pub fn insert(&mut self, letter: &Letter) {
        self.sequences.insert(letter.sequence);
        self.newest = self.newest.max(letter.stored_at);
    }

    pub fn contains(&self, letter: &Letter) -> bool {
        self.sequences.contains(letter.sequence) && letter.stored_at <= self.newest
    }

    pub fn len(&self) -> u64 {
        self.sequences.len()
    }

    /// The lowest and the highest sequence; zeros for an empty set.
    pub fn range(&self) -> (u64, u64) {
        let sequences = &self.sequences;
        (sequences.min().unwrap_or(0), sequences.max().unwrap_or(0))
    }

    /// The lowest sequence that is not below `from`.
    pub(crate) fn first_from(&self, from: u64) -> Option<u64> {
        let below = from
            .checked_sub(1)
            .map_or(0, |last| self.sequences.rank(last));
        self.sequences.select(below)
    }
}
