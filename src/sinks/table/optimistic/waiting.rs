//! The encoded batches that wait for their turn, so that a commit can take the next one along.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::Insertion;

/// The waiting batches of one table, by the stream sequence of their first message.
#[derive(Default)]
pub struct WaitingBatches(Mutex<BTreeMap<u64, Insertion>>);

/// Keeps a batch among the waiting ones until it is dropped.
pub(crate) struct WaitingBatch<'a> {
    batches: &'a WaitingBatches,
    first_sequence: u64,
}

impl WaitingBatches {
    pub(crate) fn add(&self, first_sequence: u64, insertion: Insertion) -> WaitingBatch<'_> {
        self.0.lock().insert(first_sequence, insertion);
        WaitingBatch {
            batches: self,
            first_sequence,
        }
    }

    /// The two batches that probably follow the one that ends with this sequence. If batches
    /// interleave, as with `order = "subject"`, nothing tells which comes next.
    pub(super) fn successors_of(&self, last_sequence: u64) -> [Option<Insertion>; 2] {
        let batches = self.0.lock();
        let mut successors = (batches.iter())
            .take_while(|(first_sequence, _)| **first_sequence > last_sequence)
            .map(|(_, insertion)| insertion.clone());
        [successors.next(), successors.next()]
    }
}

impl Drop for WaitingBatch<'_> {
    fn drop(&mut self) {
        self.batches.0.lock().remove(&self.first_sequence);
    }
}
