//! Signs a message by the rule for its subject, for `jetsink sign` and for test cases.

use std::path::Path;

use jetsink_base::input::expand_home;
use jetsink_base::reason::ReasonCode;
use jetsink_base::secret::{SecretError, SecretSource};
use jetsink_message::envelope::{Envelope, Metadata, SourceNames};
use jetsink_stages::GateSettings;
use jetsink_stages::authenticity::{
    Authenticity, AuthenticitySettings, KeyError, SignatureRule, SigningInput, SigningKey,
    signed_bytes as bytes_of,
};
use jetsink_stages::explain::read_metadata;

use super::message::OperationMessage;

/// The key that signs a message.
#[derive(Clone, Debug)]
pub struct SigningKeySource {
    /// Where the private or shared key is read from.
    pub source: SecretSource,
    /// The key id in the signature.
    pub key_id: String,
}

/// Why a message cannot be signed. These texts never show a key.
#[derive(Debug, thiserror::Error)]
pub enum SignError {
    #[error("no key is given; add --key-file, --key-env or --key-credential")]
    NoKey,
    #[error("no rule for signatures applies to the subject, so the message needs no signature")]
    NoRule,
    #[error(
        "the rule for the subject is an exemption (enabled = false), so the message needs no signature"
    )]
    Exempt,
    #[error("the rule for the subject has no key with this id; it has {0}")]
    UnknownKeyId(String),
    #[error("the message has a header {0} already; a second one would be ambiguous")]
    SignedAlready(String),
    #[error("metadata of the message is malformed ({reason}): {detail}")]
    Metadata { reason: ReasonCode, detail: String },
    #[error("the key id has a character that no header value can have")]
    KeyId,
    #[error("cannot read the key")]
    Unread(#[from] SecretError),
    #[error("the key cannot be used")]
    Unusable(#[from] KeyError),
}

impl SigningKeySource {
    /// Takes the path of the key file as relative to the directory of `file`.
    pub fn beside(mut self, file: &Path) -> Self {
        if let SecretSource::File(path) = &mut self.source {
            *path = file.with_file_name("").join(expand_home(path));
        }
        self
    }
}

/// Appends the three headers of a signature, as the rule for the subject asks.
pub fn sign_message(
    message: &mut OperationMessage,
    gate: &GateSettings,
    with: &SigningKeySource,
) -> Result<(), SignError> {
    let (settings, rule) = rule_for(gate, &message.subject)?;
    // A rule from the command line has no keys.
    if !rule.keys.is_empty() && !rule.keys.iter().any(|key| key.key_id == with.key_id) {
        let ids: Vec<_> = rule.keys.iter().map(|key| key.key_id.as_str()).collect();
        return Err(SignError::UnknownKeyId(ids.join(", ")));
    }
    if with.key_id.trim() != with.key_id || with.key_id.contains(char::is_control) {
        return Err(SignError::KeyId);
    }
    let names = &settings.headers;
    for name in [&names.algorithm, &names.key_id, &names.signature] {
        if message.headers.all_ignoring_case(name).next().is_some() {
            return Err(SignError::SignedAlready(name.clone()));
        }
    }
    let key = SigningKey::parse(rule.algorithm, &with.source.read_verbatim()?)?;
    let envelope = message.envelope(SourceNames::shared("", ""));
    let metadata = read_metadata(gate, &envelope).map_err(|rejection| SignError::Metadata {
        reason: rejection.reason,
        detail: rejection.detail,
    })?;
    let input = input(&envelope, &metadata);
    for (name, value) in key
        .sign(&with.key_id, &rule.signed_fields, &input)
        .headers(names)
    {
        message.headers.append(name, value.to_owned());
    }
    Ok(())
}

/// Returns the bytes that a signature of this message covers. They include the key id from the
/// message's header, or else the rule's first key id. Returns `None` if no rule asks for a
/// signature.
pub fn signed_bytes(gate: &GateSettings, envelope: &Envelope) -> Option<Vec<u8>> {
    let (settings, rule) = rule_for(gate, &envelope.subject).ok()?;
    let named = envelope
        .headers
        .all_ignoring_case(&settings.headers.key_id)
        .next();
    let named = named
        .and_then(|value| std::str::from_utf8(value).ok())
        .map(str::trim);
    let key_id = named.or_else(|| rule.keys.first().map(|key| key.key_id.as_str()))?;
    let metadata = read_metadata(gate, envelope).ok()?;
    Some(bytes_of(
        rule.algorithm,
        key_id,
        &rule.signed_fields,
        &input(envelope, &metadata),
    ))
}

fn input<'a>(envelope: &'a Envelope, metadata: &'a Metadata) -> SigningInput<'a> {
    SigningInput {
        subject: &envelope.subject,
        message_id: envelope.message_id(),
        metadata,
        payload: &envelope.payload,
    }
}

/// The rule that applies to a subject.
fn rule_for<'a>(
    gate: &'a GateSettings,
    subject: &str,
) -> Result<(&'a AuthenticitySettings, &'a SignatureRule), SignError> {
    let Authenticity::Required(settings) = &gate.authenticity else {
        return Err(SignError::NoRule);
    };
    let rule = settings
        .rules
        .iter()
        .find(|rule| rule.subject.matches(subject))
        .ok_or(SignError::NoRule)?;
    Ok((settings, rule.signature.as_ref().ok_or(SignError::Exempt)?))
}
