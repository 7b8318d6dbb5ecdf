//! Checks a message against the rules of `[pre_sink_policy]`. A rule can require metadata, an
//! encrypted or small payload, an MQTT QoS, or JSON that matches a schema.

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::Arc;

use jetsink_base::position::Position;
use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
use jetsink_delivery::Rejection;
use jetsink_message::envelope::{Body, Envelope, Metadata, Qos};
use jetsink_message::record::JsonBody;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::encrypted;
use super::error::PolicyError;
use super::schema::CompiledJsonSchema;
use super::settings::{PolicyRule, PolicySettings};

#[derive(Debug)]
pub(super) struct CompiledPolicy {
    allow_unmatched: bool,
    rules: Vec<CompiledPolicyRule>,
}

impl CompiledPolicy {
    /// Checks the rules, and reads the schemas that they name, each file once.
    pub(super) fn open(settings: &PolicySettings) -> Result<Self, PolicyError> {
        let mut schemas = HashMap::new();
        let rules = settings.rules.iter().enumerate();
        let rules =
            rules.map(|(number, rule)| CompiledPolicyRule::open(number, rule, &mut schemas));
        Ok(Self {
            allow_unmatched: settings.allow_unmatched,
            rules: rules.collect::<Result<_, _>>()?,
        })
    }

    /// Whether every message passes.
    pub(super) const fn is_off(&self) -> bool {
        self.rules.is_empty() && self.allow_unmatched
    }

    /// Whether a check can take seconds: a publisher can write a message for which a schema takes
    /// that long.
    pub(super) fn is_heavy(&self) -> bool {
        self.rules.iter().any(|rule| rule.schema.is_some())
    }

    /// Applies every rule that matches the subject, and returns the first violation.
    pub(super) fn check(
        &self,
        envelope: &Envelope,
        body: &JsonBody<'_>,
        metadata: &Metadata,
    ) -> Result<(), Box<Rejection>> {
        // Schemas need the body as a tree. It is many times larger, so the record does not keep it.
        let mut tree = None;
        let mut covered = self.allow_unmatched;
        for rule in self
            .rules
            .iter()
            .filter(|rule| rule.settings.subject.matches(&envelope.subject))
        {
            covered = true;
            rule.check_metadata(metadata)?;
            rule.check_payload(envelope, body)?;
            rule.check_mqtt(envelope)?;
            rule.check_json(envelope, body, &mut tree)?;
        }
        if covered {
            Ok(())
        } else {
            Err(violation(
                ReasonCode::SubjectNotCoveredByPolicy,
                "no policy rule matches the subject",
            ))
        }
    }
}

#[derive(Debug)]
struct CompiledPolicyRule {
    settings: PolicyRule,
    mqtt_qos: Option<Qos>,
    schema: Option<Arc<CompiledJsonSchema>>,
}

impl CompiledPolicyRule {
    /// Validates the rule with index `number`, and compiles its schema. `schemas` caches schemas by
    /// path.
    fn open(
        number: usize,
        rule: &PolicyRule,
        schemas: &mut HashMap<PathBuf, Arc<CompiledJsonSchema>>,
    ) -> Result<Self, PolicyError> {
        let can_be_carried =
            |label: &String| !label.is_empty() && label.trim() == label && !label.contains(';');
        if let Some(label) = rule
            .required_labels
            .iter()
            .find(|label| !can_be_carried(label))
        {
            return Err(PolicyError::Label {
                rule: number,
                label: label.clone(),
            });
        }
        let mqtt_qos = rule
            .require_mqtt_qos
            .map(|qos| Qos::from_number(qos).ok_or(PolicyError::MqttQos { rule: number, qos }));
        if let Some(path) = &rule.json_schema
            && !schemas.contains_key(path)
        {
            let schema = CompiledJsonSchema::open(path).map_err(|source| PolicyError::Schema {
                rule: number,
                path: path.clone(),
                source,
            })?;
            schemas.insert(path.clone(), Arc::new(schema));
        }
        let schema = rule
            .json_schema
            .as_ref()
            .and_then(|path| schemas.get(path))
            .cloned();
        Ok(Self {
            settings: rule.clone(),
            mqtt_qos: mqtt_qos.transpose()?,
            schema,
        })
    }

