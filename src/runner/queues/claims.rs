//! Sorts the claims on keys into one queue for each key, in which a record waits for the older ones.

use std::collections::{BTreeMap, HashMap};

use jetsink_delivery::WeakKeyClaim;
use jetsink_message::envelope::Identity;
use tokio::time::Instant;

/// The claims on one key, oldest first.
pub(super) type ClaimQueue = BTreeMap<Identity, ClaimEntry>;

#[derive(Debug)]
pub(super) struct ClaimEntry {
    /// The record owns the claim, which ends when it is settled or given back.
    pub(super) claim: WeakKeyClaim,
    /// The record is back in its lane, so newer ones can line up behind it.
    pub(super) is_in_lane: bool,
    /// When the record first claimed its key.
    pub(super) since: Instant,
}

/// All claims, among them some that have ended.
#[derive(Debug, Default)]
pub(super) struct Claims {
    pub(super) queues: HashMap<u64, ClaimQueue>,
}

impl ClaimEntry {
    pub(super) fn is_alive(&self) -> bool {
        self.claim.is_alive()
    }
}

impl Claims {
    pub(super) fn insert(&mut self, key: u64, identity: Identity, claim: WeakKeyClaim) {
        let queue = self.queues.entry(key).or_default();
        let earlier = queue.get(&identity);
        let entry = ClaimEntry {
            since: earlier.map_or_else(Instant::now, |entry| entry.since),
            claim,
            is_in_lane: false,
        };
        queue.insert(identity, entry);
    }

    /// Removes the claims that have ended.
    pub(super) fn remove_ended(&mut self) {
        self.queues.retain(|_, queue| {
            queue.retain(|_, entry| entry.is_alive());
            !queue.is_empty()
        });
    }

    /// Removes the ended claims at the front of each queue, behind which thousands can follow.
    pub(super) fn remove_ended_fronts(&mut self) {
        self.queues.retain(|_, queue| {
            while let Some(first) = queue.first_entry().filter(|first| !first.get().is_alive()) {
                first.remove();
            }
            !queue.is_empty()
        });
    }
}
