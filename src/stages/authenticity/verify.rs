//! Verifies a message's signature, according to the first authenticity rule that matches its
//! subject. Three headers carry the algorithm, the key id and the signature. The signature covers
//! the payload and the rule's *signed fields*, such as the subject and the message id.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::position::Position;
use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
use jetsink_delivery::Rejection;
use jetsink_message::envelope::{Body, Envelope, Headers, MESSAGE_ID_HEADERS, ORIGINAL_ID_HEADER};

use super::Authentic;
use super::canonical::{SigningInput, ordered, write_suffix};
use super::keys::{KeyRing, KeyRingError};
use super::settings::{
    Algorithm, Authenticity, AuthenticityHeaders, AuthenticitySettings, SignatureRule, SignedField,
};
use crate::metadata::{MetadataSettings, ParsedMetadata};

/// Replaces a header value that is not text. It equals no algorithm and no key id, and is not
/// base64.
const NOT_TEXT: &str = "\u{fffd}";

/// The check: the rules with their keys.
#[derive(Debug)]
pub(crate) struct AuthenticityCheck {
    settings: AuthenticitySettings,
    /// The requirements of each rule, by its index. `None` for a rule that requires no signature.
    required: Vec<Option<SignatureRequirements>>,
    keys: KeyRing,
}

#[derive(Debug)]
struct SignatureRequirements {
    algorithm: Algorithm,
    /// In the order of the signed bytes.
    fields: Vec<SignedField>,
    /// Headers that must not occur twice: those of the signature and of the signed fields.
    headers: Vec<String>,
}

impl AuthenticityCheck {
    /// Opens the check and reads the keys. `metadata` names the headers of the signed fields.
    pub(crate) fn open(
        authenticity: Authenticity,
        metadata: &MetadataSettings,
    ) -> Result<Self, KeyRingError> {
        let settings = match authenticity {
            Authenticity::Required(settings) => settings,
            Authenticity::NotRequired => {
                let headers = AuthenticityHeaders::default();
                AuthenticitySettings {
                    headers,
                    rules: Vec::new(),
                    allow_unmatched: true,
                }
            }
        };
        let keys = KeyRing::read(&settings)?;
        let required = settings.rules.iter().map(|rule| {
            rule.signature
                .as_ref()
                .map(|signature| SignatureRequirements::new(signature, &settings.headers, metadata))
        });
        Ok(Self {
            required: required.collect(),
            settings,
            keys,
        })
    }

    /// Whether no message needs a signature.
    pub(crate) const fn is_off(&self) -> bool {
        self.settings.rules.is_empty() && self.settings.allow_unmatched
    }

    /// The ids of the keys in use, each once.
    pub(crate) fn key_ids(&self) -> Vec<String> {
        self.keys.ids()
    }

    /// Returns whether a rule requires a public-key signature, which is slow to verify.
    pub(crate) fn is_heavy(&self) -> bool {
        self.required
            .iter()
            .flatten()
            .any(|required| required.algorithm == Algorithm::Ed25519)
    }

    /// Verifies the message, and returns the proof of authenticity that the size check requires.
    pub(crate) fn check<'a>(
        &self,
        envelope: &'a Envelope,
        reading: &'a ParsedMetadata,
    ) -> Result<Authentic<'a>, Box<Rejection>> {
        self.verify(envelope, reading)?;
        Ok(Authentic { envelope, reading })
    }

    /// Checks the signature headers and then the signature. Returns the first problem as a
    /// rejection.
    fn verify(&self, envelope: &Envelope, reading: &ParsedMetadata) -> Result<(), Box<Rejection>> {
        let mut rules = self.settings.rules.iter().zip(&self.required).enumerate();
        let first = rules.find(|(_, (rule, _))| rule.subject.matches(&envelope.subject));
        let Some((position, (_, required))) = first else {
            return if self.settings.allow_unmatched {
                Ok(())
            } else {
                let reason = ReasonCode::SubjectNotCoveredByAuthenticityPolicy;
                Err(reject(reason, "no authenticity rule matches the subject"))
            };
        };
        let Some(required) = required else {
            return Ok(());
        };
        let (names, headers) = (&self.settings.headers, &envelope.headers);
        required.check_headers_unique(headers)?;
        let Some(algorithm) = text(headers, &names.algorithm) else {
            return Err(missing(
                ReasonCode::AlgorithmHeaderMissing,
                &names.algorithm,
            ));
        };
        if !names_algorithm(required.algorithm, algorithm) {
            let detail = format!(
                "the rule asks for {}; the message names another",
                required.algorithm.as_str()
            );
            return Err(reject(ReasonCode::AlgorithmMismatch, detail));
        }
        let Some(key_id) = text(headers, &names.key_id) else {
            return Err(missing(ReasonCode::KeyIdHeaderMissing, &names.key_id));
        };
        let Some(key) = self.keys.get(position, key_id, envelope.stored_at) else {
            let detail = "no key of the rule has the id that the message names and was valid when the stream stored it";
            return Err(reject(ReasonCode::KeyIdMismatch, detail));
        };
        let Some(signature) = text(headers, &names.signature) else {
            return Err(missing(
                ReasonCode::SignatureHeaderMissing,
                &names.signature,
            ));
        };
        required.check_signed_values(reading)?;
        if envelope.body != Body::Present {
            let detail = "the durable is headers-only: the signature covers the payload, so it cannot be verified";
            return Err(reject(ReasonCode::SignatureInvalid, detail));
        }
        let Ok(signature) = STANDARD.decode(signature) else {
            return Err(reject(
                ReasonCode::SignatureInvalid,
                "the signature is not standard base64",
            ));
        };
        let input = SigningInput {
            subject: &envelope.subject,
            message_id: envelope.message_id(),
            metadata: &reading.metadata,
            payload: &envelope.payload,
        };
        let mut bytes = Vec::with_capacity(512);
        bytes.extend_from_slice(key.signed_prefix());
        write_suffix(&required.fields, &input, &mut bytes);
        if key.verifies(&bytes, &signature) {
            Ok(())
        } else {
            let detail = "the signature does not match the payload, the signed fields and the key";
            Err(reject(ReasonCode::SignatureInvalid, detail))
        }
    }
}

