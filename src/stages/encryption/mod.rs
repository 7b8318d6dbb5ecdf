//! The last stage before the sink: encrypts payloads, according to the first rule that matches the
//! subject. This module also decrypts payloads for the commands.
//!
//! To *seal* a payload is to replace it by an encrypted envelope, a JSON object with the ciphertext
//! (docs/reference/formats.md#the-encrypted-envelope). The type [`Envelope`] is something else: the
//! received message.
//!
//! Every cryptographic primitive comes from a library. No error quotes a payload or a key.

mod data_key;
mod keys;
mod nats_sinks;
mod open;
mod sealed;
mod settings;

use bytes::Bytes;
use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
use jetsink_base::subject::SubjectPattern;
use jetsink_delivery::{Effect, Rejection};
use jetsink_message::envelope::{Body, Envelope, Headers};
use jetsink_message::record::Content;

use self::data_key::RotatingDataKey;
pub use self::keys::EncryptionKeyError;
pub use self::keys::{NewKey, PrivateKey};
use self::keys::{PublicKey, SharedKey};
use self::nats_sinks::SharedKeySealer;
pub use self::open::{DecryptError, Decryptor, MessageName, is_envelope};
use self::settings::EncryptionMethod;
pub use self::settings::EncryptionSettings;
pub use self::settings::EncryptionTable;

/// Why the rules of encryption cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EncryptionError {
    /// A key of a rule.
    #[error("the key {key_id} of encryption.rules[{rule}] cannot be used")]
    Key {
        /// The index of the rule.
        rule: usize,
        /// The id of the key.
        key_id: String,
        /// What is wrong with it.
        source: EncryptionKeyError,
    },
}

/// The random generator or a cipher has failed.
#[derive(Clone, Copy, Debug)]
struct CipherFailure;

impl From<aws_lc_rs::error::Unspecified> for CipherFailure {
    fn from(_: aws_lc_rs::error::Unspecified) -> Self {
        Self
    }
}

/// The rules, with their keys.
#[derive(Debug)]
pub(super) struct Encryption {
    rules: Vec<SealingRule>,
    signature_headers: Vec<String>,
}

#[derive(Debug)]
struct SealingRule {
    subject: SubjectPattern,
    /// `None`: the rule exempts its subjects.
    sealer: Option<Sealer>,
}

/// The keys of one rule, for jetsink's envelope format or for that of the program nats-sinks.
#[derive(Debug)]
enum Sealer {
    Jetsink(RotatingDataKey),
    NatsSinks(SharedKeySealer),
}

impl Encryption {
    /// Reads the keys.
    pub(super) fn open(settings: EncryptionSettings) -> Result<Self, EncryptionError> {
        let mut rules = Vec::with_capacity(settings.rules.len());
        for (index, rule) in settings.rules.into_iter().enumerate() {
            let sealer = rule
                .method
                .map(|method| Sealer::open(index, method, settings.has_dummy_keys));
            rules.push(SealingRule {
                subject: rule.subject,
                sealer: sealer.transpose()?,
            });
        }
        Ok(Self {
            rules,
            signature_headers: settings.signature_headers,
        })
    }

    pub(super) const fn is_off(&self) -> bool {
        self.rules.is_empty()
    }

    pub(super) fn has_keys(&self) -> bool {
        self.sealers().next().is_some()
    }

    /// Encrypts the payload that results from the transform. Returns the combined effect of both
    /// stages.
    pub(super) fn apply(
        &self,
        envelope: &Envelope,
        transformed: Effect,
    ) -> Result<Effect, Box<Rejection>> {
        let Some(sealer) = self.sealer_for(&envelope.subject) else {
            return Ok(transformed);
        };
        let mut content = match transformed {
            Effect::Changed(content) => content,
            Effect::Unchanged if !envelope.payload.is_empty() => Box::new(Content::untransformed()),
            Effect::Unchanged | Effect::Skipped => return Ok(transformed),
        };
        self.seal(sealer, envelope, &mut content)?;
        Ok(Effect::Changed(content))
    }

    /// Encrypts a message without the other stages, for example for its dead letter. Returns `None`
    /// if no rule encrypts its subject.
    pub(super) fn encrypt(&self, envelope: &Envelope) -> Result<Option<Content>, Box<Rejection>> {
        let mut content = Content::untransformed();
        // The stream no longer has this message, and its subject is unknown. Any rule may have
        // covered it.
        if envelope.body == Body::Lost && envelope.subject.is_empty() {
            return Ok(self.has_keys().then_some(content));
        }
        let Some(sealer) = self.sealer_for(&envelope.subject) else {
            return Ok(None);
        };
        self.seal(sealer, envelope, &mut content)?;
        Ok(Some(content))
    }

