//! Reads and generates the keys for payload encryption.
//!
//! A payload is encrypted with an AES *data key*. HPKE (RFC 9180) *wraps* (encrypts) the data key
//! with each recipient's X25519 public key. The format of the program nats-sinks uses one shared
//! AES key instead.
//!
//! X25519 keys are PEM files as openssl writes them, because PEM states the kind of key. With bare
//! bytes, a private or Ed25519 key could be mistaken for the public key, and nobody could decrypt
//! the payloads.

use std::fmt;

use aws_lc_rs::aead::{AES_256_GCM, LessSafeKey, UnboundKey};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::secret::{Secret, SecretError, SecretSource};
use rustls::crypto::aws_lc_rs::hpke::DH_KEM_X25519_HKDF_SHA256_CHACHA20_POLY1305 as HPKE;
use rustls::crypto::hpke::{EncapsulatedSecret, Hpke as _, HpkePrivateKey, HpkePublicKey};
use zeroize::Zeroizing;

use super::CipherFailure;

/// The size of an X25519 key, and of a key of AES-256.
const KEY_BYTES: usize = 32;

/// The `info` of HPKE is this text and the key id.
const INFO: &str = "jetsink.sealed.v1:";

/// A kind of PEM file. In DER, the key follows a fixed prefix (RFC 8410).
struct PemFormat {
    label: &'static str,
    prefix: &'static [u8],
}

const PUBLIC: PemFormat = PemFormat {
    label: "PUBLIC KEY",
    prefix: b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x6e\x03\x21\x00",
};

const PRIVATE: PemFormat = PemFormat {
    label: "PRIVATE KEY",
    prefix: b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x6e\x04\x22\x04\x20",
};

/// Why a key for encryption cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum EncryptionKeyError {
    /// It cannot be read.
    #[error(transparent)]
    Unreadable(#[from] SecretError),
    /// A private key stands in place of the public one.
    #[error(
        "it is a private key; use the public key here, and keep the private key off the daemon's machine"
    )]
    Private,
    /// A public key stands in place of the private one.
    #[error("it is a public key, and only the private one decrypts")]
    Public,
    /// It is no usable public key.
    #[error(
        "it is not an X25519 public key in PEM; create a key pair with jetsink keygen --algorithm x25519"
    )]
    NotPublic,
    /// It is no shared key.
    #[error(
        "it is not 32 bytes in base64; jetsink keygen --algorithm aes-256-gcm makes such a key"
    )]
    NotShared,
    /// It is no key that decrypts.
    #[error("it is neither an X25519 private key in PEM nor 32 bytes in base64")]
    NotPrivate,
    /// The library has failed.
    #[error("the random generator or the cipher has failed")]
    Cipher,
}

impl From<CipherFailure> for EncryptionKeyError {
    fn from(_: CipherFailure) -> Self {
        Self::Cipher
    }
}

impl PemFormat {
    /// Returns the key's bytes, or `None` unless the text has a single key in this format.
    fn decode(&self, text: &str) -> Option<Zeroizing<Vec<u8>>> {
        let (_, rest) = text.split_once(&format!("-----BEGIN {}-----", self.label))?;
        let (encoded, after) = rest.split_once(&format!("-----END {}-----", self.label))?;
        let der = Zeroizing::new(STANDARD.decode(encoded.trim()).ok()?);
        let key = der.strip_prefix(self.prefix)?;
        // A second key in the file would be ignored, although its owner expects to decrypt.
        (key.len() == KEY_BYTES && !after.contains("-----BEGIN"))
            .then(|| Zeroizing::new(key.to_vec()))
    }

    fn encode(&self, key: &[u8]) -> String {
        let der = Zeroizing::new([self.prefix, key].concat());
        let encoded = Zeroizing::new(STANDARD.encode(&*der));
        let label = self.label;
        // `concat` allocates once, so it leaves no copy of the key behind.
        [
            "-----BEGIN ",
            label,
            "-----\n",
            &encoded,
            "\n-----END ",
            label,
            "-----",
        ]
        .concat()
    }
}

/// A key of AES-256: a data key, or the shared key of nats-sinks.
pub struct SharedKey(Zeroizing<[u8; KEY_BYTES]>);

impl SharedKey {
    pub(super) fn generate() -> Result<Self, CipherFailure> {
        let mut key = Zeroizing::new([0; KEY_BYTES]);
        aws_lc_rs::rand::fill(&mut *key)?;
        Ok(Self(key))
    }

