//! The settings for message signatures (`[message_authenticity]`).
//!
//! The `…Table` types are the TOML as it is written, and their `read` methods validate it. The
//! settings only say where each key is stored; `keys.rs` reads the keys.

use jetsink_base::clock::Timestamp;
use jetsink_base::secret::SecretSource;
use jetsink_base::subject::SubjectPattern;
use jetsink_base::value::{Checks, HeaderName};
use jetsink_base::{closed_set, secret_setting};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::UnmatchedSubjectAction;
use crate::settings::warn_of_unreachable;

/// Whether messages need signatures.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Authenticity {
    /// Messages need no signature. The daemon logs this at start.
    #[default]
    NotRequired,
    /// Messages need the signatures that these rules require.
    Required(AuthenticitySettings),
}

/// The rules for signatures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthenticitySettings {
    /// Names of the headers.
    pub headers: AuthenticityHeaders,
    /// The first rule that matches the subject decides.
    pub rules: Vec<AuthenticityRule>,
    /// Whether messages without a rule pass. Otherwise they are rejected.
    pub allow_unmatched: bool,
}

/// Names of the headers of a signature. Upper and lower case are the same.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuthenticityHeaders {
    /// The header that names the algorithm.
    #[serde(rename = "algorithm_header")]
    #[schemars(with = "HeaderName")]
    pub algorithm: String,
    /// The header with the key id.
    #[serde(rename = "key_id_header")]
    #[schemars(with = "HeaderName")]
    pub key_id: String,
    /// The header with the signature, in standard base64.
    #[serde(rename = "signature_header")]
    #[schemars(with = "HeaderName")]
    pub signature: String,
}

impl AuthenticityHeaders {
    pub(crate) fn names(&self) -> Vec<String> {
        let names = [&self.algorithm, &self.key_id, &self.signature];
        names.map(String::clone).into()
    }
}

impl Default for AuthenticityHeaders {
    fn default() -> Self {
        Self {
            algorithm: "Nats-Sinks-Authenticity-Algorithm".into(),
            key_id: "Nats-Sinks-Authenticity-Key-Id".into(),
            signature: "Nats-Sinks-Authenticity-Signature".into(),
        }
    }
}

/// The rule for some subjects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthenticityRule {
    /// The subjects.
    pub subject: SubjectPattern,
    /// The signature; `None` for an exemption (`enabled = false`).
    pub signature: Option<SignatureRule>,
}

/// The signature that a rule requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignatureRule {
    /// The algorithm.
    pub algorithm: Algorithm,
    /// One key or more, with distinct ids.
    pub keys: Vec<KeySettings>,
    /// The signed fields besides the payload.
    pub signed_fields: Vec<SignedField>,
}

closed_set! {
    /// A signature algorithm.
    #[derive(Serialize, Deserialize, JsonSchema)]
    pub enum Algorithm {
        /// `hmac-sha256`; a shared key of 32 to 1024 bytes.
        #[serde(rename = "hmac-sha256")]
        HmacSha256 = "hmac-sha256",
        /// `ed25519`; the public key of 32 bytes.
        #[serde(rename = "ed25519")]
        Ed25519 = "ed25519",
    }
}

/// One key of a rule. `source` has the key in standard base64.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySettings {
    /// The id in signatures.
    pub key_id: String,
    /// Where the key is read from, at start and again on SIGHUP.
    pub source: SecretSource,
    /// The key does not verify messages that the stream stored before this time.
    pub not_before: Option<Timestamp>,
    /// The key does not verify messages that the stream stored after this time.
    pub not_after: Option<Timestamp>,
}

closed_set! {
    /// A field that a signature covers besides the payload.
    #[derive(Serialize, Deserialize, JsonSchema)]
    #[serde(rename_all = "snake_case")]
    pub enum SignedField {
        /// The classification, as the metadata has it.
        Classification = "classification",
        /// The labels, as the metadata has them.
        Labels = "labels",
        /// The id that the publisher gave the message.
        MessageId = "message_id",
        /// The mission metadata, in canonical spelling.
        MissionMetadata = "mission_metadata",
        /// The priority, as the metadata has it.
        Priority = "priority",
        /// The security labels, in canonical spelling.
        SecurityLabels = "security_labels",
        /// The subject that the message was published to.
        Subject = "subject",
    }
}

