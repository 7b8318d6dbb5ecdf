//! Keeps a message that must be neither written nor rejected out of the flow, with all later messages.
//! Whoever sets the barrier then stops the runner, and those messages go back to the server.

use std::collections::BTreeMap;

use jetsink_delivery::{Received, Settlement};
use jetsink_message::envelope::Identity;

/// Returns the position of the first such message among the deliveries.
pub(crate) type FindBarred = Box<dyn Fn(&[Received]) -> Option<usize> + Send + Sync>;

pub(super) struct Barrier {
    find: FindBarred,
    /// The lowest stream sequence that must not pass.
    sequence: u64,
    naks: BTreeMap<Identity, Settlement>,
}

impl Barrier {
    pub(super) fn new(find: FindBarred) -> Self {
        Self {
            find,
            sequence: u64::MAX,
            naks: BTreeMap::new(),
        }
    }

    /// Returns the deliveries that may pass.
    pub(super) fn select(&mut self, mut deliveries: Vec<Received>) -> Vec<Received> {
        // Redeliveries come in any order, so those that remain can have another such message.
        loop {
            // A malformed message would end the connection again, so it gets its dead letter now.
            let is_barred = |received: &mut Received| {
                received.identity().sequence >= self.sequence && received.verdict().is_none()
            };
            for received in deliveries.extract_if(.., is_barred) {
                self.naks
                    .insert(received.identity(), received.release(None));
            }
            let found = (self.find)(&deliveries).and_then(|position| deliveries.get(position));
            match found.map(|received| received.identity().sequence) {
                Some(sequence) if sequence < self.sequence => self.sequence = sequence,
                Some(_) | None => return deliveries,
            }
        }
    }

    /// The naks for the barred messages, in the order of the stream.
    pub(super) fn take_naks(&mut self) -> Vec<Settlement> {
        std::mem::take(&mut self.naks).into_values().collect()
    }
}
