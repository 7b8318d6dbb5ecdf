//! The settings of the transform (`[transform]`).
//!
//! The `…Table` types are the TOML as it is written. Their `read` methods report mistakes to
//! `Checks`, and return the `…Settings` types. A parameter `rule` is a rule's configuration path,
//! such as `rules[0]`. To *redact* a value is to apply `hash`, `mask` or `remove` to it.

use std::collections::BTreeMap;

use jetsink_base::reason::ReasonCode;
use jetsink_base::secret::{SecretSource, written_credentials};
use jetsink_base::secret_setting;
use jetsink_base::subject::SubjectPattern;
use jetsink_base::value::{ByteSize, Checks, InvalidValue};
use jetsink_message::expression::{BodyExpression, Expression, Outline};
use jetsink_message::record::FieldPath;
use schemars::JsonSchema;
use serde::Deserialize;

use super::changes::Otherwise;
use super::decode::{DecodeSettings, Encoding, ProtobufSettings, ReplicaEvents};
use super::edit::EditStep;
use super::filter::WHERE_KEY;
use super::hash::HashKey;
use super::headers::HeaderAssignment;
use super::selection::KeptFields;
use super::target::{EditTarget, field_names};
use crate::authenticity::AuthenticityHeaders;
use crate::settings::refuse_unreachable;

secret_setting! { HashKeySetting, "the key of `hash`, a text of at least 32 bytes": "hash_key_file", "hash_key_env", "hash_key_credential" }

/// Rules that skip messages or change them before the sink.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TransformTable {
    /// A condition for all messages, which applies after `decode` and before the other steps of a
    /// rule. A message is skipped if the condition is false, or if the message lacks one of its fields.
    /// See docs/guides/transform.md#one-condition-for-all-messages. Example: `"payload.total > 100"`.
    #[serde(rename = "where")]
    filter: Option<Expression>,
    /// Allow `keep` and `where` even if the source stream deletes settled messages (a work queue or
    /// an interest stream). A skipped message is then lost.
    allow_skip_loss: bool,
    #[serde(flatten)]
    hash_key: HashKeySetting,
    /// The maximum size of the output of each decoder in `decode`. At most 1 GiB.
    #[serde(with = "ByteSize")]
    max_decoded_bytes: usize,
    /// The first rule whose `subject` and `when` match applies. If no rule matches, the message stays
    /// unchanged. The steps of a rule run in this order: `decode`, `keep`, `payload`, `set`,
    /// `only`, `set_headers`, `hash`, `mask`, `remove`.
    #[schemars(extend("default" = []))]
    rules: Vec<RuleTable>,
}

impl Default for TransformTable {
    fn default() -> Self {
        Self {
            filter: None,
            allow_skip_loss: false,
            hash_key: HashKeySetting::default(),
            max_decoded_bytes: 1 << 20,
            rules: Vec::new(),
        }
    }
}

