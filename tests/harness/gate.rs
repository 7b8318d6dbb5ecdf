//! A configuration with every kind of check.

use super::{Rig, Settings};

/// The rules for each subject.
const GATE: &str = r#"
    [message_authenticity]
    enabled = true
    unmatched_subject_action = "reject"
    [[message_authenticity.rules]]
    subject = "src.signed.>"
    algorithm = "hmac-sha256"
    key_id = "k1"
    key_env = "TEST_SIGNING_KEY"
    [[message_authenticity.rules]]
    subject = "src.open.>"
    enabled = false

    [security_labels]
    enabled = true
    allowed_classifications = ["open"]

    [size_policy]
    max_payload_bytes = "2000 B"
    max_header_count = 8
    max_header_name_bytes = "64 B"
    max_header_value_bytes = "400 B"
    max_headers_bytes = "1000 B"
    max_label_count = 4
    max_label_bytes = "30 B"
    max_labels_bytes = "60 B"
    max_mission_metadata_bytes = "100 B"
    max_standard_metadata_bytes = "3800 B"
    max_normalized_record_bytes = "4500 B"

    [pre_sink_policy]
    enabled = true
    unmatched_subject_action = "reject"
    [[pre_sink_policy.rules]]
    subject = "src.open.plain"
    max_payload_bytes = "1990 B"
    [[pre_sink_policy.rules]]
    subject = "src.open.priority"
    require_priority = true
    [[pre_sink_policy.rules]]
    subject = "src.open.classification"
    require_classification = true
    [[pre_sink_policy.rules]]
    subject = "src.open.labels"
    required_labels = ["audit"]
    [[pre_sink_policy.rules]]
    subject = "src.open.mission"
    require_mission_metadata = true
    allowed_mission_metadata_keys = ["name"]
    [[pre_sink_policy.rules]]
    subject = "src.open.encrypted"
    require_encrypted_payload = true
    [[pre_sink_policy.rules]]
    subject = "src.open.mqtt"
    require_mqtt_qos = 1
    [[pre_sink_policy.rules]]
    subject = "src.open.schema"
    require_json = true
    json_schema = "@SCHEMA@"
"#;

/// The daemon's settings with the rules of [`GATE`]. The daemon needs `TEST_SIGNING_KEY` in its environment.
pub fn gate_settings(rig: &Rig) -> Settings {
    let schema = rig.folder().join("order.schema.json");
    std::fs::write(
        &schema,
        r#"{"type":"object","properties":{"id":{"type":"integer"}},"required":["id"]}"#,
    )
    .unwrap();
    let mut settings = rig.settings();
    settings.merge(&Settings::parse(
        &GATE.replace("@SCHEMA@", schema.to_str().unwrap()),
    ));
    settings
}
