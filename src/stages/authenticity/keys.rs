//! The keys that verify signatures. They are read at start and again on SIGHUP.

use std::collections::HashSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ed25519_dalek::{Signature, VerifyingKey};
use hmac::{Hmac, Mac as _};
use jetsink_base::clock::Timestamp;
use jetsink_base::secret::{Secret, SecretError};
use sha2::Sha256;
use zeroize::Zeroizing;

use super::canonical::signed_prefix;
use super::settings::{Algorithm, AuthenticitySettings, KeySettings};

/// The shortest and the longest key of `hmac-sha256`, in bytes.
const HMAC_KEY_BYTES: std::ops::RangeInclusive<usize> = 32..=1024;
/// Bytes of a public key of `ed25519`, and of a private seed.
const ED25519_KEY_BYTES: usize = 32;

/// Why a text is not a key. It never shows the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// Not base64.
    #[error("it is not standard base64 with padding; `jetsink keygen` writes keys in this form")]
    NotBase64,
    /// Too short or too long for `hmac-sha256`.
    #[error(
        "an hmac-sha256 key has 32 to 1024 bytes, this one has {bytes}; make one with `jetsink keygen --algorithm hmac-sha256`"
    )]
    HmacLength {
        /// The length of the key, in bytes.
        bytes: usize,
    },
    /// Not 32 bytes for `ed25519`.
    #[error(
        "an ed25519 key has 32 bytes, this one has {bytes}; make a pair with `jetsink keygen --algorithm ed25519`"
    )]
    Ed25519Length {
        /// The length of the key, in bytes.
        bytes: usize,
    },
    /// Not a point of the curve.
    #[error(
        "it is not an ed25519 public key, since it is not a point of the curve; is it the private key, or was it truncated?"
    )]
    NoPoint,
    /// A point of small order, for which anybody can make signatures.
    #[error(
        "it is a weak ed25519 public key, for which anybody can sign; make a pair with `jetsink keygen`"
    )]
    Weak,
    /// The system does not provide random bytes.
    #[error("the system provides no random bytes")]
    NoRandomness,
}

/// A key of an authenticity rule cannot be used. The text names rule, key id and place, never the
/// key.
#[derive(Debug, thiserror::Error)]
#[error("message_authenticity.rules[{rule}] ({subject}): the key {key_id} cannot be used")]
pub(crate) struct KeyRingError {
    /// The index of the rule, from 0.
    pub(crate) rule: usize,
    /// The subjects of the rule.
    pub(crate) subject: String,
    /// The key's id.
    pub(crate) key_id: String,
    /// The cause.
    pub(crate) source: KeyFault,
}

/// Why a key of a rule cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KeyFault {
    /// The file, environment variable or credential cannot be read.
    #[error(transparent)]
    Unread(#[from] SecretError),
    /// The text there is not a key.
    #[error("{place} does not contain a valid key for the rule's algorithm")]
    NoKey {
        /// The file, environment variable or credential that has the text.
        place: String,
        /// Why the text is not a key.
        source: KeyError,
    },
    /// Another key of the rule has the same id.
    #[error("two keys of the rule have this id; give each its own")]
    IdTwice,
}

/// The verification keys of all authenticity rules.
#[derive(Debug)]
pub(super) struct KeyRing {
    /// The keys of each rule, by the index of the rule. An exemption has no keys.
    rules: Vec<Vec<VerificationKey>>,
}

/// A key that verifies signatures, with the period in which it is valid.
#[derive(Debug)]
pub(super) struct VerificationKey {
    id: String,
    not_before: Option<Timestamp>,
    not_after: Option<Timestamp>,
    /// The start of the signed bytes, which is the same for all messages that this key verifies.
    signed_prefix: Vec<u8>,
    verifier: Verifier,
}

enum Verifier {
    /// An HMAC that is already initialized with the key. Each message uses a clone.
    HmacSha256(Box<Hmac<Sha256>>),
    Ed25519(Box<VerifyingKey>),
}

impl KeyRing {
    /// Reads the keys of all rules. Fails at the first key that is unreadable, invalid or a
    /// duplicate.
    pub(super) fn read(settings: &AuthenticitySettings) -> Result<Self, KeyRingError> {
        let mut rules = Vec::with_capacity(settings.rules.len());
        for (position, rule) in settings.rules.iter().enumerate() {
            let mut keys: Vec<VerificationKey> = Vec::new();
            for (signature, key) in rule
                .signature
                .iter()
                .flat_map(|signature| signature.keys.iter().map(move |key| (signature, key)))
            {
                let is_duplicate = keys.iter().any(|earlier| earlier.id == key.key_id);
                let read = if is_duplicate {
                    Err(KeyFault::IdTwice)
                } else {
                    VerificationKey::read(signature.algorithm, key)
                };
                keys.push(read.map_err(|source| KeyRingError {
                    rule: position,
                    subject: rule.subject.as_str().to_owned(),
                    key_id: key.key_id.clone(),
                    source,
                })?);
            }
            rules.push(keys);
        }
        Ok(Self { rules })
    }

