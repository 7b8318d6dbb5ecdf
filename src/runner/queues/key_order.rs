//! Keeps the order of each key (adr/0034).
//!
//! A record that is not stored yet can *claim* its key, such as a Kafka key or a URL. Newer records
//! of that key, its *followers*, are then not sent before it. [`OrderingRule`] says which records
//! make a claim. Records reach the sink in batches from a *lane*, an ordered queue.
//!
//! A claim lasts until its message is settled, also that of a stored or rejected message. Until then
//! the server can redeliver the message, and the sink would store it behind the newer records.
//!
//! With `delivery.strict`, a failed record stops its lane anyway, so only the claims of rejected
//! messages make a difference. A follower then stays in its lane, and *holds* all that is behind it.

use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use jetsink_delivery::{Admitted, Order, Rejected, Sink, WeakKeyClaim};
use jetsink_message::envelope::Identity;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::claims::Claims;
use crate::settings::DeliverySettings;
use crate::work::PendingRetry;

/// The key of every record if all share one. No destination has this hash.
const SHARED_KEY: u64 = 0;

/// The records that wait for an older record of their key.
pub(crate) type Followers = BTreeMap<Identity, PendingRetry>;

/// The two ways to keep the order of a key. The choice depends on how the sink sends records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OrderingRule {
    /// The sink stores records one after another, which keeps the order while every write succeeds.
    /// So only a record that was left unstored claims its key, and one write can have several
    /// records of a key. While there is no claim, no key is computed.
    ClaimWhenUnstored,
    /// The sink sends records concurrently. So every record claims its key before it is sent, and
    /// only the oldest record of a key may be sent. Batches take turns only to make their claims.
    ClaimBeforeSending,
}

/// The claims of one runner. The loop and its rounds share them.
#[derive(Debug)]
pub(crate) struct KeyOrder {
    sink: Arc<dyn Sink>,
    /// Whether a key has its order only within a subject, because the lanes of `order = "subject"`
    /// are independent.
    is_per_subject: bool,
    /// Whether all records count as one key. A subject is only a guess at the key: `orders.created`
    /// and `orders.deleted` can concern the same row.
    has_one_key: bool,
    /// `delivery.strict`: no record may pass a follower.
    strict: bool,
    rule: OrderingRule,
    survives_failures: bool,
    claims: Mutex<Claims>,
    is_interrupted: AtomicBool,
}

impl KeyOrder {
    /// Returns `None` if the sink has no keys, or no order is required.
    pub(crate) fn new(sink: &Arc<dyn Sink>, settings: &DeliverySettings) -> Option<Self> {
        (settings.keeps_key_order || settings.overtakes_slow_batches).then(|| Self {
            survives_failures: settings.keeps_order_after_failures(),
            rule: match settings.order {
                Order::Any => OrderingRule::ClaimBeforeSending,
                Order::Stream | Order::Subject => OrderingRule::ClaimWhenUnstored,
            },
            sink: Arc::clone(sink),
            is_per_subject: settings.order == Order::Subject,
            strict: settings.strict,
            has_one_key: settings.partial_outages.has_subjects_as_keys
                && settings.order == Order::Stream,
            claims: Mutex::default(),
            is_interrupted: AtomicBool::new(false),
        })
    }

    pub(crate) const fn rule(&self) -> OrderingRule {
        self.rule
    }

    /// Returns whether a failed record keeps its claim. If not, newer records wait only for a slow
    /// request, and overtake a record that has failed.
    pub(crate) const fn survives_failures(&self) -> bool {
        self.survives_failures
    }

    /// Returns the hash of the record's key, or `None` if the record has no key.
    fn key_of(&self, record: &Admitted) -> Option<u64> {
        record.claimed_key().or_else(|| {
            let key = self.sink.order_key(record.record())?;
            Some(self.key_in_order(key, &record.envelope().subject))
        })
    }

    /// Widens or narrows the sink's key to what `delivery.order` asks for.
    fn key_in_order(&self, key: u64, subject: &str) -> u64 {
        if self.has_one_key {
            return SHARED_KEY;
        }
        if !self.is_per_subject {
            return key;
        }
        let mut hasher = DefaultHasher::new();
        (key, subject).hash(&mut hasher);
        hasher.finish()
    }

