//! Remembers the destinations at which a write has left a message unstored, so that its later
//! requests do not overtake that message.

use std::collections::BTreeMap;

use jetsink_delivery::{WriteBatch, WriteReport};
use jetsink_disposition::Destination;

use super::Writer;

/// The batch index of the first unstored message of each destination.
#[derive(Debug, Default)]
pub(super) struct UnstoredByDestination(BTreeMap<Destination, usize>);

impl UnstoredByDestination {
    /// Begins with the messages that `report` has refused while the batch was encoded.
    pub(super) fn after_encoding(
        writer: &impl Writer,
        batch: &WriteBatch,
        report: &WriteReport,
    ) -> Self {
        let mut unstored = Self::default();
        for (index, record) in batch.records().enumerate() {
            if report.has_failed(index) {
                // The default would name every other message of a sink with a single destination.
                let destination = writer.destination_of_refused(record);
                if destination != Destination::default() {
                    unstored.insert(destination, index);
                }
            }
        }
        unstored
    }

    /// Adds the first unstored message of a request that has ended.
    pub(super) fn note_request(&mut self, indexes: &[usize], report: &WriteReport) {
        if let Some(index) = indexes.iter().find(|index| report.has_failed(**index)) {
            self.insert(report.destination(*index), *index);
        }
    }

    /// Returns whether a request would overtake an unstored message of its destination.
    pub(super) fn blocks(&self, indexes: &[usize], report: &WriteReport) -> bool {
        indexes.last().is_some_and(|last| {
            let first_unstored = self.0.get(&report.destination(*last));
            first_unstored.is_some_and(|first| first < last)
        })
    }

    fn insert(&mut self, destination: Destination, index: usize) {
        let first = self.0.entry(destination).or_insert(index);
        *first = index.min(*first);
    }
}
