//! Remembers the failures of records that were given back to the server, so that their retries
//! continue after the redelivery.

use std::collections::{HashMap, VecDeque};

use jetsink_disposition::RetryHistory;
use jetsink_message::envelope::Identity;

/// Histories of records that were given back and will be delivered again. At the capacity, the
/// oldest history is forgotten. That record then only gets more attempts.
#[derive(Debug, Default)]
pub(super) struct ReturnedHistories {
    histories: HashMap<Identity, RetryHistory>,
    order: VecDeque<Identity>,
}

const CAPACITY: usize = 10_000;

impl ReturnedHistories {
    pub(super) fn insert(&mut self, identity: Identity, history: RetryHistory) {
        if self.histories.insert(identity, history).is_none() {
            self.order.push_back(identity);
        }
        if self.order.len() > CAPACITY
            && let Some(oldest) = self.order.pop_front()
        {
            self.histories.remove(&oldest);
        }
    }

    /// Takes the history of a record that was delivered again.
    pub(super) fn take(&mut self, identity: &Identity) -> Option<RetryHistory> {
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
    use jetsink_base::clock::Timestamp;

    use super::*;

    const fn identity(sequence: u64) -> Identity {
        Identity {
            sequence,
            stored_at: Timestamp(1),
        }
    }

    #[test]
    fn the_ledger_is_bounded_and_forgets_the_oldest() {
        let mut returned_histories = ReturnedHistories::default();
        for sequence in 0..=CAPACITY as u64 {
            returned_histories.insert(
                identity(sequence),
                RetryHistory {
                    failures: 2,
                    ..RetryHistory::default()
                },
            );
        }
        assert_eq!(returned_histories.take(&identity(0)), None);
        assert_eq!(returned_histories.take(&identity(1)).unwrap().failures, 2);
        assert_eq!(returned_histories.take(&identity(1)), None);
        assert_eq!(returned_histories.order.len(), CAPACITY - 1);
    }
}
