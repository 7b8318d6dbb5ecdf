//! The settings of the pre-sink policy (`[pre_sink_policy]`).

use std::path::PathBuf;

use jetsink_base::subject::SubjectPattern;
use jetsink_base::value::{ByteSize, Checks};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::UnmatchedSubjectAction;

/// Whether there is a policy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    /// There is no policy. The daemon logs this at start.
    #[default]
    NotRequired,
    /// Messages are checked by these rules.
    Required(PolicySettings),
}

/// The rules of the policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicySettings {
    /// `mode = "warn"`: violations are counted and logged, and the messages pass.
    pub only_warns: bool,
    /// Whether messages without a rule pass. Otherwise they are rejected.
    pub allow_unmatched: bool,
    /// Every rule that matches the subject applies.
    pub rules: Vec<PolicyRule>,
}

/// Rules that a message must meet before it reaches the sink.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PolicyTable {
    /// Check messages against the rules; `true` by default if there are any.
    pub enabled: bool,
    /// `enforce` rejects a message that breaks a rule. `warn` counts and logs the violation, and
    /// still passes the message to the sink.
    pub(crate) mode: PolicyMode,
    /// What happens to a message that no rule covers.
    pub(crate) unmatched_subject_action: UnmatchedSubjectAction,
    /// What messages must meet, such as a `json_schema`. All rules that match the subject apply.
    #[schemars(extend("default" = []))]
    pub rules: Vec<PolicyRule>,
}

/// Whether a violation rejects the message, or is only counted and logged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PolicyMode {
    /// A violation rejects the message.
    #[default]
    Enforce,
    /// A violation is only counted and logged.
    Warn,
}

/// What is asked of the messages of some subjects.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PolicyRule {
    /// The subject pattern of the rule; `>` is every subject.
    pub subject: SubjectPattern,
    /// Messages must have a priority.
    pub require_priority: bool,
    /// Messages must have a classification.
    pub require_classification: bool,
    /// Messages must have each of these labels.
    pub required_labels: Vec<String>,
    /// Messages must have mission metadata.
    pub require_mission_metadata: bool,
    /// The only top-level keys that mission metadata may have. Example: `["origin", "unit"]`.
    pub allowed_mission_metadata_keys: Option<Vec<String>>,
    /// The payload must be an encrypted payload envelope.
    pub require_encrypted_payload: bool,
    /// The maximum size of the payload. At most `size_policy.max_payload_bytes`. Example: `"1 MiB"`.
    #[serde(with = "ByteSize")]
    pub max_payload_bytes: Option<usize>,
    /// The minimum QoS of a message that came through MQTT. Example: `1`.
    #[schemars(range(max = 2))]
    pub require_mqtt_qos: Option<u8>,
    /// The payload must be strict JSON.
    pub require_json: bool,
    /// A file with a JSON Schema that the payload must match. It must not refer to other documents. It
    /// is read at startup and on SIGHUP. Example: `"/etc/jetsink/order.schema.json"`.
    pub json_schema: Option<PathBuf>,
}

impl Default for PolicyRule {
    fn default() -> Self {
        Self::new(SubjectPattern::everything())
    }
}

impl PolicyRule {
    /// A rule for these subjects that requires nothing.
    #[must_use]
    pub const fn new(subject: SubjectPattern) -> Self {
        Self {
            subject,
            require_priority: false,
            require_classification: false,
            required_labels: Vec::new(),
            require_mission_metadata: false,
            allowed_mission_metadata_keys: None,
            require_encrypted_payload: false,
            max_payload_bytes: None,
            require_mqtt_qos: None,
            require_json: false,
            json_schema: None,
        }
    }

    /// Returns the name of each setting that needs the payload, and whether this rule sets it.
    #[must_use]
    pub const fn of_bodies(&self) -> [(&'static str, bool); 4] {
        [
            ("require_encrypted_payload", self.require_encrypted_payload),
            ("max_payload_bytes", self.max_payload_bytes.is_some()),
            ("require_json", self.require_json),
            ("json_schema", self.json_schema.is_some()),
        ]
    }

    fn check_values(&self, path: &str, checks: &mut Checks<'_>) {
        let require_mqtt_qos = self.require_mqtt_qos.filter(|least| *least > 0);
        // A rule without requirements would let all messages of its subjects pass, even where
        // unmatched ones are rejected.
        checks.require(
            Self { require_mqtt_qos, ..self.clone() } != Self::new(self.subject.clone()),
            &[path],
            "the rule asks for nothing: it would let every message of its subjects pass",
            "add a check such as require_json = true; to let these messages pass unchecked, remove the rule and set \
             pre_sink_policy.unmatched_subject_action = \"allow\"",
        );
        for (index, label) in self.required_labels.iter().enumerate() {
            let key = format!("{path}.required_labels[{index}]");
            checks.trimmed(&key, label);
            checks.require(
                !label.contains(';'),
                &[&key],
                "holds a semicolon, which separates labels: it could never match",
                "write one label in each text",
            );
        }
    }
}

impl PolicyTable {
    /// Reports invalid values to `checks`, and returns the policy.
    pub fn read(&self, checks: &mut Checks<'_>) -> Policy {
        checks.switch(self.enabled, !self.rules.is_empty());
        for (index, rule) in self.rules.iter().enumerate() {
            rule.check_values(&format!("rules[{index}]"), checks);
        }
        if !self.enabled {
            return Policy::NotRequired;
        }
        let only_warns = self.mode == PolicyMode::Warn;
        if only_warns {
            checks.warn(
                "pre_sink_policy.mode = \"warn\": messages that break the policy are counted and logged, and reach the sink",
            );
        }
        let allow_unmatched = self.unmatched_subject_action == UnmatchedSubjectAction::Allow;
        Policy::Required(PolicySettings {
            only_warns,
            allow_unmatched,
            rules: self.rules.clone(),
        })
    }
}
