//! Writes and reads jetsink's *envelope*, the JSON that replaces an encrypted payload:
//! `{"_jetsink_sealed":{"v":1,"keys":{…},"of":…,"nonce":…,"data":…}}`.
//!
//! `data` is the payload, encrypted with AES-GCM under a random *data key*. `keys` has that key,
//! wrapped (encrypted) for each recipient. `of` names the message as `STREAM.SEQUENCE.STORED_AT`.
//! It is the cipher's associated data, so an envelope cannot be passed off as another message's.

use std::collections::BTreeMap;
use std::io::Write as _;

use aws_lc_rs::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::json;
use jetsink_message::envelope::Envelope;
use serde::Deserialize;

use super::CipherFailure;
use super::data_key::RotatingDataKey;
use super::open::DecryptError;

pub(super) const FIELD: &str = "_jetsink_sealed";
pub(super) const TAG_BYTES: usize = 16;

const VERSION: u64 = 1;
/// The quotes around the value of `of`, and what follows them, without the encrypted data.
const FIXED_BYTES: usize = r#""","nonce":"AAAAAAAAAAAAAAAA","data":""}}"#.len();
/// The sequence and the time in `of`, with their dots.
const MAX_NUMBER_BYTES: usize = 42;

/// The text up to the value of `of`, which all envelopes of one data key share.
pub(super) fn prefix(wrapped_keys: &[(&str, Vec<u8>)]) -> Vec<u8> {
    let keys = wrapped_keys
        .iter()
        .map(|(id, wrapped)| format!(r#"{}:"{}""#, json::quoted(id), STANDARD.encode(wrapped)));
    let keys = keys.collect::<Vec<_>>().join(",");
    format!(r#"{{"{FIELD}":{{"v":{VERSION},"keys":{{{keys}}},"of":"#).into_bytes()
}

/// Encrypts `body`, and returns the JSON of an envelope that is bound to the identity of `message`.
pub(super) fn seal(
    keys: &RotatingDataKey,
    message: &Envelope,
    body: &[u8],
) -> Result<Vec<u8>, CipherFailure> {
    let (key, nonce) = keys.reserve(body.len())?;
    let stream = &message.source.stream;

    // One buffer holds the associated data, and then the body, which is encrypted in place.
    let mut buffer = Vec::with_capacity(stream.len() + MAX_NUMBER_BYTES + body.len() + TAG_BYTES);
    buffer.extend_from_slice(stream.as_bytes());
    buffer.push(b'.');
    json::write_number(message.stream_sequence, &mut buffer);
    write!(buffer, ".{}", message.stored_at.0).map_err(|_| CipherFailure)?;
    let name_bytes = buffer.len();
    buffer.extend_from_slice(body);
    let (name, data) = buffer.split_at_mut(name_bytes);
    let tag = key.cipher.seal_in_place_separate_tag(
        Nonce::assume_unique_for_key(nonce),
        Aad::from(&*name),
        data,
    )?;
    buffer.extend_from_slice(tag.as_ref());
    let (name, data) = buffer.split_at(name_bytes);
    let name = std::str::from_utf8(name).map_err(|_| CipherFailure)?;

    let size = key.prefix.len() + name.len() + FIXED_BYTES + base64_bytes(data.len());
    let mut envelope = Vec::with_capacity(size);
    envelope.extend_from_slice(&key.prefix);
    json::write_string(name, &mut envelope);
    envelope.extend_from_slice(br#","nonce":""#);
    append_base64(&nonce, &mut envelope)?;
    envelope.extend_from_slice(br#"","data":""#);
    append_base64(data, &mut envelope)?;
    envelope.extend_from_slice(br#""}}"#);
    Ok(envelope)
}

pub(super) const fn base64_bytes(bytes: usize) -> usize {
    bytes.div_ceil(3) * 4
}

pub(super) fn append_base64(bytes: &[u8], out: &mut Vec<u8>) -> Result<(), CipherFailure> {
    let start = out.len();
    out.resize(start + base64_bytes(bytes.len()), 0);
    let (_, room) = out.split_at_mut(start);
    STANDARD
        .encode_slice(bytes, room)
        .map_err(|_| CipherFailure)?;
    Ok(())
}

/// The fields of an envelope. Nothing of them is verified before [`open`](Self::open) succeeds.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SealedEnvelope {
    v: u64,
    /// The wrapped data key in base64, by the id of each recipient.
    pub(super) keys: BTreeMap<String, String>,
    pub(super) of: String,
    nonce: String,
    data: String,
}

impl SealedEnvelope {
    /// Reads the object in [`FIELD`].
    pub(super) fn parse(fields: &str) -> Result<Self, DecryptError> {
        match serde_json::from_str::<Self>(fields) {
            Ok(sealed) if sealed.v == VERSION => Ok(sealed),
            // A later version can have other fields.
            Ok(_) | Err(_) => match json::field(fields, "v").map(str::parse::<u64>) {
                Some(Ok(version)) if version > VERSION => Err(DecryptError::Newer(version)),
                Some(_) | None => Err(DecryptError::Malformed(
                    "it does not have exactly the fields of version 1",
                )),
            },
        }
    }

    /// Decrypts and returns the payload. Fails if `data`, `nonce` or `of` was changed.
    pub(super) fn open(&self, data_key: &LessSafeKey) -> Result<Vec<u8>, DecryptError> {
        let nonce = <[u8; NONCE_LEN]>::try_from(decoded(&self.nonce)?)
            .map_err(|_| DecryptError::Malformed("its nonce does not have 12 bytes"))?;
        let mut data = decoded(&self.data)?;
        let nonce = Nonce::assume_unique_for_key(nonce);
        let body = data_key
            .open_in_place(nonce, Aad::from(&self.of), &mut data)
            .map_err(|_| DecryptError::Changed)?;
        let body_bytes = body.len();
        data.truncate(body_bytes);
        Ok(data)
    }
}

pub(super) fn decoded(text: &str) -> Result<Vec<u8>, DecryptError> {
    STANDARD
        .decode(text)
        .map_err(|_| DecryptError::Malformed("a value is not base64"))
}
