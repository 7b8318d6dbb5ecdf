//! The transform step `hash`, which replaces a value by its HMAC. It needs a secret key, because a
//! plain hash of a value such as an e-mail address could be reversed by guessing.

use std::fmt;

use hmac::{Hmac, Mac as _};
use jetsink_base::json;
use jetsink_base::secret::{SecretError, SecretSource};
use sha2::Sha256;

const MIN_KEY_BYTES: usize = 32;

/// Why the key of `hash` cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum HashKeyError {
    /// It cannot be read.
    #[error(transparent)]
    Unreadable(#[from] SecretError),
    /// It is short enough to be guessed.
    #[error("it has fewer than {MIN_KEY_BYTES} bytes; create a key with openssl rand -hex 32")]
    TooShort,
}

/// HMAC-SHA256 with its key.
pub(super) struct HashKey(Hmac<Sha256>);

impl HashKey {
    /// Reads the key. The text of the secret is used without decoding, so that other tools get the
    /// same hashes.
    pub(super) fn read(source: &SecretSource) -> Result<Self, HashKeyError> {
        let secret = source.read_verbatim()?;
        let key = secret.expose().as_bytes();
        if key.len() < MIN_KEY_BYTES {
            return Err(HashKeyError::TooShort);
        }
        Hmac::new_from_slice(key)
            .map(Self)
            .map_err(|_| HashKeyError::TooShort)
    }

    /// The hash in lower-case hexadecimal.
    pub(super) fn of_bytes(&self, value: &[u8]) -> String {
        let hash = self.0.clone().chain_update(value).finalize().into_bytes();
        format!("{hash:x}")
    }

    /// Hashes a JSON value, and returns the hash as a JSON string. A string is hashed without its
    /// quotes and escapes, so `"17"` and `17` have the same hash.
    pub(super) fn of_json(&self, value: &str) -> String {
        let content = json::string(value);
        let hash = self.of_bytes(content.as_deref().unwrap_or(value).as_bytes());
        format!("\"{hash}\"")
    }
}

impl fmt::Debug for HashKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("HashKey").finish_non_exhaustive()
    }
}
