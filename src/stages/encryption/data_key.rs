//! Provides the AES key and the nonce for each payload that a rule encrypts.
//!
//! Payloads are encrypted with a random *data key*, which is replaced before it has encrypted too
//! much. Each encrypted payload (an *envelope*) carries the data key, *wrapped* (encrypted) with
//! the public key of each recipient.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aws_lc_rs::aead::{LessSafeKey, NONCE_LEN};
use parking_lot::Mutex;

use super::CipherFailure;
use super::keys::{PublicKey, SharedKey};
use super::sealed;

/// Each message spends its payload size plus [`COST_OF_A_MESSAGE`] from the budget of a data key.
/// So a key lasts for at most 2^20 messages or 4 GiB, far within the limits of AES-GCM.
const BUDGET: u64 = 1 << 32;
const COST_OF_A_MESSAGE: u64 = 1 << 12;

/// The recipients of a rule, and the data key in use.
#[derive(Debug)]
pub(super) struct RotatingDataKey {
    recipients: Vec<(String, PublicKey)>,
    current: Mutex<Option<Arc<DataKey>>>,
}

#[derive(Debug)]
pub(super) struct DataKey {
    pub(super) cipher: LessSafeKey,
    /// The start of every envelope, with this key wrapped for each recipient.
    pub(super) prefix: Vec<u8>,
    /// How much of the budget is spent. It only grows, so it also serves as the nonce.
    spent: AtomicU64,
}

impl RotatingDataKey {
    pub(super) const fn new(recipients: Vec<(String, PublicKey)>) -> Self {
        Self {
            recipients,
            current: Mutex::new(None),
        }
    }

    /// Returns a data key for one payload, and a nonce that is never used again with that key.
    /// Generates a new key if the current key's budget is spent.
    pub(super) fn reserve(
        &self,
        body_bytes: usize,
    ) -> Result<(Arc<DataKey>, [u8; NONCE_LEN]), CipherFailure> {
        let bytes = u64::try_from(body_bytes).unwrap_or(BUDGET).min(BUDGET);
        let cost = COST_OF_A_MESSAGE + bytes;
        let current = self.current.lock().clone();
        if let Some(key) = current {
            let spent = key.spent.fetch_add(cost, Ordering::Relaxed);
            if spent < BUDGET {
                return Ok((key, nonce(spent)));
            }
        }
        // Two threads can each make a key here. Both are valid, and the later one stays.
        let key = Arc::new(self.generate(cost)?);
        *self.current.lock() = Some(Arc::clone(&key));
        Ok((key, nonce(0)))
    }

    /// Drops the current key, so that the next payload gets a new key.
    pub(super) fn forget(&self) {
        *self.current.lock() = None;
    }

    /// Generates a data key and wraps it for each recipient. `spent` is the cost of its first
    /// payload.
    fn generate(&self, spent: u64) -> Result<DataKey, CipherFailure> {
        let key = SharedKey::generate()?;
        let mut wrapped = Vec::with_capacity(self.recipients.len());
        for (key_id, recipient) in &self.recipients {
            wrapped.push((key_id.as_str(), recipient.wrap(key_id, &key)?));
        }
        Ok(DataKey {
            cipher: key.gcm()?,
            prefix: sealed::prefix(&wrapped),
            spent: AtomicU64::new(spent),
        })
    }
}

fn nonce(counter: u64) -> [u8; NONCE_LEN] {
    let [_, _, _, _, nonce @ ..] = u128::from(counter).to_be_bytes();
    nonce
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_key_ends_with_its_budget_or_when_it_is_forgotten() {
        let keys = RotatingDataKey::new(vec![("a".into(), PublicKey::dummy().unwrap())]);
        let half = usize::try_from(BUDGET / 2).unwrap();
        let (first, first_nonce) = keys.reserve(half).unwrap();
        let (same, second_nonce) = keys.reserve(half).unwrap();
        assert_eq!(first.prefix, same.prefix);
        assert_ne!(first_nonce, second_nonce);

        let (next, _) = keys.reserve(1).unwrap();
        assert_ne!(next.prefix, first.prefix);
        let erased = Arc::downgrade(&next);
        drop(next);
        keys.forget();
        assert!(erased.upgrade().is_none());
    }
}