    fn check_metadata(&self, metadata: &Metadata) -> Result<(), Box<Rejection>> {
        use ReasonCode as Code;
        let settings = &self.settings;
        if settings.require_priority && metadata.priority.is_none() {
            return Err(violation(
                Code::PriorityRequired,
                "a rule for the subject requires a priority",
            ));
        }
        if settings.require_classification && metadata.classification.is_none() {
            let detail = "a rule for the subject requires a classification";
            return Err(violation(Code::ClassificationRequired, detail));
        }
        if let Some(label) = settings
            .required_labels
            .iter()
            .find(|label| !metadata.labels.contains(label))
        {
            let detail = format!("a required label is missing: {label}");
            return Err(violation(Code::RequiredLabelMissing, detail));
        }
        match (
            &metadata.mission_metadata,
            &settings.allowed_mission_metadata_keys,
        ) {
            (None, _) if settings.require_mission_metadata => {
                let detail = "a rule for the subject requires mission metadata";
                Err(violation(Code::MissionMetadataRequired, detail))
            }
            (Some(text), Some(allowed)) if !has_only_keys(text, allowed) => {
                let detail = "mission metadata has a key that a rule does not allow";
                Err(violation(Code::MissionMetadataKeyNotAllowed, detail))
            }
            (None | Some(_), _) => Ok(()),
        }
    }

    fn check_payload(
        &self,
        envelope: &Envelope,
        body: &JsonBody<'_>,
    ) -> Result<(), Box<Rejection>> {
        if self.settings.require_encrypted_payload {
            let code = ReasonCode::EncryptedPayloadRequired;
            require_payload(envelope, code)?;
            if let Err(why) = encrypted::check(body) {
                let detail = format!("a rule for the subject requires an encrypted payload: {why}");
                return Err(violation(code, detail));
            }
        }
        if let Some(limit) = self.settings.max_payload_bytes {
            // A delivery without the body states its size in a header, which the publisher may have
            // written.
            require_payload(envelope, ReasonCode::PayloadTooLarge)?;
            let size = envelope.payload.len();
            if size > limit {
                let detail =
                    format!("the payload has {size} bytes, the limit of a rule is {limit}");
                return Err(
                    violation(ReasonCode::PayloadTooLarge, detail).at(Position::Excess(limit))
                );
            }
        }
        Ok(())
    }

    fn check_mqtt(&self, envelope: &Envelope) -> Result<(), Box<Rejection>> {
        let Some(min_qos) = self.mqtt_qos else {
            return Ok(());
        };
        match envelope.mqtt().map(|mqtt| mqtt.qos) {
            Some(qos) if qos < min_qos => {
                let (qos, min_qos) = (qos.number(), min_qos.number());
                let detail =
                    format!("the message came with MQTT QoS {qos}, a rule asks for {min_qos}");
                Err(violation(ReasonCode::MqttQosTooLow, detail))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Checks `require_json` and `json_schema`. `tree` caches the parsed payload for later rules.
    fn check_json(
        &self,
        envelope: &Envelope,
        body: &JsonBody<'_>,
        tree: &mut Option<Value>,
    ) -> Result<(), Box<Rejection>> {
        if !self.settings.require_json && self.schema.is_none() {
            return Ok(());
        }
        require_payload(envelope, ReasonCode::PayloadNotJson)?;
        if !body.is_json() {
            let cause = body.why_not_json();
            let detail = format!("a rule for the subject requires strict JSON: {cause}");
            return Err(violation(ReasonCode::PayloadNotJson, detail).at(body.fault_position()));
        }
        let Some(schema) = &self.schema else {
            return Ok(());
        };
        // Strict JSON can always be read.
        let value =
            tree.get_or_insert_with(|| serde_json::from_slice(body.bytes()).unwrap_or_default());
        schema.check(value).map_err(|error| {
            violation(ReasonCode::SchemaViolation, error.to_string()).at(error.position())
        })
    }
}

/// Whether an object has no other top-level keys than these. `false` for a text that is not an
/// object.
fn has_only_keys(object: &str, allowed: &[String]) -> bool {
    let fields: Result<BTreeMap<String, IgnoredAny>, _> = serde_json::from_str(object);
    fields.is_ok_and(|fields| fields.keys().all(|key| allowed.contains(key)))
}

/// Rejects a message that was delivered without its payload, which a rule then cannot check.
fn require_payload(envelope: &Envelope, reason: ReasonCode) -> Result<(), Box<Rejection>> {
    match envelope.body {
        Body::Present => Ok(()),
        Body::Omitted { .. } | Body::Lost => {
            let detail =
                "a rule looks at the payload, and the durable consumer delivers headers only";
            Err(violation(reason, detail))
        }
    }
}

fn violation(reason: ReasonCode, detail: impl Into<String>) -> Box<Rejection> {
    Box::new(Rejection {
        stage: Stage::Policy,
        reason,
        error_type: ErrorType::PolicyViolation,
        detail: detail.into(),
        quote: None,
        position: None,
    })
}
