//! How often a record has failed, also while it is back at the server
//! (docs/internals/guarantees.md#blame).

use std::collections::{HashMap, VecDeque};

use tokio::time::Instant;

use crate::disposition::Case;
use crate::message::envelope::Identity;

/// How often one record has failed, and how.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct History {
    pub(super) failures: u32,
    /// Failures after which something else had been stored since the previous try.
    pub(super) failures_among_successes: u32,
    /// Which delay of `delivery.retry` comes next.
    pub(super) backoff_step: u32,
    /// `None` before the first failure.
    pub(super) last: Option<LastFailure>,
    pub(super) case: Case,
    /// The record has failed without another record having a part in that.
    pub(super) is_isolated: bool,
    /// The largest batch in which the record can be written.
    pub(super) largest_batch: usize,
}

/// The latest failure of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LastFailure {
    pub(super) cause: Cause,
    pub(super) at: Instant,
    /// When the record failed for the first time.
    pub(super) waiting_since: Instant,
    /// How many writes of the sink had succeeded by then.
    pub(super) successes: u64,
}

/// The kinds of faults after which a record waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Unclear,
    Throttled,
    SinkDown,
    PartitionDown,
}

impl Default for History {
    fn default() -> Self {
        Self {
            failures: 0,
            failures_among_successes: 0,
            backoff_step: 0,
            last: None,
            case: Case::default(),
            is_isolated: false,
            largest_batch: usize::MAX,
        }
    }
}

impl History {
    pub(super) fn cause(&self) -> Option<Cause> {
        self.last.map(|last| last.cause)
    }

    /// Whether the sink has stored something since the last failure. `successes`: its successful
    /// writes so far.
    pub(super) fn has_seen_success(&self, successes: u64) -> bool {
        self.last.is_some_and(|last| successes > last.successes)
    }

    /// Whether the record keeps being throttled while others pass, as at a locked row. That says
    /// nothing about the rate.
    pub(super) fn is_throttled_alone(&self) -> bool {
        self.cause() == Some(Cause::Throttled) && self.failures_among_successes >= 2
    }
}

/// Histories of records that were given back and will be delivered again. When the ledger is full,
/// it forgets the oldest history. That record then only gets more attempts.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    histories: HashMap<Identity, History>,
    order: VecDeque<Identity>,
}

const BOUND: usize = 10_000;

impl Ledger {
    pub(super) fn keep(&mut self, identity: Identity, history: History) {
        if self.histories.insert(identity, history).is_none() {
            self.order.push_back(identity);
        }
        if self.order.len() > BOUND
            && let Some(oldest) = self.order.pop_front()
        {
            self.histories.remove(&oldest);
        }
    }

    /// Takes the history of a record that was delivered again.
    pub(super) fn take(&mut self, identity: &Identity) -> Option<History> {
        if self.histories.is_empty() {
            return None;
        }
        let history = self.histories.remove(identity)?;
        self.order.retain(|kept| kept != identity);
        Some(history)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::clock::Timestamp;

    const fn identity(sequence: u64) -> Identity {
        Identity {
            sequence,
            stored_at: Timestamp(1),
        }
    }

    #[test]
    fn the_ledger_is_bounded_and_forgets_the_oldest() {
        let mut ledger = Ledger::default();
        for sequence in 0..=BOUND as u64 {
            ledger.keep(
                identity(sequence),
                History {
                    failures: 2,
                    ..History::default()
                },
            );
        }
        assert_eq!(ledger.take(&identity(0)), None);
        assert_eq!(ledger.take(&identity(1)).unwrap().failures, 2);
        assert_eq!(ledger.take(&identity(1)), None);
        assert_eq!(ledger.order.len(), BOUND - 1);
    }
}
