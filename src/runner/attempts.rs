//! How often a record has failed, while it is back at the server.

use std::collections::{HashMap, VecDeque};

use crate::disposition::History;
use crate::message::envelope::Identity;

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
