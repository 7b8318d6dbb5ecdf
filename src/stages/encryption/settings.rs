//! The settings of payload encryption (`[encryption]`). The `…Table` types are the TOML as it is
//! written, and [`EncryptionSettings`] is the validated result.
//!
//! The first rule that matches a subject applies. A rule with `enabled = false` is an *exemption*:
//! its subjects stay unencrypted, even if a later rule matches them.

use jetsink_base::secret::SecretSource;
use jetsink_base::secret_setting;
use jetsink_base::subject::SubjectPattern;
use jetsink_base::value::Checks;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::authenticity::AuthenticityHeaders;
use crate::settings::refuse_unreachable;

/// Each recipient makes every envelope about 125 bytes longer.
const MAX_RECIPIENTS: usize = 16;
const MAX_KEY_ID_BYTES: usize = 128;

secret_setting! { PublicKeySetting, "the public key, X25519 in PEM": "public_key_file", "public_key_env", "public_key_credential" }
secret_setting! { SharedKeySetting, "the shared key of the format `nats-sinks`, 32 bytes in base64": "key_file", "key_env", "key_credential" }

/// Rules that encrypt payloads.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct EncryptionTable {
    /// The first rule that matches the subject applies. If no rule matches, the payload is stored
    /// unencrypted. Keys are read at startup and on SIGHUP.
    #[schemars(extend("default" = []))]
    rules: Vec<RuleTable>,
}

/// How the payloads of some subjects are encrypted.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "EncryptionRule")]
struct RuleTable {
    /// The subject pattern of the rule; `>` is every subject.
    subject: SubjectPattern,
    /// With `false`, payloads on these subjects are stored unencrypted, even if a later rule matches.
    enabled: bool,
    /// `jetsink` encrypts with the public keys in `recipients`. `nats-sinks` encrypts with a shared
    /// key, in the envelope format of the program nats-sinks.
    /// See docs/reference/formats.md#the-encrypted-envelope.
    format: EnvelopeFormat,
    /// For the format `jetsink`: the public keys of the recipients. Each recipient can decrypt the
    /// payload with its own private key.
    #[schemars(extend("default" = []))]
    recipients: Vec<RecipientTable>,
    /// For the format `nats-sinks`: the key id that is written into each envelope.
    /// Example: `"orders-1"`.
    key_id: Option<String>,
    #[serde(flatten)]
    key: SharedKeySetting,
}

impl Default for RuleTable {
    fn default() -> Self {
        Self {
            subject: SubjectPattern::everything(),
            enabled: true,
            format: EnvelopeFormat::default(),
            recipients: Vec::new(),
            key_id: None,
            key: SharedKeySetting::default(),
        }
    }
}

/// The format of an envelope.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum EnvelopeFormat {
    /// For public keys, bound to its message.
    #[default]
    Jetsink,
    /// For readers that use nats-sinks.
    NatsSinks,
}

/// Somebody who can decrypt.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default)]
struct RecipientTable {
    /// The key id that is written into each envelope. Required. Example: `"archive-2027"`.
    key_id: Option<String>,
    #[serde(flatten)]
    public_key: PublicKeySetting,
}