/// What happens to the messages of some subjects.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default)]
struct RuleTable {
    /// The subject pattern of the rule; `>` is every subject.
    subject: SubjectPattern,
    /// A further condition for the rule, on the message before `decode`. If it is false, the next
    /// rule is tried. If it fails, the message becomes a dead letter.
    /// Example: `"coalesce(headers['Content-Encoding'], '') == 'zstd'"`.
    when: Option<Expression>,
    /// The decoders for the payload, applied from left to right. List any compressions first, then at
    /// most one format to convert to JSON. See docs/guides/transform.md#decoding.
    /// Example: `["gzip", "protobuf"]`.
    decode: Vec<Encoding>,
    /// The schema, if `decode` has `protobuf`. Its files are read at startup and on SIGHUP.
    protobuf: ProtobufSettings,
    /// A condition. If it is false, the message is skipped: acknowledged and counted, but not
    /// stored. Example: `"payload.total > 100"`.
    keep: Option<Expression>,
    /// If `keep` is false, `skip` leaves the stored row or document with the message's key
    /// unchanged, and `delete` deletes it. Not set: `skip`, but a sink with a row key must
    /// set it. See docs/guides/table-recipes.md#a-filter-that-ends-rows. Example: `"delete"`.
    otherwise: Option<Otherwise>,
    /// An expression whose result replaces the payload. The later steps work on the new payload.
    /// Its strings take placeholders, as in `{"text": "Hot in {payload.room}"}`.
    /// Example: `"payload.order"`.
    payload: Option<BodyExpression>,
    /// Fields to add to the payload or to replace, each with the expression for its value. Name a
    /// field by its top-level name, or by a quoted path that begins with `payload`. A path that
    /// ends with `?` leaves a missing or null field as it is.
    /// Example: `{ region = "tokens[1]" }`.
    #[schemars(extend("default" = {}))]
    set: BTreeMap<String, Expression>,
    /// Paths of the payload fields to keep. All other fields are removed, except those that `set`
    /// writes. An empty list keeps all fields. Example: `["payload.id", "payload.items[*].sku"]`.
    only: Vec<String>,
    /// Headers to add or to replace, each with its expression. Example:
    /// `{ X-Region = "tokens[1]" }`.
    #[schemars(extend("default" = {}))]
    set_headers: BTreeMap<String, Expression>,
    /// Paths of payload fields and headers whose values are replaced by their HMAC-SHA256. In a path,
    /// `[*]` matches every item of an array, and `..name` matches the key `name` at any depth. Where
    /// an object lacks a key, the path matches it in any letter case.
    hash: Vec<String>,
    /// Paths of payload fields and headers whose values are replaced by `***`. The paths are written
    /// as for `hash`.
    mask: Vec<String>,
    /// Paths of payload fields and headers to remove.
    remove: Vec<String>,
}

impl Default for RuleTable {
    fn default() -> Self {
        Self {
            subject: SubjectPattern::everything(),
            when: None,
            decode: Vec::new(),
            protobuf: ProtobufSettings::default(),
            keep: None,
            otherwise: None,
            payload: None,
            set: BTreeMap::new(),
            only: Vec::new(),
            set_headers: BTreeMap::new(),
            hash: Vec::new(),
            mask: Vec::new(),
            remove: Vec::new(),
        }
    }
}

/// The checked rules of `[transform]`. The default has none; others come from the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransformSettings {
    /// The setting `where`.
    pub(super) filter: Option<Expression>,
    pub(super) rules: Vec<RuleSettings>,
    /// The names of the signature headers, which are removed when the payload changes.
    pub(super) signature_headers: Vec<String>,
    hash_key: Option<SecretSource>,
    allow_skip_loss: bool,
    /// The events of Debezium that the sink can apply besides ordinary changes.
    pub replica_events: ReplicaEvents,
    /// What the sink needs of a delete whose row the filters exclude. `None`: all of it.
    pub key_of_deletes: Option<Vec<FieldPath>>,
    /// The hidden paths that `consumer.accept` permits to get past their masks.
    pub(super) accepted_bypasses: Vec<String>,
}

/// One validated rule. [`RuleTable`] describes the fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RuleSettings {
    pub(super) subject: SubjectPattern,
    pub(super) when: Option<Expression>,
    pub(super) decode: Option<DecodeSettings>,
    pub(super) keep: Option<Expression>,
    pub(super) otherwise: Option<Otherwise>,
    pub(super) payload: Option<Expression>,
    /// In the order of the file.
    pub(super) set: Vec<FieldAssignment>,
    pub(super) only: Option<KeptFields>,
    pub(super) set_headers: Vec<HeaderAssignment>,
    /// No two of them overlap, so their order does not matter.
    pub(super) redactions: Vec<Redaction>,
}

