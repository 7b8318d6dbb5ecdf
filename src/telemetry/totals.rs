//! What a run has done with its messages, for its progress and its summary.

use std::fmt;
use std::iter::Sum;

use jetsink_base::text::counted;

use super::Metrics;

/// How many messages this process has settled, by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MessageTotals {
    pub stored: u64,
    /// Messages that the transform skipped, and deletion markers.
    pub skipped: u64,
    /// Skipped messages that lack a field of `transform.where`.
    pub(crate) lacking_field: u64,
    pub dead_letters: u64,
}

impl MessageTotals {
    pub fn of(metrics: &Metrics) -> Self {
        Self {
            stored: metrics.messages_committed.value(),
            skipped: metrics.messages_skipped.value() + metrics.markers_acknowledged.value(),
            lacking_field: metrics.messages_lacking_field.value(),
            dead_letters: metrics.dead_letters_published.value(),
        }
    }

    /// A sentence for a summary, if some messages lacked a field.
    pub fn remark(self) -> Option<String> {
        let messages = counted(self.lacking_field, "skipped message");
        (self.lacking_field > 0).then(|| format!("{messages} lacked a field of --where."))
    }

    pub const fn settled(self) -> u64 {
        self.stored + self.skipped + self.dead_letters
    }
}

impl Sum for MessageTotals {
    fn sum<I: Iterator<Item = Self>>(totals: I) -> Self {
        totals.fold(Self::default(), |sum, next| Self {
            stored: sum.stored + next.stored,
            skipped: sum.skipped + next.skipped,
            lacking_field: sum.lacking_field + next.lacking_field,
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