    /// Drops the data keys. The next message gets a new one.
    pub(super) fn forget_data_keys(&self) {
        for sealer in self.sealers() {
            match sealer {
                Sealer::Jetsink(keys) => keys.forget(),
                Sealer::NatsSinks(_) => {}
            }
        }
    }

    fn sealers(&self) -> impl Iterator<Item = &Sealer> {
        self.rules.iter().filter_map(|rule| rule.sealer.as_ref())
    }

    fn sealer_for(&self, subject: &str) -> Option<&Sealer> {
        let mut rules = self.rules.iter();
        let rule = rules.find(|rule| rule.subject.matches(subject))?;
        rule.sealer.as_ref()
    }

    /// Encrypts the payload of `content`, or the original payload if `content` has none. Stores the
    /// result in `content`, and removes the signature headers.
    fn seal(
        &self,
        sealer: &Sealer,
        envelope: &Envelope,
        content: &mut Content,
    ) -> Result<(), Box<Rejection>> {
        let body = content.payload.as_ref().unwrap_or(&envelope.payload);
        // An empty body has nothing to hide, and tells tables and MQTT brokers to delete.
        if body.is_empty() {
            return Ok(());
        }
        let sealed = match sealer {
            Sealer::Jetsink(keys) => sealed::seal(keys, envelope, body),
            Sealer::NatsSinks(key) => key.seal(body),
        };
        let sealed = sealed.map_err(|CipherFailure| failed())?;
        content.payload = Some(Bytes::from(sealed.into_boxed_slice()));
        content.is_json = true;
        content.is_encrypted = true;
        let headers = content.headers.as_ref().unwrap_or(&envelope.headers);
        if let Some(unsigned) = self.without_signature(headers) {
            content.headers = Some(unsigned);
        }
        Ok(())
    }

    /// Returns the headers without the signature headers, or `None` if there are none to remove. A
    /// signature would let a reader confirm a guess of the plaintext.
    fn without_signature(&self, headers: &Headers) -> Option<Headers> {
        let is_signature = |name: &str| {
            let mut names = self.signature_headers.iter();
            names.any(|signature| signature.eq_ignore_ascii_case(name))
        };
        if !headers.iter().any(|(name, _)| is_signature(name)) {
            return None;
        }
        let mut unsigned = Headers::new();
        for (name, value) in headers.iter().filter(|(name, _)| !is_signature(name)) {
            unsigned.append(name, value.clone());
        }
        Some(unsigned)
    }
}

impl Sealer {
    /// Reads the keys of the rule with index `rule`, or generates throwaway keys if
    /// `has_dummy_keys`.
    fn open(
        rule: usize,
        method: EncryptionMethod,
        has_dummy_keys: bool,
    ) -> Result<Self, EncryptionError> {
        let unusable = |key_id: &str, source| EncryptionError::Key {
            rule,
            key_id: key_id.to_owned(),
            source,
        };
        match method {
            EncryptionMethod::Jetsink(recipients) => {
                let mut keys = Vec::with_capacity(recipients.len());
                for recipient in recipients {
                    let key = if has_dummy_keys {
                        PublicKey::dummy()
                    } else {
                        PublicKey::read(&recipient.source)
                    };
                    let key = key.map_err(|error| unusable(&recipient.key_id, error))?;
                    keys.push((recipient.key_id, key));
                }
                Ok(Self::Jetsink(RotatingDataKey::new(keys)))
            }
            EncryptionMethod::NatsSinks(shared) => {
                let key = if has_dummy_keys {
                    SharedKey::generate().map_err(EncryptionKeyError::from)
                } else {
                    SharedKey::read(&shared.source)
                };
                key.and_then(|key| Ok(SharedKeySealer::new(&shared.key_id, &key)?))
                    .map(Self::NatsSinks)
                    .map_err(|error| unusable(&shared.key_id, error))
            }
        }
    }
}

#[cold]
fn failed() -> Box<Rejection> {
    Box::new(Rejection {
        stage: Stage::Transform,
        reason: ReasonCode::EncryptionFailed,
        error_type: ErrorType::Transform,
        detail: "the random generator or the cipher has failed".into(),
        quote: None,
        position: None,
    })
}
