//! Signs a message by the rule for its subject, for `jetsink sign` and for test cases.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use serde::{Deserialize, Deserializer};

use super::message::Message;
use super::{ConfigFile, fail, one_of};
use crate::base::input::expand_home;
use crate::base::reason::ReasonCode;
use crate::base::secret::{SecretError, SecretSource};
use crate::base::subject::SubjectPattern;
use crate::config::Settings;
use crate::message::envelope::{Envelope, Metadata, SourceNames};
use crate::stages::GateSettings;
use crate::stages::authenticity::{
    Algorithm, Authenticity, AuthenticityHeaders, AuthenticityRule, AuthenticitySettings, KeyError,
    KeySettings, SignatureRule, SignedField, SigningInput, SigningKey, signed_bytes as bytes_of,
};
use crate::stages::explain::read_metadata;

/// Where the key is read from. It is never on the command line itself.
#[derive(Clone, Debug, Args)]
#[group(multiple = false)]
pub(super) struct KeyArguments {
    /// File with the key, in base64
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Environment variable with the key, in base64
    #[arg(long, value_name = "NAME")]
    key_env: Option<String>,
    /// Systemd credential with the key, in base64
    #[arg(long, value_name = "NAME")]
    key_credential: Option<String>,
}

/// A rule from a configuration, or from its parts.
#[derive(Debug, Args)]
pub(super) struct RuleArguments {
    /// Use the rule for the subject, the header names and the metadata settings of this configuration [default without
    /// --algorithm: jetsink.toml]
    #[arg(short = 'c', long = "config", value_name = "FILE")]
    config: Option<PathBuf>,
    /// The algorithm
    #[arg(long, value_name = "ALGORITHM", value_parser = one_of(Algorithm::ALL, Algorithm::as_str),
          conflicts_with = "config")]
    algorithm: Option<Algorithm>,
    /// What is signed besides the payload
    #[arg(long, value_delimiter = ',', value_name = "FIELD,…", default_value = "subject,message_id",
          value_parser = one_of(SignedField::ALL, SignedField::as_str), conflicts_with = "config", requires = "algorithm")]
    signed_fields: Vec<SignedField>,
}

/// The checks that contain the rule.
pub(super) struct Rules {
    pub(super) gate: GateSettings,
    /// The configuration that has the rule.
    pub(super) settings: Option<Settings>,
}

impl KeyArguments {
    /// The place of the key, if exactly one is given.
    pub(super) fn source(self) -> Option<SecretSource> {
        let sources = [
            self.key_file.map(SecretSource::File),
            self.key_env.map(SecretSource::Environment),
            self.key_credential.map(SecretSource::Credential),
        ];
        let mut given = sources.into_iter().flatten();
        given.next().filter(|_| given.next().is_none())
    }
}

impl RuleArguments {
    /// The rule. Without a configuration it applies to every subject and has this key.
    pub(super) fn rules(&self, key: Option<&SignWith>) -> Result<Rules, ExitCode> {
        let Some(algorithm) = self.algorithm else {
            if key.is_some() {
                return Err(fail(2, "a key on the command line needs --algorithm"));
            }
            let settings = ConfigFile::or_default(self.config.as_deref())
                .load()?
                .settings;
            return Ok(Rules {
                gate: settings.gate.clone(),
                settings: Some(settings),
            });
        };
        let keys = key.map(|key| KeySettings {
            key_id: key.key_id.clone(),
            source: key.source.clone(),
            not_before: None,
            not_after: None,
        });
        let signature = SignatureRule {
            algorithm,
            keys: keys.into_iter().collect(),
            signed_fields: self.signed_fields.clone(),
        };
        let rules = AuthenticityRule {
            subject: SubjectPattern::everything(),
            signature: Some(signature),
        };
        let authenticity = Authenticity::Required(AuthenticitySettings {
            headers: AuthenticityHeaders::default(),
            rules: vec![rules],
            allow_unmatched: false,
        });
        Ok(Rules {
            gate: GateSettings {
                authenticity,
                ..GateSettings::default()
            },
            settings: None,
        })
    }
}

/// The key that signs a message.
#[derive(Clone, Debug)]
pub(super) struct SignWith {
    /// Where the private or shared key is read from.
    pub(super) source: SecretSource,
    /// The key id in the signature.
    pub(super) key_id: String,
}

/// Why a message cannot be signed. These texts never show a key.
#[derive(Debug, thiserror::Error)]
pub(super) enum SignError {
    #[error("where is the key? Give --key-file, --key-env or --key-credential")]
    NoKey,
    #[error("no rule for signatures applies to the subject, so there is nothing to sign for")]
    NoRule,
    #[error(
        "the rule for the subject is an exemption (enabled = false), so there is nothing to sign for"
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

/// `sign = { key_file = "…", key_id = "…" }` of a case.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawSignWith {
    key_file: Option<PathBuf>,
    key_env: Option<String>,
    key_credential: Option<String>,
    key_id: String,
}

impl SignWith {
    /// Takes the path of the key file as relative to the folder of `file`.
    pub(super) fn beside(mut self, file: &Path) -> Self {
        if let SecretSource::File(path) = &mut self.source {
            *path = file.with_file_name("").join(expand_home(path));
        }
        self
    }
}

impl<'de> Deserialize<'de> for SignWith {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        use serde::de::Error as _;
        let raw = RawSignWith::deserialize(deserializer)?;
        let RawSignWith {
            key_file,
            key_env,
            key_credential,
            key_id,
        } = raw;
        let source = KeyArguments {
            key_file,
            key_env,
            key_credential,
        }
        .source();
        let source = source.ok_or_else(|| {
            D::Error::custom("sign takes one of key_file, key_env, key_credential")
        })?;
        Ok(Self { source, key_id })
    }
}

/// Appends the three headers of a signature, as the rule for the subject asks.
pub(super) fn sign_message(
    message: &mut Message,
    gate: &GateSettings,
    with: &SignWith,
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
    let key = SigningKey::parse(rule.algorithm, &with.source.read()?)?;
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

/// The bytes that a signature of this message covers, for the key that the message names or the first one. `None` where no rule
/// asks for a signature.
pub(super) fn signed_bytes(gate: &GateSettings, envelope: &Envelope) -> Option<Vec<u8>> {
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