/// Signatures of messages.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuthenticityTable {
    /// Verify signatures; `true` by default if there are rules.
    pub enabled: bool,
    /// What happens to a message that no rule covers.
    pub(crate) unmatched_subject_action: UnmatchedSubjectAction,
    /// Names of the headers.
    #[serde(flatten)]
    pub headers: AuthenticityHeaders,
    /// The first rule that matches the subject applies. A rule has either one key (`key_id` and
    /// `key_file`, `key_env` or `key_credential`) or a list of `keys`, unless it has
    /// `enabled = false`.
    #[schemars(extend("default" = []))]
    pub rules: Vec<AuthenticityRuleTable>,
}

/// What is asked of the messages of some subjects: one key (`key_id` and its place), or several (`keys`).
#[derive(Clone, Debug, Deserialize, JsonSchema)]
pub struct AuthenticityRuleTable {
    /// The subject pattern of the rule; `>` is every subject. Example: `"orders.signed.>"`.
    pub subject: SubjectPattern,
    /// With `false`, messages on these subjects need no signature, and the rule must have no key.
    #[serde(default = "yes")]
    pub enabled: bool,
    /// The signature algorithm. `hmac-sha256` takes a shared key of 32 to 1024 bytes, and `ed25519`
    /// takes a public key of 32 bytes. Required, unless the rule has `enabled = false`.
    /// Example: `"ed25519"`.
    pub(crate) algorithm: Option<Algorithm>,
    /// The key id that producers send, if the rule has a single key. Example: `"orders-2026"`.
    key_id: Option<String>,
    #[serde(flatten)]
    place: KeyPlace,
    /// Several keys instead of one, so that old and new ones overlap during a rotation. Their ids
    /// must differ.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    keys: Vec<KeyTable>,
    /// The fields that the signature covers besides the payload.
    #[serde(default = "usual_fields")]
    pub signed_fields: Vec<SignedField>,
}

/// One of several keys.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default)]
struct KeyTable {
    /// The id that producers send. Required. Example: `"orders-2027"`.
    key_id: Option<String>,
    #[serde(flatten)]
    place: KeyPlace,
    /// The key is not valid for messages that the stream stored before this time.
    /// Example: `"2026-12-01T00:00:00Z"`.
    not_before: Option<Timestamp>,
    /// The key is not valid for messages that the stream stored after this time.
    /// Example: `"2027-12-31T23:59:59Z"`.
    not_after: Option<Timestamp>,
}

secret_setting! { KeyPlace, "the key, in standard base64": "key_file", "key_env", "key_credential" }

const fn yes() -> bool {
    true
}

fn usual_fields() -> Vec<SignedField> {
    vec![SignedField::Subject, SignedField::MessageId]
}

impl AuthenticityTable {
    /// Reports invalid values to `checks`, and returns the settings.
    pub fn read(&self, checks: &mut Checks<'_>) -> Authenticity {
        checks.switch(self.enabled, !self.rules.is_empty());
        let rules = self.rules.iter().enumerate();
        let rules = rules.filter_map(|(index, rule)| rule.read(&format!("rules[{index}]"), checks));
        let rules = rules.collect::<Vec<_>>();
        if !self.enabled {
            return Authenticity::NotRequired;
        }
        warn_of_unreachable(self.rules.iter().map(|rule| &rule.subject), checks);
        let allow_unmatched = self.unmatched_subject_action == UnmatchedSubjectAction::Allow;
        if allow_unmatched {
            checks.warn(
                "message_authenticity.unmatched_subject_action = \"allow\": a message that no rule covers counts as authentic",
            );
        }
        Authenticity::Required(AuthenticitySettings {
            headers: self.headers.clone(),
            rules,
            allow_unmatched,
        })
    }
}