impl SignatureRequirements {
    fn new(rule: &SignatureRule, names: &AuthenticityHeaders, metadata: &MetadataSettings) -> Self {
        let fields = ordered(&rule.signed_fields);
        let mut headers = vec![
            names.algorithm.clone(),
            names.key_id.clone(),
            names.signature.clone(),
        ];
        let signed = fields
            .iter()
            .flat_map(|field| source_headers(*field, metadata));
        headers.extend(signed.map(str::to_owned));
        Self {
            algorithm: rule.algorithm,
            fields,
            headers,
        }
    }

    /// Checks that each header that the signature needs occurs only once.
    fn check_headers_unique(&self, headers: &Headers) -> Result<(), Box<Rejection>> {
        match self
            .headers
            .iter()
            .find(|name| headers.all_ignoring_case(name).nth(1).is_some())
        {
            None => Ok(()),
            Some(name) => {
                let detail = format!("the header {name} occurs twice, or in two spellings");
                Err(reject(ReasonCode::AuthenticityHeaderAmbiguous, detail)
                    .at(Position::Header(name.clone())))
            }
        }
    }

    /// Rejects the message if the header of a signed field is malformed. That rejection tells the
    /// operator more than "invalid signature" would.
    fn check_signed_values(&self, reading: &ParsedMetadata) -> Result<(), Box<Rejection>> {
        let Some(malformed) = &reading.malformed else {
            return Ok(());
        };
        let affected: &[SignedField] = if malformed.reason == ReasonCode::MissionMetadataInvalid {
            // Other headers whose bytes are not text have this reason too.
            &[
                SignedField::Classification,
                SignedField::Labels,
                SignedField::MissionMetadata,
                SignedField::Priority,
            ]
        } else if [
            ReasonCode::SecurityLabelsInvalid,
            ReasonCode::SecurityLabelNotAllowed,
        ]
        .contains(&malformed.reason)
        {
            &[SignedField::SecurityLabels]
        } else {
            return Ok(());
        };
        if affected.iter().any(|field| self.fields.contains(field)) {
            Err(Box::new(Rejection {
                stage: Stage::Authenticity,
                ..(**malformed).clone()
            }))
        } else {
            Ok(())
        }
    }
}

/// The headers from which jetsink reads a field.
fn source_headers(field: SignedField, metadata: &MetadataSettings) -> Vec<&str> {
    let names = &metadata.headers;
    match field {
        SignedField::Subject => Vec::new(),
        SignedField::MessageId => MESSAGE_ID_HEADERS
            .into_iter()
            .chain([ORIGINAL_ID_HEADER])
            .collect(),
        SignedField::Priority => vec![&names.priority],
        SignedField::Classification => vec![&names.classification],
        SignedField::Labels => vec![&names.labels],
        SignedField::MissionMetadata => vec![&names.mission_metadata],
        // Missing fields of the security labels are filled from the metadata.
        SignedField::SecurityLabels => match &metadata.security_labels {
            Some(labels) => vec![
                &labels.header,
                &names.priority,
                &names.classification,
                &names.labels,
            ],
            None => Vec::new(),
        },
    }
}

/// The text of a header, trimmed; `None` where it is missing or blank.
fn text<'a>(headers: &'a Headers, name: &str) -> Option<&'a str> {
    let value = headers.all_ignoring_case(name).next()?;
    let text = std::str::from_utf8(value).unwrap_or(NOT_TEXT).trim();
    (!text.is_empty()).then_some(text)
}

/// Whether a text names the algorithm. Upper and lower case, `_` and `-` are the same.
fn names_algorithm(algorithm: Algorithm, text: &str) -> bool {
    let letters = text.bytes().map(|letter| {
        if letter == b'_' {
            b'-'
        } else {
            letter.to_ascii_lowercase()
        }
    });
    letters.eq(algorithm.as_str().bytes())
}

fn missing(reason: ReasonCode, header: &str) -> Box<Rejection> {
    reject(reason, format!("the header {header} is missing or blank"))
}

fn reject(reason: ReasonCode, detail: impl Into<String>) -> Box<Rejection> {
    Box::new(Rejection {
        stage: Stage::Authenticity,
        reason,
        error_type: ErrorType::PolicyViolation,
        detail: detail.into(),
        quote: None,
        position: None,
    })
}
