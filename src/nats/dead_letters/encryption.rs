//! Encrypts the payloads of dead letters.
//!
//! This happens when a letter is published, so it covers every kind of rejection, and uses the
//! rules of that moment.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use jetsink_delivery::{DeadLetterError, Gate};
use jetsink_message::envelope::{Envelope, Identity};
use parking_lot::Mutex;

/// Beyond this size, ciphertexts are forgotten, and their letters may be stored twice.
const MAX_UNCONFIRMED_BYTES: usize = 16 << 20;

/// The encryption rules, and the ciphertexts of the letters that are not confirmed yet.
pub struct LetterEncryption {
    gate: Arc<dyn Gate>,
    unconfirmed: Mutex<Unconfirmed>,
}

/// The ciphertexts to use again in a retry. Encrypting a payload twice gives different bytes, and
/// jetsink could then not tell its stored letter from a forged one.
#[derive(Default)]
struct Unconfirmed {
    ciphertexts: BTreeMap<Identity, Bytes>,
    bytes: usize,
}

impl LetterEncryption {
    pub fn new(gate: Arc<dyn Gate>) -> Self {
        Self {
            gate,
            unconfirmed: Mutex::default(),
        }
    }

    /// The encrypted payload, which is empty if the message has none. `None`: no rule covers it.
    pub(super) fn seal(&self, message: &Envelope) -> Result<Option<Bytes>, DeadLetterError> {
        let identity = message.identity();
        let earlier = self.unconfirmed.lock().ciphertexts.get(&identity).cloned();
        if earlier.is_some() {
            return Ok(earlier);
        }
        let content = self.gate.encrypt(message).map_err(|rejection| {
            let cause = rejection.detail;
            DeadLetterError::Unavailable(format!("the payload cannot be encrypted: {cause}"))
        })?;
        let Some(content) = content else {
            return Ok(None);
        };
        if let Some(sealed) = &content.payload {
            self.unconfirmed.lock().insert(identity, sealed.clone());
        }
        Ok(Some(content.payload.unwrap_or_default()))
    }

    /// See [`Gate::hides_in_body`].
    pub(super) fn is_masked(&self, message: &Envelope) -> bool {
        self.gate.hides_in_body(message)
    }

    /// Forgets the ciphertext of a letter that is stored.
    pub(super) fn confirm(&self, identity: Identity) {
        self.unconfirmed.lock().remove(identity);
    }
}

impl Unconfirmed {
    fn insert(&mut self, identity: Identity, sealed: Bytes) {
        self.remove(identity);
        while self.bytes + sealed.len() > MAX_UNCONFIRMED_BYTES
            && let Some((_, oldest)) = self.ciphertexts.pop_first()
        {
            self.bytes -= oldest.len();
        }
        self.bytes += sealed.len();
        self.ciphertexts.insert(identity, sealed);
    }

    fn remove(&mut self, identity: Identity) {
        let removed = self.ciphertexts.remove(&identity);
        self.bytes -= removed.map_or(0, |sealed| sealed.len());
    }
}
