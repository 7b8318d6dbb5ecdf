//! Why the rules of a policy cannot be used.

use std::path::PathBuf;

use super::schema::SchemaError;

/// Why the rules of a policy cannot be used. Rules are counted from 0, in the order of the file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PolicyError {
    /// No message can have this label, so every message would be rejected.
    #[error(
        "pre_sink_policy.rules[{rule}].required_labels: no message can carry the label {label:?}; labels are split on \
         `;` and trimmed: give each one by itself, without white space around it"
    )]
    Label {
        /// The rule.
        rule: usize,
        /// The label.
        label: String,
    },
    /// MQTT has the levels 0 to 2.
    #[error("pre_sink_policy.rules[{rule}].require_mqtt_qos: MQTT has no QoS {qos}; set 0, 1 or 2")]
    MqttQos {
        /// The index of the rule.
        rule: usize,
        /// The configured level.
        qos: u8,
    },
    /// The schema of a rule.
    #[error("pre_sink_policy.rules[{rule}].json_schema: {} cannot be used", path.display())]
    Schema {
        /// The rule.
        rule: usize,
        /// The file.
        path: PathBuf,
        /// The cause.
        source: SchemaError,
    },
}