/// One entry of `set`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FieldAssignment {
    pub(super) key: String,
    /// The field names that lead from the top of the payload to the assigned field.
    pub(super) names: Vec<String>,
    /// The path ends with `?`, so a field that is missing or `null` stays as it is.
    pub(super) is_optional: bool,
    pub(super) value: Expression,
}

/// One path of `hash`, `mask` or `remove`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Redaction {
    pub(super) method: RedactionMethod,
    /// As it is written.
    pub(super) path: String,
    pub(super) target: EditTarget,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RedactionMethod {
    Hash,
    Mask,
    Remove,
}

impl RedactionMethod {
    pub(super) const fn key(self) -> &'static str {
        match self {
            Self::Hash => "hash",
            Self::Mask => "mask",
            Self::Remove => "remove",
        }
    }
}

impl TransformTable {
    /// Checks the values, and gives the settings.
    pub fn read(
        &self,
        signature: &AuthenticityHeaders,
        checks: &mut Checks<'_>,
    ) -> TransformSettings {
        if self.rules.is_empty() && self.filter.is_none() {
            return TransformSettings::default();
        }
        // A `when` that is invalid has its own error, and is missing from the rule.
        let has_condition = |index: usize| checks.is_written(&format!("rules[{index}].when"));
        let subjects: Vec<_> = self
            .rules
            .iter()
            .enumerate()
            .map(|(index, rule)| (&rule.subject, rule.when.is_some() || has_condition(index)))
            .collect();
        refuse_unreachable(
            subjects.into_iter(),
            "put all steps for a subject into one rule, and narrow subjects first",
            checks,
        );
        checks.require(
            (1..=1 << 30).contains(&self.max_decoded_bytes),
            &["max_decoded_bytes"],
            "is zero or above 1 GiB",
            "write the size of the largest decoded payload, such as \"4 MiB\"",
        );
        let rules = self.rules.iter().enumerate();
        let settings = TransformSettings {
            filter: self.filter.clone(),
            rules: rules
                .map(|(index, rule)| {
                    rule.read(&format!("rules[{index}]"), self.max_decoded_bytes, checks)
                })
                .collect(),
            signature_headers: signature.names(),
            hash_key: self.hash_key.source(),
            allow_skip_loss: self.allow_skip_loss,
            replica_events: ReplicaEvents::default(),
            key_of_deletes: None,
            accepted_bypasses: Vec::new(),
        };
        if settings.hashes() && settings.hash_key.is_none() {
            checks.refuse_together(
                &["hash_key_file", "hash_key_env", "hash_key_credential"],
                "is missing, but a rule uses hash, which needs a key",
                "create a key with openssl rand -hex 32 > hash.key, and set hash_key_file to that file",
            );
        }
        settings
    }
}

impl RuleTable {
    fn read(&self, rule: &str, max_decoded_bytes: usize, checks: &mut Checks<'_>) -> RuleSettings {
        checks.require(
            self.otherwise.is_none() || self.keep.is_some(),
            &[&format!("{rule}.otherwise")],
            "has no effect, since the rule has no keep",
            "remove it",
        );
        let set = self.assignments(rule, checks);
        RuleSettings {
            subject: self.subject.clone(),
            when: self.when.clone(),
            decode: DecodeSettings::read(
                rule,
                &self.decode,
                &self.protobuf,
                max_decoded_bytes,
                checks,
            ),
            keep: self.keep.clone(),
            otherwise: self.otherwise,
            payload: self.payload.as_deref().cloned(),
            only: KeptFields::read(rule, &self.only, &set, checks),
            set,
            set_headers: HeaderAssignment::read_all(rule, &self.set_headers, checks),
            redactions: self.redactions(rule, checks),
        }
    }

