//! Encrypts and decrypts payloads in the format of the program nats-sinks: a JSON object (the
//! *envelope*) with the ciphertext, under a shared key. jetsink writes only AES-256-GCM, but reads
//! every algorithm, nonce size and tag size that nats-sinks writes.

use aes::Aes256;
use aes_gcm::AesGcm;
use aws_lc_rs::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce};
use ccm::consts::{U4, U6, U7, U8, U9, U10, U11, U12, U13, U14, U16};
use ccm::{AeadInOut, Ccm, KeyInit};
use jetsink_base::json;
use jetsink_base::text::sha256_hex;

use super::CipherFailure;
use super::keys::SharedKey;
use super::open::DecryptError;
use super::sealed::{TAG_BYTES, append_base64, base64_bytes, decoded};
use crate::policy::encrypted::{FIELD, NatsSinksEnvelope, SCHEMA};

const SUFFIX: &[u8] = br#""}}"#;
const AFTER_NONCE: &[u8] = br#"","ciphertext":""#;

/// Writes envelopes with AES-256-GCM and a random nonce. They have neither the size nor the hash of
/// the body, which would confirm a guess.
#[derive(Debug)]
pub(super) struct SharedKeySealer {
    cipher: LessSafeKey,
    /// The text up to the value of `nonce`.
    prefix: String,
}

impl SharedKeySealer {
    pub(super) fn new(key_id: &str, key: &SharedKey) -> Result<Self, CipherFailure> {
        let key_id = json::quoted(key_id);
        Ok(Self {
            cipher: key.gcm()?,
            prefix: format!(
                r#"{{"{FIELD}":{{"schema":"{SCHEMA}","version":1,"algorithm":"aes-256-gcm","key_id":{key_id},"nonce_size_bytes":{NONCE_LEN},"tag_length":{TAG_BYTES},"ciphertext_encoding":"base64","nonce":""#
            ),
        })
    }

    /// Encrypts `body`, and returns the JSON of its envelope.
    pub(super) fn seal(&self, body: &[u8]) -> Result<Vec<u8>, CipherFailure> {
        let mut nonce = [0; NONCE_LEN];
        aws_lc_rs::rand::fill(&mut nonce)?;
        let mut data = Vec::with_capacity(body.len() + TAG_BYTES);
        data.extend_from_slice(body);
        self.cipher.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::empty(),
            &mut data,
        )?;
        let fixed = self.prefix.len() + base64_bytes(NONCE_LEN) + AFTER_NONCE.len() + SUFFIX.len();
        let mut envelope = Vec::with_capacity(fixed + base64_bytes(data.len()));
        envelope.extend_from_slice(self.prefix.as_bytes());
        append_base64(&nonce, &mut envelope)?;
        envelope.extend_from_slice(AFTER_NONCE);
        append_base64(&data, &mut envelope)?;
        envelope.extend_from_slice(SUFFIX);
        Ok(envelope)
    }
}

/// Decrypts data that ends with its tag. `None`: the key is wrong, or something was changed.
type Decrypt = fn(&SharedKey, &[u8], Vec<u8>) -> Option<Vec<u8>>;

/// Decrypts an envelope with the first key that fits, and verifies the size and hash that the
/// envelope states. Returns the plaintext, or `None` if no key fits.
pub(super) fn open<'a>(
    envelope: &NatsSinksEnvelope,
    mut keys: impl Iterator<Item = &'a SharedKey>,
) -> Result<Option<Vec<u8>>, DecryptError> {
    let (nonce, data) = (decoded(&envelope.nonce)?, decoded(&envelope.ciphertext)?);
    let decrypt = cipher(envelope).ok_or(DecryptError::Malformed(
        "nats-sinks writes no nonce or tag of this size",
    ))?;
    let Some(body) = keys.find_map(|key| decrypt(key, &nonce, data.clone())) else {
        return Ok(None);
    };
    let size = u64::try_from(body.len()).ok();
    let is_other_size = envelope
        .plaintext_size_bytes
        .is_some_and(|stated| Some(stated) != size);
    let stated_hash = envelope.plaintext_sha256.as_ref();
    let is_other_hash = stated_hash.is_some_and(|stated| *stated != sha256_hex(&body));
    if is_other_size || is_other_hash {
        return Err(DecryptError::Changed);
    }
    Ok(Some(body))
}

/// Returns the decryption function for the envelope's algorithm and sizes, if they are supported.
/// Each combination is listed, because the libraries take the sizes as type parameters.
fn cipher(envelope: &NatsSinksEnvelope) -> Option<Decrypt> {
    let nonce_bytes = envelope.nonce_size_bytes;
    match (envelope.algorithm.as_str(), envelope.tag_length) {
        ("aes-256-gcm", 16) => gcm(nonce_bytes),
        ("aes-256-ccm", 4) => ccm::<U4>(nonce_bytes),
        ("aes-256-ccm", 6) => ccm::<U6>(nonce_bytes),
        ("aes-256-ccm", 8) => ccm::<U8>(nonce_bytes),
        ("aes-256-ccm", 10) => ccm::<U10>(nonce_bytes),
        ("aes-256-ccm", 12) => ccm::<U12>(nonce_bytes),
        ("aes-256-ccm", 14) => ccm::<U14>(nonce_bytes),
        ("aes-256-ccm", 16) => ccm::<U16>(nonce_bytes),
        _ => None,
    }
}

fn gcm(nonce_bytes: u64) -> Option<Decrypt> {
    Some(match nonce_bytes {
        8 => decrypt::<AesGcm<Aes256, U8>>,
        9 => decrypt::<AesGcm<Aes256, U9>>,
        10 => decrypt::<AesGcm<Aes256, U10>>,
        11 => decrypt::<AesGcm<Aes256, U11>>,
        12 => decrypt::<AesGcm<Aes256, U12>>,
        13 => decrypt::<AesGcm<Aes256, U13>>,
        _ => return None,
    })
}

fn ccm<Tag: ccm::aead::array::ArraySize + ccm::TagSize>(nonce_bytes: u64) -> Option<Decrypt> {
    Some(match nonce_bytes {
        7 => decrypt::<Ccm<Aes256, Tag, U7>>,
        8 => decrypt::<Ccm<Aes256, Tag, U8>>,
        9 => decrypt::<Ccm<Aes256, Tag, U9>>,
        10 => decrypt::<Ccm<Aes256, Tag, U10>>,
        11 => decrypt::<Ccm<Aes256, Tag, U11>>,
        12 => decrypt::<Ccm<Aes256, Tag, U12>>,
        13 => decrypt::<Ccm<Aes256, Tag, U13>>,
        _ => return None,
    })
}

fn decrypt<Cipher: AeadInOut + KeyInit>(
    key: &SharedKey,
    nonce: &[u8],
    mut data: Vec<u8>,
) -> Option<Vec<u8>> {
    let cipher = Cipher::new_from_slice(key.expose()).ok()?;
    let nonce = ccm::aead::Nonce::<Cipher>::try_from(nonce).ok()?;
    let tag_bytes = ccm::aead::Tag::<Cipher>::default().len();
    let tag = data.split_off(data.len().checked_sub(tag_bytes)?);
    let tag = ccm::aead::Tag::<Cipher>::try_from(tag.as_slice()).ok()?;
    cipher
        .decrypt_inout_detached(&nonce, &[], data.as_mut_slice().into(), &tag)
        .ok()?;
    Some(data)
}
