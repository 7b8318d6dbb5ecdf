//! Keeps the order of each key (adr/0034).
//!
//! A record that is not stored yet can *claim* its key, such as a Kafka key or a URL. Newer records
//! of that key, its *followers*, are then not sent before it. [`OrderingRule`] says which records
//! make a claim. Records reach the sink in batches from a *lane*, an ordered queue.
//!
//! A rejected message keeps its claim until its dead letter is confirmed. Until then the server can
//! redeliver it, and a repaired pipeline would store it behind the newer records.
//!
//! With `delivery.strict`, a failed record stops its lane anyway, so only the claims of rejected
//! messages make a difference. A follower then stays in its lane, and *holds* all that is behind it.

use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::delivery::{Admitted, Order, Rejected, Sink, WeakKeyClaim};
use crate::message::envelope::Identity;
use crate::runner::settings::DeliverySettings;
use crate::runner::work::PendingRetry;

/// The claims for each key hash, oldest first.
type ClaimsByKey = HashMap<u64, BTreeMap<Identity, ClaimEntry>>;

/// The records that wait for an older record of their key.
pub(in crate::runner) type Followers = BTreeMap<Identity, PendingRetry>;

/// The two ways to keep the order of a key. The choice depends on how the sink sends records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::runner) enum OrderingRule {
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
pub(in crate::runner) struct KeyOrder {
    sink: Arc<dyn Sink>,
    /// Whether a key has its order only within a subject, because the lanes of `order = "subject"`
    /// are independent.
    is_per_subject: bool,
    /// `delivery.strict`: no record may pass a follower.
    strict: bool,
    rule: OrderingRule,
    survives_failures: bool,
    claims: Mutex<ClaimsByKey>,
    is_interrupted: AtomicBool,
}

#[derive(Debug)]
struct ClaimEntry {
    /// The record owns the claim, which ends when it is stored, dead-lettered or given back.
    claim: WeakKeyClaim,
    /// The record is back in its lane, so newer ones can line up behind it.
    is_in_lane: bool,
    /// When the record first claimed its key.
    since: Instant,
}

impl ClaimEntry {
    fn is_alive(&self) -> bool {
        self.claim.is_alive()
    }
}

impl KeyOrder {
    /// Returns `None` if no claims are needed: the sink has no keys, no order is required, or
    /// `delivery.strict` keeps the order and no dead letter can end the claim of a rejected message.
    pub(in crate::runner) fn new(
        sink: &Arc<dyn Sink>,
        settings: &DeliverySettings,
    ) -> Option<Self> {
        let is_needed = if settings.strict {
            settings.holds_rejected_keys
        } else {
            settings.partial_outages.needs_key_order && settings.order != Order::Any
        };
        (is_needed || settings.has_destination_queues()).then(|| Self {
            survives_failures: settings.keeps_order_of_keys(),
            rule: match settings.order {
                Order::Any => OrderingRule::ClaimBeforeSending,
                Order::Stream | Order::Subject => OrderingRule::ClaimWhenUnstored,
            },
            sink: Arc::clone(sink),
            is_per_subject: settings.order == Order::Subject,
            strict: settings.strict,
            claims: Mutex::default(),
            is_interrupted: AtomicBool::new(false),
        })
    }

    pub(in crate::runner) const fn rule(&self) -> OrderingRule {
        self.rule
    }

    /// Returns whether a failed record keeps its claim. If not, newer records wait only for a slow
    /// request, and overtake a record that has failed.
    pub(in crate::runner) const fn survives_failures(&self) -> bool {
        self.survives_failures
    }

    /// Returns the hash of the record's key, or `None` if the record has no key.
    fn key_of(&self, record: &Admitted) -> Option<u64> {
        record.claimed_key().or_else(|| {
            let key = self.sink.order_key(record.record())?;
            Some(self.with_subject(key, &record.envelope().subject))
        })
    }

    fn with_subject(&self, key: u64, subject: &str) -> u64 {
        if !self.is_per_subject {
            return key;
        }
        let mut hasher = DefaultHasher::new();
        (key, subject).hash(&mut hasher);
        hasher.finish()
    }