    /// Validates the entries of `set`, and returns them in the order of the file.
    fn assignments(&self, rule: &str, checks: &mut Checks<'_>) -> Vec<FieldAssignment> {
        let path_of = |key: &str| format!("{rule}.set.{key}");
        let mut entries: Vec<_> = self.set.iter().collect();
        entries.sort_by_cached_key(|(key, _)| {
            let path = path_of(key);
            checks.written().iter().position(|written| *written == path)
        });
        let mut assignments = Vec::new();
        for (key, value) in entries {
            if key == "subject" && value.to_string().trim() != "subject" {
                checks.warn(format!(
                    "transform.{rule}.set.subject adds a field to the payload, and the subject of the \
                     message stays; write \"payload.subject\" if you mean the field, or use a \
                     template in the sink to send messages elsewhere"
                ));
            }
            match FieldAssignment::new(key, value, &assignments) {
                Ok(assignment) => assignments.push(assignment),
                Err(InvalidValue { what, remedy }) => checks.refuse(&path_of(key), what, remedy),
            }
        }
        assignments
    }

    fn redactions(&self, rule: &str, checks: &mut Checks<'_>) -> Vec<Redaction> {
        let mut redactions = Vec::new();
        for (method, paths) in [
            (RedactionMethod::Hash, &self.hash),
            (RedactionMethod::Mask, &self.mask),
            (RedactionMethod::Remove, &self.remove),
        ] {
            for (index, path) in paths.iter().enumerate() {
                match Redaction::new(method, path, &redactions) {
                    Ok(redaction) => redactions.push(redaction),
                    Err(InvalidValue { what, remedy }) => {
                        checks.refuse(&format!("{rule}.{}[{index}]", method.key()), what, remedy);
                    }
                }
            }
        }
        redactions
    }
}

impl FieldAssignment {
    /// Parses one entry of `set`. Fails if its field overlaps the field of an `earlier` entry.
    fn new(key: &str, value: &Expression, earlier: &[Self]) -> Result<Self, InvalidValue> {
        // In a bare name, `?` is part of the name.
        let optional_path = key
            .strip_suffix('?')
            .filter(|path| path.contains(['.', '[']));
        let names = field_names(optional_path.unwrap_or(key))?;
        let overlaps =
            |other: &&Self| other.names.starts_with(&names) || names.starts_with(&other.names);
        if let Some(other) = earlier.iter().find(overlaps) {
            let what = format!("overlaps {}", other.key);
            return Err(InvalidValue::new(what, "set each field once"));
        }
        Ok(Self {
            key: key.to_owned(),
            names,
            is_optional: optional_path.is_some(),
            value: value.clone(),
        })
    }

    /// Returns the names of the target and the source, if the assignment only copies one top-level
    /// field to another.
    pub(super) fn as_copy(&self) -> Option<(&str, &str)> {
        let [target] = self.names.as_slice() else {
            return None;
        };
        Some((target, self.value.as_path()?.as_top_level_field()?))
    }

    /// Returns the field paths that the assignment reads. An optional target (`path?`) counts as
    /// read, so that jetsink reports it if it is misspelt.
    pub(super) fn outline(&self) -> Outline {
        let mut outline = self.value.outline();
        if self.is_optional
            && let Ok(field) = FieldPath::parse(self.key.trim_end_matches('?'))
        {
            for read in Outline::of_paths(&[field]).reads {
                outline.reads.retain(|other| other.operand != read.operand);
                outline.reads.push(read);
            }
        }
        outline
    }
}

impl Redaction {
    /// Parses one path. Fails if the path overlaps an `earlier` path, or removes a numbered array
    /// item.
    fn new(method: RedactionMethod, path: &str, earlier: &[Self]) -> Result<Self, InvalidValue> {
        let target = EditTarget::parse(path)?;
        if let Some(other) = earlier.iter().find(|other| other.target.overlaps(&target)) {
            let what = format!("overlaps {} in {}", other.path, other.method.key());
            return Err(InvalidValue::new(what, "name each value once"));
        }
        if let (RedactionMethod::Remove, EditTarget::Body(steps)) = (method, &target)
            && let Some(EditStep::Item(_)) = steps.last()
        {
            return Err(InvalidValue::new(
                "would move the later items, so that other paths name other values",
                "mask the item, or drop items with filter() in an expression of set",
            ));
        }
        Ok(Self {
            method,
            path: path.to_owned(),
            target,
        })
    }
}