    /// The key of a rule with this id, if it is valid for a message that the stream stored at this
    /// time.
    pub(super) fn get(
        &self,
        rule: usize,
        id: &str,
        stored_at: Timestamp,
    ) -> Option<&VerificationKey> {
        let keys = self.rules.get(rule)?;
        keys.iter()
            .find(|key| key.id == id)
            .filter(|key| key.is_valid_at(stored_at))
    }

    /// The ids of the keys, each once, in the order of the rules.
    pub(super) fn ids(&self) -> Vec<String> {
        let mut seen = HashSet::new();
        let ids = self.rules.iter().flatten().map(|key| key.id.as_str());
        ids.filter(|id| seen.insert(*id))
            .map(str::to_owned)
            .collect()
    }
}

impl VerificationKey {
    fn read(algorithm: Algorithm, settings: &KeySettings) -> Result<Self, KeyFault> {
        let secret = settings.source.read_verbatim()?;
        let verifier = Verifier::new(algorithm, &secret).map_err(|source| KeyFault::NoKey {
            place: settings.source.place(),
            source,
        })?;
        Ok(Self {
            id: settings.key_id.clone(),
            not_before: settings.not_before,
            not_after: settings.not_after,
            signed_prefix: signed_prefix(algorithm, &settings.key_id),
            verifier,
        })
    }

    fn is_valid_at(&self, stored_at: Timestamp) -> bool {
        self.not_before.is_none_or(|first| first <= stored_at)
            && self.not_after.is_none_or(|last| stored_at <= last)
    }

    pub(super) fn signed_prefix(&self) -> &[u8] {
        &self.signed_prefix
    }

    /// Whether the signature matches the bytes. Every wrong MAC takes the same time, so the time
    /// reveals nothing.
    pub(super) fn verifies(&self, bytes: &[u8], signature: &[u8]) -> bool {
        match &self.verifier {
            Verifier::HmacSha256(keyed) => {
                let mut mac = Hmac::clone(keyed);
                mac.update(bytes);
                mac.verify_slice(signature).is_ok()
            }
            // Also refuses signatures that only some libraries accept.
            Verifier::Ed25519(key) => Signature::from_slice(signature)
                .is_ok_and(|signature| key.verify_strict(bytes, &signature).is_ok()),
        }
    }
}

impl Verifier {
    fn new(algorithm: Algorithm, text: &Secret) -> Result<Self, KeyError> {
        let bytes = decoded(text)?;
        match algorithm {
            Algorithm::HmacSha256 => {
                check_hmac_length(bytes.len())?;
                let mac = Hmac::new_from_slice(&bytes)
                    .map_err(|_| KeyError::HmacLength { bytes: bytes.len() })?;
                Ok(Self::HmacSha256(Box::new(mac)))
            }
            Algorithm::Ed25519 => {
                let key = VerifyingKey::from_bytes(&ed25519_bytes(&bytes)?)
                    .map_err(|_| KeyError::NoPoint)?;
                if key.is_weak() {
                    Err(KeyError::Weak)
                } else {
                    Ok(Self::Ed25519(Box::new(key)))
                }
            }
        }
    }
}

/// Decodes a key from base64. White space is ignored, since `openssl` breaks lines.
pub(super) fn decoded(text: &Secret) -> Result<Zeroizing<Vec<u8>>, KeyError> {
    let mut text = Zeroizing::new(text.expose().to_owned());
    text.retain(|letter| !letter.is_whitespace());
    STANDARD
        .decode(text.as_bytes())
        .map(Zeroizing::new)
        .map_err(|_| KeyError::NotBase64)
}

pub(super) fn check_hmac_length(bytes: usize) -> Result<(), KeyError> {
    if HMAC_KEY_BYTES.contains(&bytes) {
        Ok(())
    } else {
        Err(KeyError::HmacLength { bytes })
    }
}

pub(super) fn ed25519_bytes(bytes: &[u8]) -> Result<[u8; ED25519_KEY_BYTES], KeyError> {
    bytes
        .try_into()
        .map_err(|_| KeyError::Ed25519Length { bytes: bytes.len() })
}

/// Shows the algorithm, never the key.
impl std::fmt::Debug for Verifier {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match self {
            Self::HmacSha256(_) => "hmac-sha256",
            Self::Ed25519(_) => "ed25519",
        })
    }
}
