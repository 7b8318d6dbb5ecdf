//! The key and the rule of a signature, as flags or a test case name them.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use jetsink_base::secret::SecretSource;
use jetsink_base::subject::SubjectPattern;
use jetsink_config::Settings;
use jetsink_operations::signing::SigningKeySource;
use jetsink_stages::GateSettings;
use jetsink_stages::authenticity::{
    Algorithm, Authenticity, AuthenticityHeaders, AuthenticityRule, AuthenticitySettings,
    KeySettings, SignatureRule, SignedField,
};
use serde::{Deserialize, Deserializer};

use super::flags::EXIT_USAGE;
use super::{ConfigFile, fail, one_of};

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
    /// The configuration that supplies the signature rule, the header names and the metadata
    /// settings [default without --algorithm: jetsink.toml]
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

/// The settings of the stages, with the signature rule.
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
    pub(super) fn rules(&self, key: Option<&SigningKeySource>) -> Result<Rules, ExitCode> {
        let Some(algorithm) = self.algorithm else {
            if key.is_some() {
                return Err(fail(
                    EXIT_USAGE,
                    "a key on the command line needs --algorithm",
                ));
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

/// `sign = { key_file = "…", key_id = "…" }` of a case.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawSignWith {
    key_file: Option<PathBuf>,
    key_env: Option<String>,
    key_credential: Option<String>,
    key_id: String,
}

/// The key with which a case is signed.
#[derive(Debug)]
pub(super) struct SignWith(pub(super) SigningKeySource);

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
        Ok(Self(SigningKeySource { source, key_id }))
    }
}