/// The checked rules of `[encryption]`. The default has none; others come from the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EncryptionSettings {
    pub(super) rules: Vec<EncryptionRuleSettings>,
    /// The names of the signature headers, which are removed from an encrypted message.
    pub(super) signature_headers: Vec<String>,
    pub(super) has_dummy_keys: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct EncryptionRuleSettings {
    pub(super) subject: SubjectPattern,
    /// `None`: the rule exempts its subjects.
    pub(super) method: Option<EncryptionMethod>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum EncryptionMethod {
    Jetsink(Vec<NamedKey>),
    NatsSinks(NamedKey),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NamedKey {
    pub(super) key_id: String,
    pub(super) source: SecretSource,
}

impl EncryptionTable {
    /// Checks the values, and gives the settings.
    pub fn read(
        &self,
        signature: &AuthenticityHeaders,
        checks: &mut Checks<'_>,
    ) -> EncryptionSettings {
        if self.rules.is_empty() {
            return EncryptionSettings::default();
        }
        let subjects = self.rules.iter().map(|rule| &rule.subject);
        refuse_unreachable(
            subjects.map(|subject| (subject, false)),
            "put narrow subjects first",
            checks,
        );
        let rules = self.rules.iter().enumerate();
        let rules = rules.map(|(index, rule)| EncryptionRuleSettings {
            subject: rule.subject.clone(),
            method: rule.method(&format!("rules[{index}]"), checks),
        });
        EncryptionSettings {
            rules: rules.collect(),
            signature_headers: signature.names(),
            has_dummy_keys: false,
        }
    }
}

impl RuleTable {
    /// Validates the rule at the configuration path `rule`, and returns its format with its keys.
    /// Returns `None` for an exemption, or after reporting an error to `checks`.
    fn method(&self, rule: &str, checks: &mut Checks<'_>) -> Option<EncryptionMethod> {
        if !self.enabled {
            return None;
        }
        match self.format {
            EnvelopeFormat::Jetsink => self.recipients(rule, checks).map(EncryptionMethod::Jetsink),
            EnvelopeFormat::NatsSinks => {
                checks.require(
                    self.recipients.is_empty(),
                    &[&format!("{rule}.recipients")],
                    "has public keys, but the format nats-sinks has one shared key",
                    "remove format, or write key_id and key_file instead",
                );
                let key_id = key_id(self.key_id.as_deref(), rule, checks);
                let source = self.key.source();
                if source.is_none() {
                    let remedy = "jetsink keygen --algorithm aes-256-gcm makes a key";
                    checks.missing(&format!("{rule}.key_file"), remedy);
                }
                Some(EncryptionMethod::NatsSinks(NamedKey {
                    key_id: key_id?,
                    source: source?,
                }))
            }
        }
    }

    /// Validates and returns the public keys of a rule in the format `jetsink`.
    fn recipients(&self, rule: &str, checks: &mut Checks<'_>) -> Option<Vec<NamedKey>> {
        const KEYGEN: &str =
            "jetsink keygen --algorithm x25519 makes a key pair, and shows the rule";
        if self.key_id.is_some() || self.key.source().is_some() {
            let keys = ["key_id", "key_file", "key_env", "key_credential"];
            let keys = keys.map(|key| format!("{rule}.{key}"));
            checks.refuse_together(
                &keys.each_ref().map(String::as_str),
                "belongs to a shared key, but the format jetsink encrypts for public keys",
                "write recipients = [{ key_id = …, public_key_file = … }], or format = \"nats-sinks\"",
            );
            return None;
        }
        let list = format!("{rule}.recipients");
        if self.recipients.is_empty() {
            checks.missing(&list, KEYGEN);
        }
        checks.require(
            self.recipients.len() <= MAX_RECIPIENTS,
            &[&list],
            &format!("has more than {MAX_RECIPIENTS} keys, and each is in every envelope"),
            "let readers share a key",
        );
        let mut keys: Vec<NamedKey> = Vec::new();
        for (index, recipient) in self.recipients.iter().enumerate() {
            let table = format!("{list}[{index}]");
            let key_id = key_id(recipient.key_id.as_deref(), &table, checks);
            let Some(source) = recipient.public_key.source() else {
                checks.missing(&format!("{table}.public_key_file"), KEYGEN);
                continue;
            };
            checks.require(
                keys.iter().all(|key| Some(&key.key_id) != key_id.as_ref()),
                &[&format!("{table}.key_id")],
                "is the id of an earlier recipient too",
                "give each key an id of its own",
            );
            keys.extend(key_id.map(|key_id| NamedKey { key_id, source }));
        }
        Some(keys)
    }
}

/// Validates and returns the `key_id` of the table at the configuration path `table`.
fn key_id(written: Option<&str>, table: &str, checks: &mut Checks<'_>) -> Option<String> {
    let key = format!("{table}.key_id");
    let Some(key_id) = written else {
        checks.missing(&key, "write a name that tells readers which key they need");
        return None;
    };
    checks.require(
        (1..=MAX_KEY_ID_BYTES).contains(&key_id.len())
            && key_id.trim() == key_id
            && !key_id.contains(char::is_control),
        &[&key],
        &format!(
            "is empty, longer than {MAX_KEY_ID_BYTES} bytes, or has control characters or white space at an end"
        ),
        "write a name such as \"archive-2027\"",
    );
    Some(key_id.to_owned())
}

impl EncryptionSettings {
    pub const fn is_off(&self) -> bool {
        self.rules.is_empty()
    }

    /// The subject of each rule.
    pub(crate) fn subjects(&self) -> impl Iterator<Item = &SubjectPattern> {
        self.rules.iter().map(|rule| &rule.subject)
    }

    /// The subject of each rule, and whether the rule is an exemption.
    pub(crate) fn subjects_and_exemptions(&self) -> impl Iterator<Item = (&SubjectPattern, bool)> {
        let rules = self.rules.iter();
        rules.map(|rule| (&rule.subject, rule.method.is_none()))
    }

    /// Makes the rules encrypt with throwaway keys, so that commands that only preview the output
    /// need no key files.
    pub const fn use_dummy_keys(&mut self) {
        self.has_dummy_keys = true;
    }

    /// The ids of the keys, each once, in the order of the rules.
    pub fn key_ids(&self) -> Vec<&str> {
        let mut ids = Vec::new();
        for id in self.rules.iter().flat_map(EncryptionRuleSettings::key_ids) {
            if !ids.contains(&id) {
                ids.push(id);
            }
        }
        ids
    }

    pub(crate) fn key_ids_of_rule(&self, index: usize) -> Vec<String> {
        let rule = self.rules.get(index).into_iter();
        let ids = rule.flat_map(EncryptionRuleSettings::key_ids);
        ids.map(str::to_owned).collect()
    }

    /// The index, the pattern and the key ids of the rule for a subject. An exemption has no keys.
    pub fn rule_for(&self, subject: &str) -> Option<(usize, &SubjectPattern, Vec<&str>)> {
        let mut rules = self.rules.iter().enumerate();
        let (index, rule) = rules.find(|(_, rule)| rule.subject.matches(subject))?;
        Some((index, &rule.subject, rule.key_ids().collect()))
    }

    /// Returns the index of a rule that can encrypt messages of a consumer with these subject
    /// filters. Rules after an exemption that covers the whole filter do not count.
    pub fn rule_within(&self, filters: &[String]) -> Option<usize> {
        patterns(filters).iter().find_map(|filter| {
            let rules = self.rules.iter().enumerate();
            let mut reached =
                rules.take_while(|(_, rule)| rule.method.is_some() || !rule.subject.covers(filter));
            reached
                .find(|(_, rule)| rule.method.is_some() && rule.subject.overlaps(filter))
                .map(|(index, _)| index)
        })
    }
}

impl EncryptionRuleSettings {
    fn key_ids(&self) -> impl Iterator<Item = &str> {
        let keys: &[NamedKey] = match &self.method {
            Some(EncryptionMethod::Jetsink(recipients)) => recipients,
            Some(EncryptionMethod::NatsSinks(key)) => std::slice::from_ref(key),
            None => &[],
        };
        keys.iter().map(|key| key.key_id.as_str())
    }
}

/// Parses a consumer's subject filters. A consumer without filters gets every subject.
fn patterns(filters: &[String]) -> Vec<SubjectPattern> {
    if filters.is_empty() {
        return vec![SubjectPattern::everything()];
    }
    let patterns = filters.iter().map(|filter| SubjectPattern::parse(filter));
    patterns.filter_map(Result::ok).collect()
}