impl AuthenticityRuleTable {
    /// Validates the rule at the configuration path `path`. Returns `None` if it lacks its
    /// algorithm.
    fn read(&self, path: &str, checks: &mut Checks<'_>) -> Option<AuthenticityRule> {
        let subject = self.subject.clone();
        for (index, field) in self.signed_fields.iter().enumerate() {
            checks.require(
                !self
                    .signed_fields
                    .iter()
                    .take(index)
                    .any(|before| before == field),
                &[&format!("{path}.signed_fields[{index}]")],
                "is listed twice",
                "remove the second entry",
            );
        }
        let single_key_paths =
            ["key_id", "key_file", "key_env", "key_credential"].map(|key| format!("{path}.{key}"));
        let single_key = single_key_paths.iter().find(|key| checks.is_written(key));
        let list = format!("{path}.keys");
        if !self.enabled {
            let key = single_key.or_else(|| (!self.keys.is_empty()).then_some(&list));
            if let Some(key) = key {
                checks.refuse_together(
                    &[key, &format!("{path}.enabled")],
                    "the rule is an exemption (enabled = false), and has a key",
                    "remove the key, or the exemption",
                );
            }
            return Some(AuthenticityRule {
                subject,
                signature: None,
            });
        }
        if !self.signed_fields.contains(&SignedField::Subject) {
            checks.warn(format!(
                "{}: the signature does not cover the subject: a message signed for one subject of the rule passes on all of them",
                checks.path_of(path)
            ));
        }
        let keys = if self.keys.is_empty() {
            let (key_id, place) = (self.key_id.clone(), self.place.clone());
            KeyTable {
                key_id,
                place,
                ..KeyTable::default()
            }
            .read(path, checks)
            .into_iter()
            .collect()
        } else {
            if let Some(single) = single_key {
                checks.refuse_together(
                    &[single, &list],
                    "the rule has a single key and a list of keys at once",
                    "move the key into the list, or remove one of the two",
                );
            }
            self.keys_of_list(&list, checks)
        };
        let Some(algorithm) = self.algorithm else {
            checks.missing(
                &format!("{path}.algorithm"),
                "write \"hmac-sha256\" or \"ed25519\"",
            );
            return None;
        };
        let signature = SignatureRule {
            algorithm,
            keys,
            signed_fields: self.signed_fields.clone(),
        };
        Some(AuthenticityRule {
            subject,
            signature: Some(signature),
        })
    }

    /// Validates and returns the entries of `keys`, whose configuration path is `list`.
    fn keys_of_list(&self, list: &str, checks: &mut Checks<'_>) -> Vec<KeySettings> {
        let mut found: Vec<KeySettings> = Vec::new();
        for (index, key) in self.keys.iter().enumerate() {
            let path = format!("{list}[{index}]");
            let Some(key) = key.read(&path, checks) else {
                continue;
            };
            checks.require(
                !found.iter().any(|before| before.key_id == key.key_id),
                &[&format!("{path}.key_id")],
                "a key before it in this rule has the same id",
                "give every key its own id: producers name the key by it",
            );
            found.push(key);
        }
        found
    }
}

impl KeyTable {
    /// Validates the key in the table at `path`. Returns `None` if the key lacks its id or its
    /// source.
    fn read(&self, path: &str, checks: &mut Checks<'_>) -> Option<KeySettings> {
        let at = |name: &str| format!("{path}.{name}");
        match &self.key_id {
            None => checks.refuse_together(
                &[&at("key_id"), &at("keys")],
                "is missing",
                "write the id that producers send with their signatures",
            ),
            Some(id) => checks.trimmed(&at("key_id"), id),
        }
        let source = self.place.source();
        checks.require(
            source.is_some(),
            &[
                &at("key_file"),
                &at("key_env"),
                &at("key_credential"),
                &at("keys"),
            ],
            "the source of the key is missing",
            "add key_file, key_env or key_credential",
        );
        checks.require(
            self.not_before
                .zip(self.not_after)
                .is_none_or(|(first, last)| first < last),
            &[&at("not_after"), &at("not_before")],
            "is not later than not_before: the key would verify nothing",
            "set not_after to a time after not_before",
        );
        let (not_before, not_after) = (self.not_before, self.not_after);
        Some(KeySettings {
            key_id: self.key_id.clone()?,
            source: source?,
            not_before,
            not_after,
        })
    }
}
