//! What a run has done with its messages, for its progress and its summary.

use std::fmt;
use std::iter::Sum;

use super::Metrics;
use crate::base::text::counted;

/// How many messages this process has settled, by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MessageTotals {
    pub(crate) stored: u64,
    /// Messages that the transform skipped, and deletion markers.
    pub(crate) skipped: u64,
    pub(crate) dead_letters: u64,
}

impl MessageTotals {
    pub(crate) fn of(metrics: &Metrics) -> Self {
        Self {
            stored: metrics.messages_committed.value(),
            skipped: metrics.messages_skipped.value() + metrics.markers_acknowledged.value(),
            dead_letters: metrics.dead_letters_published.value(),
        }
    }

    pub(crate) const fn settled(self) -> u64 {
        self.stored + self.skipped + self.dead_letters
    }
}

impl Sum for MessageTotals {
    fn sum<I: Iterator<Item = Self>>(totals: I) -> Self {
        totals.fold(Self::default(), |sum, next| Self {
            stored: sum.stored + next.stored,
            skipped: sum.skipped + next.skipped,
            dead_letters: sum.dead_letters + next.dead_letters,
        })
    }
}

impl fmt::Display for MessageTotals {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dead_letters = counted(self.dead_letters, "dead letter");
        write!(
            formatter,
            "{} stored, {} skipped, {dead_letters}",
            self.stored, self.skipped
        )
    }
}