    pub(super) fn read(source: &SecretSource) -> Result<Self, EncryptionKeyError> {
        Self::parse(source.read()?.expose()).ok_or(EncryptionKeyError::NotShared)
    }

    fn parse(text: &str) -> Option<Self> {
        Self::of(&Zeroizing::new(STANDARD.decode(text.trim()).ok()?))
    }

    fn of(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Zeroizing::new).map(Self)
    }

    pub(super) fn expose(&self) -> &[u8] {
        &*self.0
    }

    /// Returns an AES-GCM cipher with this key. aws-lc erases its copy of the key when the cipher
    /// is dropped.
    pub(super) fn gcm(&self) -> Result<LessSafeKey, CipherFailure> {
        let key = UnboundKey::new(&AES_256_GCM, self.expose())?;
        Ok(LessSafeKey::new(key))
    }
}

/// The public key of a recipient.
#[derive(Debug)]
pub(super) struct PublicKey(HpkePublicKey);

impl PublicKey {
    pub(super) fn read(source: &SecretSource) -> Result<Self, EncryptionKeyError> {
        let text = source.read()?;
        if text.expose().contains(PRIVATE.label) {
            return Err(EncryptionKeyError::Private);
        }
        let bytes = PUBLIC.decode(text.expose());
        let bytes = bytes.ok_or(EncryptionKeyError::NotPublic)?;
        let key = Self(HpkePublicKey(bytes.to_vec()));
        // HPKE refuses the few points that would give a known secret. Find that out at the start.
        key.wrap("", &SharedKey::generate()?)
            .map_err(|CipherFailure| EncryptionKeyError::NotPublic)?;
        Ok(key)
    }

    /// Generates a public key and discards its private key, for commands that only preview the
    /// output.
    pub(super) fn dummy() -> Result<Self, EncryptionKeyError> {
        let (public, _) = HPKE.generate_key_pair().map_err(|_| CipherFailure)?;
        Ok(Self(public))
    }

    /// Encrypts a data key for this recipient. Returns HPKE's encapsulated secret, followed by the
    /// ciphertext.
    pub(super) fn wrap(&self, key_id: &str, key: &SharedKey) -> Result<Vec<u8>, CipherFailure> {
        let (secret, wrapped) = HPKE
            .seal(info(key_id).as_bytes(), &[], key.expose(), &self.0)
            .map_err(|_| CipherFailure)?;
        Ok([secret.0, wrapped].concat())
    }
}

/// A key that decrypts.
pub enum PrivateKey {
    X25519(HpkePrivateKey),
    Shared(SharedKey),
}

impl PrivateKey {
    pub fn read(source: &SecretSource) -> Result<Self, EncryptionKeyError> {
        let text = source.read()?;
        let text = text.expose();
        if let Some(key) = PRIVATE.decode(text) {
            return Ok(Self::X25519(key.to_vec().into()));
        }
        if text.contains(PUBLIC.label) {
            return Err(EncryptionKeyError::Public);
        }
        let shared = SharedKey::parse(text).map(Self::Shared);
        shared.ok_or(EncryptionKeyError::NotPrivate)
    }

    /// Decrypts a data key. Returns `None` unless the data key was wrapped for this key and
    /// `key_id`.
    pub(super) fn unwrap_key(&self, key_id: &str, wrapped: &[u8]) -> Option<SharedKey> {
        let Self::X25519(private) = self else {
            return None;
        };
        let (secret, ciphertext) = wrapped.split_at_checked(KEY_BYTES)?;
        let secret = EncapsulatedSecret(secret.to_vec());
        let key = HPKE.open(&secret, info(key_id).as_bytes(), &[], ciphertext, private);
        SharedKey::of(&Zeroizing::new(key.ok()?))
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("PrivateKey").finish_non_exhaustive()
    }
}

fn info(key_id: &str) -> String {
    format!("{INFO}{key_id}")
}

/// A newly generated key, as the texts to write to its files.
pub struct NewKey {
    pub secret: Secret,
    /// `None` for a shared key.
    pub public: Option<String>,
}

impl NewKey {
    pub fn x25519() -> Result<Self, EncryptionKeyError> {
        let (public, private) = HPKE.generate_key_pair().map_err(|_| CipherFailure)?;
        Ok(Self {
            secret: Secret::new(PRIVATE.encode(private.secret_bytes())),
            public: Some(PUBLIC.encode(&public.0)),
        })
    }

    pub fn shared() -> Result<Self, EncryptionKeyError> {
        Ok(Self {
            secret: Secret::new(STANDARD.encode(SharedKey::generate()?.expose())),
            public: None,
        })
    }
}