impl RuleSettings {
    pub(super) fn expressions(&self) -> impl Iterator<Item = &Expression> {
        let values = self.set.iter().map(|assignment| &assignment.value);
        let headers = self.set_headers.iter().map(|header| &header.value);
        (self.when.iter().chain(&self.keep).chain(&self.payload))
            .chain(values)
            .chain(headers)
    }

    /// Whether `hash`, `mask` or `remove` names a value of the payload.
    pub(super) fn redacts_body(&self) -> bool {
        let mut redactions = self.redactions.iter();
        redactions.any(|redaction| matches!(redaction.target, EditTarget::Body(_)))
    }

    /// Whether `keep` is written as `false`.
    pub(super) fn skips_all(&self) -> bool {
        self.keep
            .as_ref()
            .is_some_and(|keep| keep.to_string().trim() == "false")
    }

    /// Whether the assignment copies a field of the payload that `remove` then removes.
    pub(super) fn renames(&self, assignment: &FieldAssignment) -> bool {
        let Some(steps) = assignment
            .value
            .as_path()
            .and_then(FieldPath::payload_steps)
        else {
            return false;
        };
        let source = EditTarget::Body(steps.iter().cloned().map(EditStep::from).collect());
        let mut redactions = self.redactions.iter();
        redactions.any(|redaction| {
            redaction.method == RedactionMethod::Remove && redaction.target == source
        })
    }

    pub(super) fn has_steps(&self) -> bool {
        self.decode.is_some()
            || self.keep.is_some()
            || self.payload.is_some()
            || !self.set.is_empty()
            || self.only.is_some()
            || !self.set_headers.is_empty()
            || !self.redactions.is_empty()
    }

    fn uses_body(&self) -> bool {
        self.decode.is_some()
            || self.payload.is_some()
            || !self.set.is_empty()
            || self.only.is_some()
            || self.redacts_body()
            || self.expressions().any(Expression::reads_body)
    }
}

impl TransformSettings {
    /// The credentials that `payload` writes into a message, as for the body of a webhook.
    pub fn written_credentials(&self) -> Vec<String> {
        let payloads = self.rules.iter().filter_map(|rule| rule.payload.as_ref());
        let credentials = payloads.flat_map(|payload| written_credentials(&payload.to_string()));
        credentials.collect()
    }

    /// Takes over the entries `mask_bypassed:PATH` of `consumer.accept`.
    pub fn accept_bypasses(&mut self, entries: &[String]) {
        let entries = entries.iter().filter_map(|entry| entry.split_once(':'));
        let own = entries.filter(|(name, _)| *name == ReasonCode::MaskBypassed.as_str());
        self.accepted_bypasses = own.map(|(_, path)| path.to_owned()).collect();
    }

    pub const fn is_off(&self) -> bool {
        self.rules.is_empty() && self.filter.is_none()
    }

    /// The subject of each rule.
    pub(crate) fn subjects(&self) -> impl Iterator<Item = &SubjectPattern> {
        self.rules.iter().map(|rule| &rule.subject)
    }

    pub(crate) fn has_condition(&self, index: usize) -> bool {
        self.rules
            .get(index)
            .is_some_and(|rule| rule.when.is_some())
    }

    /// Reads the key of `hash`, and returns a warning if it has white space around it. jetsink
    /// cannot trim the key, since stored hashes depend on that white space.
    pub fn hash_key_warning(&self) -> Option<String> {
        let source = self.needed_key()?;
        let key = source.read_verbatim().ok()?;
        (key.expose().trim() != key.expose()).then(|| {
            format!(
                "the hash key in {} begins or ends with white space or a line break, which counts as a part of the key: the \
                 same key without it gives other hashes. Remove it, unless stored hashes were made with it",
                source.place()
            )
        })
    }