    /// Locks the claims, and first removes the ended claims that could block a record.
    fn current_claims(&self) -> MutexGuard<'_, ClaimsByKey> {
        let mut claims = self.claims.lock();
        if !claims.is_empty() {
            claims.retain(|_, key_claims| {
                match self.rule {
                    OrderingRule::ClaimBeforeSending => {
                        // Only the oldest claim matters, and thousands can follow it.
                        while key_claims
                            .first_key_value()
                            .is_some_and(|(_, claim)| !claim.is_alive())
                        {
                            key_claims.pop_first();
                        }
                    }
                    OrderingRule::ClaimWhenUnstored => {
                        key_claims.retain(|_, claim| claim.is_alive())
                    }
                }
                !key_claims.is_empty()
            });
        }
        claims
    }

    /// Keeps newer records of its key behind a record that is not stored.
    pub(in crate::runner) fn claim(&self, record: &mut Admitted) {
        let Some(key) = self.key_of(record) else {
            return;
        };
        self.insert(key, record.identity(), record.claim_key(key));
    }

    /// Keeps newer records behind a message that the gate has rejected. No transform may read such
    /// a message, so its key comes from the message as it arrived.
    pub(in crate::runner) fn claim_rejected(&self, rejected: &mut Rejected) {
        let key = rejected.claimed_key().or_else(|| {
            let key = self.sink.order_key(&rejected.to_record())?;
            Some(self.with_subject(key, &rejected.envelope().subject))
        });
        if let Some(key) = key {
            self.insert(key, rejected.identity(), rejected.claim_key(key));
        }
    }

    fn insert(&self, key: u64, identity: Identity, claim: WeakKeyClaim) {
        let mut claims = self.claims.lock();
        let key_claims = claims.entry(key).or_default();
        let earlier = key_claims.get(&identity);
        let entry = ClaimEntry {
            since: earlier.map_or_else(Instant::now, |entry| entry.since),
            claim,
            is_in_lane: false,
        };
        key_claims.insert(identity, entry);
    }

    /// Frees the memory of all claims that have ended. Without this, a run of rejected messages
    /// would leave its claims behind until the next write.
    pub(in crate::runner) fn remove_ended_claims(&self) {
        self.claims.lock().retain(|_, key_claims| {
            key_claims.retain(|_, claim| claim.is_alive());
            !key_claims.is_empty()
        });
    }

    /// Returns since when the record has claimed its key.
    pub(in crate::runner) fn claimed_since(&self, record: &Admitted) -> Option<Instant> {
        let claims = self.claims.lock();
        Some(
            claims
                .get(&record.claimed_key()?)?
                .get(&record.identity())?
                .since,
        )
    }

    /// Returns whether both this record and an older record claim the same key.
    pub(in crate::runner) fn is_follower(&self, record: &Admitted) -> bool {
        let claims = self.claims.lock();
        let key_claims = record.claimed_key().and_then(|key| claims.get(&key));
        key_claims.is_some_and(|key_claims| {
            let mut older = key_claims.range(..record.identity());
            older.any(|(_, claim)| claim.is_alive())
        })
    }

    /// Removes and returns each record of `write` whose key is claimed by an older record, unless
    /// that older record precedes it in the same write and is sent first. With
    /// `delivery.strict`, it also removes all records behind the first such record.
    pub(in crate::runner) fn take_overtaking(&self, write: &mut Vec<Admitted>) -> Vec<Admitted> {
        let claims = self.current_claims();
        if claims.is_empty() {
            return Vec::new();
        }
        // For each key, the newest record that stays in the write. The claims up to that record
        // belong to records of this write, so they block nothing.
        let mut newest_in_write: HashMap<u64, Identity> = HashMap::new();
        let overtakes = |record: &mut Admitted| {
            let Some((key, key_claims)) = self
                .key_of(record)
                .and_then(|key| claims.get_key_value(&key))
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
    pub(in crate::runner) fn take_unblocked_followers(
        &self,
        followers: &mut Followers,
    ) -> Vec<PendingRetry> {
        let mut unblocked = Vec::new();
        if followers.is_empty() {
            return unblocked;
        }
        let max_per_key = match self.rule {
            OrderingRule::ClaimBeforeSending => 1,
            OrderingRule::ClaimWhenUnstored => usize::MAX,
        };
        for key_claims in self.current_claims().values_mut() {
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
    pub(in crate::runner) fn interrupt(&self) {
        self.is_interrupted.store(true, Ordering::SeqCst);
    }

    pub(in crate::runner) fn is_interrupted(&self) -> bool {
        self.is_interrupted.load(Ordering::SeqCst)
    }

    /// Ends an interruption. All messages must be back in their queues.
    pub(in crate::runner) fn resume(&self) {
        self.is_interrupted.store(false, Ordering::SeqCst);
    }
}
