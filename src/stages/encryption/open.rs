//! Decrypts stored payloads with the keys that an operator has passed to a command.
//!
//! An *envelope* is the JSON object that holds an encrypted payload. jetsink's own format contains
//! its AES *data key*, wrapped (encrypted) for each recipient, and names the message that it
//! belongs to. The format of the program nats-sinks uses a shared key.

use std::collections::HashMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use aws_lc_rs::aead::LessSafeKey;
use jetsink_base::clock::Timestamp;
use jetsink_base::json;
use parking_lot::Mutex;

use super::keys::PrivateKey;
use super::nats_sinks;
use super::sealed::{self, SealedEnvelope, decoded};
use crate::policy::encrypted;

/// The size of the cache of data keys. Neighbouring records share their data key, and unwrapping a
/// key costs as much as decrypting 100 payloads.
const MAX_CACHED_KEYS: usize = 1024;
/// How much of a text of an envelope an error shows.
const MAX_SHOWN_CHARACTERS: usize = 300;

/// Why an envelope does not open.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecryptError {
    #[error("the envelope is malformed: {0}")]
    Malformed(&'static str),
    #[error("the envelope has version {0}; use a newer jetsink")]
    Newer(u64),
    #[error(
        "no given key opens the envelope: it needs the key {0}; if you passed that key, the envelope was changed"
    )]
    NoKey(String),
    #[error("the envelope was changed after it was written")]
    Changed,
    #[error("the envelope belongs to another message, {0}")]
    Moved(String),
}

/// The identity of a message, as far as its stored record has it. Comparing it with the identity in
/// the envelope reveals an envelope that was copied from another record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MessageName {
    pub stream: Option<String>,
    pub sequence: Option<u64>,
    /// A range, since a database may have rounded the time.
    pub stored_at: Option<RangeInclusive<Timestamp>>,
}

impl MessageName {
    /// Returns whether each known part matches `of`, the envelope's `STREAM.SEQUENCE.STORED_AT`.
    fn agrees_with(&self, of: &str) -> bool {
        let mut parts = of.rsplitn(3, '.');
        let stored_at = parts.next().and_then(|part| part.parse().ok());
        let sequence = parts.next().and_then(|part| part.parse::<u64>().ok());
        let (Some(stored_at), Some(sequence), Some(stream)) = (stored_at, sequence, parts.next())
        else {
            return false;
        };
        self.stream.as_ref().is_none_or(|known| known == stream)
            && self.sequence.is_none_or(|known| known == sequence)
            && (self.stored_at.as_ref()).is_none_or(|known| known.contains(&Timestamp(stored_at)))
    }
}

/// Whether this JSON value claims to be an envelope.
pub fn is_envelope(value: &str) -> bool {
    [sealed::FIELD, encrypted::FIELD]
        .into_iter()
        .any(|name| json::field(value, name).is_some())
}

/// Decrypts envelopes with a set of private and shared keys.
#[derive(Default)]
pub struct Decryptor {
    /// A key without an id is tried for every id.
    keys: Vec<(Option<String>, PrivateKey)>,
    /// The cache of unwrapped data keys, by key id and wrapped key.
    data_keys: Mutex<HashMap<(String, String), Arc<LessSafeKey>>>,
}

impl Decryptor {
    pub fn add(&mut self, key_id: Option<String>, key: PrivateKey) {
        self.keys.push((key_id, key));
    }

    pub const fn has_keys(&self) -> bool {
        !self.keys.is_empty()
    }

    /// Decrypts an envelope, and returns the payload. An envelope in jetsink's format must belong
    /// to one of the messages in `names`. An envelope of nats-sinks does not name its message.
    pub fn open(&self, envelope: &[u8], names: &[MessageName]) -> Result<Vec<u8>, DecryptError> {
        let fields = json::strict(envelope).and_then(json::fields);
        match fields.as_deref() {
            Some([(name, fields)]) if name == sealed::FIELD => self.open_sealed(fields, names),
            Some([(name, fields)]) if name == encrypted::FIELD => self.open_nats_sinks(fields),
            Some(_) | None => Err(DecryptError::Malformed(
                "it is not an object with one field of a known name",
            )),
        }
    }

    fn open_sealed(&self, fields: &str, names: &[MessageName]) -> Result<Vec<u8>, DecryptError> {
        let sealed = SealedEnvelope::parse(fields)?;
        let body = sealed.open(&*self.data_key(&sealed)?)?;
        if names.iter().any(|name| name.agrees_with(&sealed.of)) {
            Ok(body)
        } else {
            Err(DecryptError::Moved(shown(&sealed.of)))
        }
    }

    /// Returns the envelope's data key from the cache, or unwraps it with the first private key
    /// that fits.
    fn data_key(&self, sealed: &SealedEnvelope) -> Result<Arc<LessSafeKey>, DecryptError> {
        let entries: Vec<_> = sealed.keys.clone().into_iter().collect();
        let mut cache = self.data_keys.lock();
        if let Some(key) = entries.iter().find_map(|entry| cache.get(entry)) {
            return Ok(Arc::clone(key));
        }
        for (key_id, wrapped) in entries {
            // One damaged entry must not lock out the other recipients.
            let bytes = decoded(&wrapped).unwrap_or_default();
            let key = self
                .keys_for(&key_id)
                .find_map(|key| key.unwrap_key(&key_id, &bytes)?.gcm().ok());
            if let Some(key) = key.map(Arc::new) {
                if cache.len() >= MAX_CACHED_KEYS {
                    cache.clear();
                }
                cache.insert((key_id, wrapped), Arc::clone(&key));
                return Ok(key);
            }
        }
        let key_ids: Vec<_> = sealed.keys.keys().map(String::as_str).collect();
        Err(DecryptError::NoKey(shown(&key_ids.join(" or "))))
    }

    fn open_nats_sinks(&self, fields: &str) -> Result<Vec<u8>, DecryptError> {
        let envelope =
            encrypted::NatsSinksEnvelope::parse(fields).map_err(DecryptError::Malformed)?;
        let keys = self.keys_for(&envelope.key_id).filter_map(|key| match key {
            PrivateKey::Shared(key) => Some(key),
            PrivateKey::X25519(_) => None,
        });
        nats_sinks::open(&envelope, keys)?
            .ok_or_else(|| DecryptError::NoKey(shown(&envelope.key_id)))
    }

    fn keys_for<'a>(&'a self, key_id: &'a str) -> impl Iterator<Item = &'a PrivateKey> {
        let keys = self.keys.iter();
        keys.filter(move |(id, _)| id.as_ref().is_none_or(|id| id == key_id))
            .map(|(_, key)| key)
    }
}

impl fmt::Debug for Decryptor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Decryptor").finish_non_exhaustive()
    }
}

/// Truncates and escapes a text from an envelope for an error, since anybody can write an envelope.
fn shown(text: &str) -> String {
    let characters = text.chars().take(MAX_SHOWN_CHARACTERS);
    characters.flat_map(char::escape_debug).collect()
}
