//! Sorts the claims on keys into queues, in each of which a record waits for the older ones.
//!
//! Usually each key has its own queue. But a subject is only a guess at the key: `orders.created` and
//! `orders.deleted` can concern the same row. Such keys therefore *share* one queue, which keeps the
//! order of the stream. Only a key whose oldest record keeps failing is *split off*, so that the
//! others can pass.

use std::collections::{BTreeMap, HashMap};

use jetsink_delivery::WeakKeyClaim;
use jetsink_message::envelope::Identity;
use tokio::time::Instant;

/// The name of the shared queue. Every other queue is named by its key, and no subject has this hash.
const SHARED: u64 = 0;

/// The claims of one queue, oldest first.
pub(super) type ClaimQueue = BTreeMap<Identity, ClaimEntry>;

#[derive(Debug)]
pub(super) struct ClaimEntry {
    key: u64,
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
    shares_queue: bool,
    /// For each key that is split off, the record that keeps failing.
    blockers: HashMap<u64, Identity>,
}

impl ClaimEntry {
    pub(super) fn is_alive(&self) -> bool {
        self.claim.is_alive()
    }
}

impl Claims {
    pub(super) fn new(shares_queue: bool) -> Self {
        Self {
            shares_queue,
            ..Self::default()
        }
    }

    /// Returns the name of the key's queue.
    pub(super) fn queue_name(&self, key: u64) -> u64 {
        if self.shares_queue && !self.blockers.contains_key(&key) {
            SHARED
        } else {
            key
        }
    }

    pub(super) fn queue_of(&self, key: u64) -> Option<&ClaimQueue> {
        self.queues.get(&self.queue_name(key))
    }

    pub(super) fn insert(&mut self, key: u64, identity: Identity, claim: WeakKeyClaim) {
        let queue = self.queues.entry(self.queue_name(key)).or_default();
        let earlier = queue.get(&identity);
        let entry = ClaimEntry {
            key,
            since: earlier.map_or_else(Instant::now, |entry| entry.since),
            claim,
            is_in_lane: false,
        };
        queue.insert(identity, entry);
    }

    /// Gives the key a queue of its own, for as long as `blocker` claims it.
    pub(super) fn split_off(&mut self, key: u64, blocker: Identity) {
        if !self.shares_queue || self.blockers.insert(key, blocker).is_some() {
            return;
        }
        let shared = self.queues.remove(&SHARED).unwrap_or_default();
        let (own, others) = shared.into_iter().partition(|(_, entry)| entry.key == key);
        self.queues.extend([(key, own), (SHARED, others)]);
    }

    /// If a blocker is among the stored messages, an outage may have ended. All keys then share the
    /// queue again, so that the messages that have waited are written in the order of the stream.
    pub(super) fn note_stored(&mut self, mut stored: impl Iterator<Item = Identity>) {
        let is_blocker = |identity| self.blockers.values().any(|blocker| *blocker == identity);
        if stored.any(is_blocker) {
            for key in std::mem::take(&mut self.blockers).into_keys() {
                self.rejoin(key);
            }
        }
    }

    /// Removes the claims that have ended.
    pub(super) fn remove_ended(&mut self) {
        self.queues.retain(|_, queue| {
            queue.retain(|_, entry| entry.is_alive());
            !queue.is_empty()
        });
        let queues = &self.queues;
        let has_ended = |key: &u64, blocker: &mut Identity| {
            (queues.get(key)).is_none_or(|queue| !queue.contains_key(blocker))
        };
        for (key, _) in Vec::from_iter(self.blockers.extract_if(has_ended)) {
            self.rejoin(key);
        }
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

    fn rejoin(&mut self, key: u64) {
        if let Some(mut own) = self.queues.remove(&key) {
            self.queues.entry(SHARED).or_default().append(&mut own);
        }
    }
}
