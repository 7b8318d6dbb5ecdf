//! Checks whether a body is an encrypted payload envelope
//! (docs/guides/policy.md#encrypted-payloads).
//!
//! Without the key only the form can be checked. The check is strict, so that nothing readable is
//! hidden in the envelope: it must have exactly the known fields, each once and of the right type.
//! Only `plaintext_sha256` and `plaintext_size_bytes` can be missing or null, since they reveal
//! something about the plaintext.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_message::record::JsonBody;
use serde::Deserialize;
use serde_json::{Map, Value};

pub(crate) const FIELD: &str = "_nats_sinks_encryption";
pub(crate) const SCHEMA: &str = "nats_sinks.encrypted_payload.v1";

/// The fields of an encrypted payload in the format of the program nats-sinks.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NatsSinksEnvelope {
    schema: String,
    version: u64,
    pub(crate) algorithm: String,
    pub(crate) key_id: String,
    pub(crate) nonce: String,
    pub(crate) nonce_size_bytes: u64,
    pub(crate) ciphertext: String,
    ciphertext_encoding: String,
    pub(crate) tag_length: u64,
    pub(crate) plaintext_sha256: Option<String>,
    pub(crate) plaintext_size_bytes: Option<u64>,
}

/// Returns why a body is not an encrypted payload envelope. The texts are fixed and quote nothing
/// of the body.
pub(super) fn check(body: &JsonBody<'_>) -> Result<(), &'static str> {
    read(body)
        .ok_or("the payload is not an object with exactly the fields of the envelope")?
        .check()
}

/// Parses the body. Returns `None` unless it is an object whose only member is the envelope.
fn read(body: &JsonBody<'_>) -> Option<NatsSinksEnvelope> {
    // In strict JSON no key occurs twice, so the map loses nothing.
    let mut envelope: BTreeMap<String, Map<String, Value>> =
        serde_json::from_str(body.text()?).ok()?;
    let fields = envelope.remove(FIELD)?;
    if !envelope.is_empty() {
        return None;
    }
    serde_json::from_value(Value::Object(fields)).ok()
}

impl NatsSinksEnvelope {
    /// Reads and checks the object in [`FIELD`].
    pub(crate) fn parse(fields: &str) -> Result<Self, &'static str> {
        let envelope: Self = serde_json::from_str(fields)
            .map_err(|_| "it does not have exactly the fields of the envelope")?;
        envelope.check().map(|()| envelope)
    }

    fn check(&self) -> Result<(), &'static str> {
        if self.schema != SCHEMA || self.version != 1 {
            return Err("its schema or version is not known");
        }
        // The sizes in SP 800-38D (GCM) and SP 800-38C (CCM). GCM tags below 12 bytes are for
        // special uses.
        let (nonce, tag) = match &*self.algorithm {
            "aes-256-gcm" => (8..=128, 12..=16),
            "aes-256-ccm" => (7..=13, 4..=16),
            _ => return Err("its algorithm is not known"),
        };
        if self.key_id.trim().is_empty() {
            return Err("its key id is blank");
        }
        if !nonce.contains(&self.nonce_size_bytes)
            || decoded_size(&self.nonce) != Some(self.nonce_size_bytes)
        {
            return Err(
                "its nonce is not base64, or its size is not the stated one or not allowed for the algorithm",
            );
        }
        let even_if_ccm = self.algorithm == "aes-256-gcm" || self.tag_length.is_multiple_of(2);
        if !tag.contains(&self.tag_length) || !even_if_ccm {
            return Err("its tag length is not allowed for the algorithm");
        }
        if self.ciphertext_encoding != "base64" {
            return Err("its encoding is not known");
        }
        // The tag is part of the ciphertext, so an empty plaintext still leaves the tag.
        if decoded_size(&self.ciphertext).is_none_or(|size| size < self.tag_length) {
            return Err("its ciphertext is not base64, or shorter than the tag");
        }
        match &self.plaintext_sha256 {
            Some(hash) if !is_sha256(hash) => {
                Err("its plaintext_sha256 is not 64 lower-case hex digits")
            }
            Some(_) | None => Ok(()),
        }
    }
}

fn is_sha256(text: &str) -> bool {
    text.len() == 64
        && text
            .bytes()
            .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Returns the number of bytes that `text` encodes, or `None` if it is not standard base64.
fn decoded_size(text: &str) -> Option<u64> {
    u64::try_from(STANDARD.decode(text).ok()?.len()).ok()
}
