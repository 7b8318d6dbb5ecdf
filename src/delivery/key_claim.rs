//! The claim of an unstored message on its ordering key, such as a Kafka key or a URL.
//!
//! While a claim exists, the runner sends no newer message with that key. The message owns its
//! claim, so the claim ends by itself when the message is stored, dead-lettered or given back.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

/// A message's claim on a [key](super::Sink::order_key). It ends when its last clone is dropped.
#[derive(Clone, Debug)]
pub struct KeyClaim(Arc<ClaimState>);

/// Observes whether a [`KeyClaim`] still exists, without prolonging it.
#[derive(Debug)]
pub struct WeakKeyClaim(Weak<ClaimState>);

#[derive(Debug)]
struct ClaimState {
    key_hash: u64,
    /// The message is stored, and a clone keeps the claim until the message is acknowledged.
    is_stored: AtomicBool,
}

impl KeyClaim {
    pub(super) fn new(key_hash: u64) -> Self {
        Self(Arc::new(ClaimState {
            key_hash,
            is_stored: AtomicBool::new(false),
        }))
    }

    pub fn key_hash(&self) -> u64 {
        self.0.key_hash
    }

    pub(super) fn note_stored(&self) {
        self.0.is_stored.store(true, Ordering::Relaxed);
    }

    pub(super) fn downgrade(&self) -> WeakKeyClaim {
        WeakKeyClaim(Arc::downgrade(&self.0))
    }
}

impl WeakKeyClaim {
    pub fn is_alive(&self) -> bool {
        self.0.strong_count() > 0
    }

    /// Whether the claim exists, and its message is not stored.
    pub fn is_unstored(&self) -> bool {
        let state = self.0.upgrade();
        state.is_some_and(|state| !state.is_stored.load(Ordering::Relaxed))
    }
}