    /// Tells one key of `hash` from another, and is too short to confirm a guess. `None` if no rule needs
    /// the key, or if it cannot be read.
    pub fn hash_key_fingerprint(&self) -> Option<String> {
        let key = HashKey::read(self.needed_key()?).ok()?;
        let mut fingerprint = key.of_bytes(b"jetsink.pipeline");
        fingerprint.truncate(6);
        Some(fingerprint)
    }

    /// Returns whether the transform can skip messages: by `keep` or `where`, or as Debezium
    /// tombstones.
    pub fn can_skip(&self) -> bool {
        self.has_filter() || self.rules.iter().any(RuleSettings::decodes_debezium)
    }

    pub fn has_filter(&self) -> bool {
        self.filter.is_some() || self.rules.iter().any(|rule| rule.keep.is_some())
    }

    /// The subjects whose messages `where` or `keep` can skip.
    pub fn filtered_subjects(&self) -> Vec<SubjectPattern> {
        if self.filter.is_some() {
            return vec![SubjectPattern::everything()];
        }
        let rules = self.rules.iter().filter(|rule| rule.keep.is_some());
        rules.map(|rule| rule.subject.clone()).collect()
    }

    /// Whether the transform has `keep` or `where`, and `allow_skip_loss` is off.
    pub fn needs_kept_source(&self) -> bool {
        !self.allow_skip_loss && self.has_filter()
    }

    /// The key of the first setting that reads or changes the payload.
    pub fn first_key_using_body(&self) -> Option<String> {
        if self.filter.as_ref().is_some_and(Expression::reads_body) {
            return Some(WHERE_KEY.to_owned());
        }
        let index = self.rules.iter().position(RuleSettings::uses_body)?;
        Some(format!("transform.rules[{index}]"))
    }

    /// The index of the first rule that decodes binary payloads of some of these subjects.
    pub fn first_rule_decoding(&self, subjects: &SubjectPattern) -> Option<usize> {
        for (index, rule) in self.rules.iter().enumerate() {
            let is_binary = rule
                .decode
                .as_ref()
                .is_some_and(|decode| !decode.takes_json());
            if is_binary && rule.subject.overlaps(subjects) {
                return Some(index);
            }
            if rule.subject.covers(subjects) && rule.when.is_none() {
                break;
            }
        }
        None
    }

    /// The headers that rules hide, in lower case.
    pub fn redacted_headers(&self) -> impl Iterator<Item = &str> {
        self.redactions()
            .filter_map(|redaction| match &redaction.target {
                EditTarget::Header(name) => Some(name.as_str()),
                EditTarget::Body(_) => None,
            })
    }

    /// Removes decoding and redactions from the rules that cannot apply to `subject`, so that their
    /// schemas and the hash key need not be read.
    pub(crate) fn narrow_to(&mut self, subject: &str) {
        let mut is_decided = false;
        for rule in &mut self.rules {
            if !is_decided && rule.subject.matches(subject) {
                is_decided = rule.when.is_none();
            } else {
                rule.decode = None;
                rule.redactions.clear();
            }
        }
    }

    /// Lets `hash` act as `mask`, for commands that read no key.
    pub fn forget_hash_key(&mut self) {
        self.hash_key = None;
    }

    /// The key of `hash`, if a rule needs it.
    pub(super) fn needed_key(&self) -> Option<&SecretSource> {
        if self.hashes() {
            self.hash_key.as_ref()
        } else {
            None
        }
    }

    fn hashes(&self) -> bool {
        self.redactions()
            .any(|redaction| redaction.method == RedactionMethod::Hash)
    }

    fn redactions(&self) -> impl Iterator<Item = &Redaction> {
        self.rules.iter().flat_map(|rule| &rule.redactions)
    }
}
