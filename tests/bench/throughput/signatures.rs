//! The keys of the signed messages, and how a bare loop verifies their signatures.

use std::num::NonZeroUsize;
use std::thread;

use async_nats::HeaderMap;
use async_nats::jetstream::Message;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::secret::Secret;
use jetsink_message::envelope::Metadata;
use jetsink_stages::authenticity::{
    Algorithm, AuthenticityHeaders, SignedField, SigningInput, SigningKey, signed_bytes,
};

/// The HMAC key, and the private Ed25519 key.
const SECRET: [u8; 32] = [7; 32];
const KEY_ID: &str = "bench";
const FIELDS: &[SignedField] = &[SignedField::Subject];

/// The size limits and a policy. The bench's messages pass both.
pub(crate) const SIZE_AND_POLICY: &str = r#"
[size_policy]
max_payload_bytes = "1 MiB"
max_header_count = 16

[pre_sink_policy]
enabled = true

[[pre_sink_policy.rules]]
subject = "ed25519.>"
require_json = true
max_payload_bytes = "64 KiB"
"#;

pub(crate) fn key(algorithm: Algorithm) -> SigningKey {
    SigningKey::parse(algorithm, &Secret::new(STANDARD.encode(SECRET))).unwrap()
}

/// The settings that demand a signature. `key_file` has the key that verifies.
pub(crate) fn rule(algorithm: Algorithm, key_file: &str) -> String {
    let algorithm = algorithm.as_str();
    format!(
        r#"
[message_authenticity]
enabled = true

[[message_authenticity.rules]]
subject = ">"
algorithm = "{algorithm}"
key_id = "{KEY_ID}"
signed_fields = ["subject"]
key_file = {key_file:?}
"#
    )
}

/// The headers that sign a message.
pub(crate) fn headers(key: &SigningKey, subject: &str, payload: &[u8]) -> HeaderMap {
    let input = SigningInput {
        subject,
        message_id: None,
        metadata: &Metadata::default(),
        payload,
    };
    let signature = key.sign(KEY_ID, FIELDS, &input);
    let mut headers = HeaderMap::new();
    for (name, value) in signature.headers(&AuthenticityHeaders::default()) {
        headers.insert(name, value);
    }
    headers
}

/// Panics unless each message has a valid Ed25519 signature.
pub(crate) fn verify_on_all_cores(batch: &[Message]) {
    let cores = thread::available_parallelism().map_or(1, NonZeroUsize::get);
    thread::scope(|scope| {
        for chunk in batch.chunks(batch.len().div_ceil(cores).max(1)) {
            scope.spawn(|| verify(chunk));
        }
    });
}

fn verify(messages: &[Message]) {
    let key = ed25519_dalek::SigningKey::from_bytes(&SECRET).verifying_key();
    let (names, metadata) = (AuthenticityHeaders::default(), Metadata::default());
    for message in messages {
        let input = SigningInput {
            subject: &message.subject,
            message_id: None,
            metadata: &metadata,
            payload: &message.payload,
        };
        let headers = message.headers.as_ref().unwrap();
        let text = headers.get(names.signature.as_str()).unwrap().as_str();
        let signature = ed25519_dalek::Signature::from_slice(&STANDARD.decode(text).unwrap());
        let bytes = signed_bytes(Algorithm::Ed25519, KEY_ID, FIELDS, &input);
        key.verify_strict(&bytes, &signature.unwrap()).unwrap();
    }
}
