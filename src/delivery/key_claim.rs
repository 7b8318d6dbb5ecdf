//! The claim of an unstored message on its ordering key, such as a Kafka key or a URL.
//!
//! While a claim exists, the runner sends no newer message with that key. The message owns its
//! claim, so the claim ends by itself when the message is stored, dead-lettered or given back.

use std::sync::{Arc, Weak};

/// A message's claim on a [key](super::Sink::order_key). It ends when its last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct KeyClaim(Arc<u64>);

/// Observes whether a [`KeyClaim`] still exists, without prolonging it.
#[derive(Debug)]
pub(crate) struct WeakKeyClaim(Weak<u64>);

impl KeyClaim {
    pub(super) fn new(key_hash: u64) -> Self {
        Self(Arc::new(key_hash))
    }

    pub(super) fn key_hash(&self) -> u64 {
        *self.0
    }

    pub(super) fn downgrade(&self) -> WeakKeyClaim {
        WeakKeyClaim(Arc::downgrade(&self.0))
    }
}

impl WeakKeyClaim {
    pub(crate) fn is_alive(&self) -> bool {
        self.0.strong_count() > 0
    }
}