    /// Locks the claims, and first removes the ended claims that could block a record.
    fn current_claims(&self) -> MutexGuard<'_, Claims> {
        let mut claims = self.claims.lock();
        match self.rule {
            OrderingRule::ClaimBeforeSending => claims.remove_ended_fronts(),
            OrderingRule::ClaimWhenUnstored => claims.remove_ended(),
        }
        claims
    }

    /// Returns whether any record may be written, so that no key need be computed.
    pub(crate) fn is_clear(&self) -> bool {
        self.rule == OrderingRule::ClaimWhenUnstored
            && !self.is_interrupted()
            && self.current_claims().queues.is_empty()
    }

    /// Keeps newer records of its key behind a record that is not stored.
    pub(crate) fn claim(&self, record: &mut Admitted) {
        let Some(key) = self.key_of(record) else {
            return;
        };
        let claim = record.claim_key(key);
        self.claims.lock().insert(key, record.identity(), claim);
    }

    /// Keeps newer records behind a message that the gate has rejected. No transform may read such
    /// a message, so its key comes from the message as it arrived.
    pub(crate) fn claim_rejected(&self, rejected: &mut Rejected) {
        let key = rejected.claimed_key().or_else(|| {
            let key = self.sink.order_key(&rejected.to_record())?;
            Some(self.key_in_order(key, &rejected.envelope().subject))
        });
        if let Some(key) = key {
            let claim = rejected.claim_key(key);
            self.claims.lock().insert(key, rejected.identity(), claim);
        }
    }

    /// Frees the memory of all claims that have ended. Without this, a run of rejected messages
    /// would leave its claims behind until the next write.
    pub(crate) fn remove_ended_claims(&self) {
        self.claims.lock().remove_ended();
    }

    /// Returns since when the record has claimed its key.
    pub(crate) fn claimed_since(&self, record: &Admitted) -> Option<Instant> {
        let claims = self.claims.lock();
        let queue = claims.queues.get(&record.claimed_key()?)?;
        Some(queue.get(&record.identity())?.since)
    }

    /// Returns whether both this record and an older record claim the same key.
    pub(crate) fn is_follower(&self, record: &Admitted) -> bool {
        let is_behind = |key| self.has_older_claim(key, record.identity(), WeakKeyClaim::is_alive);
        record.claimed_key().is_some_and(is_behind)
    }

    /// Returns whether a message that is older than `identity` has such a claim on the key.
    pub(crate) fn has_older_claim(
        &self,
        key: u64,
        identity: Identity,
        is_wanted: fn(&WeakKeyClaim) -> bool,
    ) -> bool {
        self.claims
            .lock()
            .queues
            .get(&key)
            .is_some_and(|key_claims| {
                let mut older = key_claims.range(..identity);
                older.any(|(_, entry)| is_wanted(&entry.claim))
            })
    }

    /// Takes up to `count` followers that come directly after this record in the order of its key.
    pub(crate) fn take_next_followers(
        &self,
        record: &Admitted,
        followers: &mut Followers,
        count: usize,
    ) -> Vec<PendingRetry> {
        let Some(key) = record.claimed_key() else {
            return Vec::new();
        };
        let claims = self.claims.lock();
        let newer = (Excluded(record.identity()), Unbounded);
        let queue = claims.queues.get(&key).into_iter();
        queue
            .flat_map(|queue| queue.range(newer))
            .filter(|(_, entry)| entry.is_alive())
            .take(count)
            .map_while(|(identity, _)| followers.remove(identity))
            .collect()
    }

    /// Removes and returns each record of `write` whose key is claimed by an older record, unless
    /// that older record precedes it in the same write and is sent first. With
    /// `delivery.strict`, it also removes all records behind the first such record.
    pub(crate) fn take_overtaking(&self, write: &mut Vec<Admitted>) -> Vec<Admitted> {
        let claims = self.current_claims();
        if claims.queues.is_empty() {
            return Vec::new();
        }
        // For each queue, the newest record that stays in the write. The claims up to that record
        // belong to records of this write, so they block nothing.
        let mut newest_in_write: HashMap<u64, Identity> = HashMap::new();
        let overtakes = |record: &mut Admitted| {
            let Some((key, key_claims)) = self
                .key_of(record)
                .and_then(|key| claims.queues.get_key_value(&key))
            else {
                return false;
            };
            let start = newest_in_write
                .get(key)
                .map_or(Unbounded, |last| Excluded(*last));
            let next_claim = key_claims.range((start, Unbounded)).next();
            let overtakes = next_claim.is_some_and(|(claimed, _)| *claimed < record.identity());
            if !overtakes && self.rule == OrderingRule::ClaimWhenUnstored {
                newest_in_write.insert(*key, record.identity());
            }
            overtakes
        };
        if self.strict {
            let first_held = write.iter_mut().position(overtakes);
            return write.split_off(first_held.unwrap_or(write.len()));
        }
        write.extract_if(.., overtakes).collect()
    }

    /// Takes the followers whose wait has ended, by walking each key's claims from the oldest.
    ///
    /// A follower that has never failed returns to the lane once all older records of its key are
    /// there, so that they fill batches together. A failed follower is retried outside the lane, so
    /// it must wait until its claim is the oldest.
    pub(crate) fn take_unblocked_followers(&self, followers: &mut Followers) -> Vec<PendingRetry> {
        let mut unblocked = Vec::new();
        if followers.is_empty() {
            return unblocked;
        }
        let max_per_key = match self.rule {
            OrderingRule::ClaimBeforeSending => 1,
            OrderingRule::ClaimWhenUnstored => usize::MAX,
        };
        for key_claims in self.current_claims().queues.values_mut() {
            for (index, (identity, claim)) in key_claims.iter_mut().take(max_per_key).enumerate() {
                if claim.is_in_lane {
                    continue;
                }
                let Some(follower) = followers.get(identity) else {
                    // This record is in a write or waits for a retry, and blocks all newer records.
                    break;
                };
                let has_failed = follower.history.last.is_some();
                if has_failed {
                    let is_oldest = index == 0;
                    if is_oldest {
                        unblocked.extend(followers.remove(identity));
                    }
                    break;
                }
                claim.is_in_lane = true;
                unblocked.extend(followers.remove(identity));
            }
        }
        unblocked.sort_unstable_by_key(|retry| retry.record.identity());
        unblocked
    }

    /// Makes the running rounds return their records unsent. This protects older messages that
    /// cannot have a claim: their keys are unknown before the checks, or they are given back.
    pub(crate) fn interrupt(&self) {
        self.is_interrupted.store(true, Ordering::SeqCst);
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        self.is_interrupted.load(Ordering::SeqCst)
    }

    /// Ends an interruption. All messages must be back in their queues.
    pub(crate) fn resume(&self) {
        self.is_interrupted.store(false, Ordering::SeqCst);
    }
}
