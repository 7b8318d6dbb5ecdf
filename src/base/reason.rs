//! Why a message was rejected: the closed set of reason codes.
//!
//! A code is a metric label, the `reason` field of a dead letter and a line in the troubleshooting guide. So its text
//! never changes after a release.

use crate::closed_set;

closed_set! {
    /// The check or step that rejected a message; the `stage` of a dead letter.
    pub enum Stage {
        /// The authenticity check.
        Authenticity = "authenticity",
        /// The size policy.
        Size = "size",
        /// The pre-sink policy.
        Policy = "policy",
        /// A rule of the transform.
        Transform = "transform",
        /// The sink refused the record.
        Sink = "sink",
        /// The delivery itself: too many attempts or deliveries.
        Delivery = "delivery",
    }
}

closed_set! {
    /// The class of a failure; the `error_type` of a dead letter. The names are those of nats-sinks, the program before jetsink,
    /// so that its tools can read them.
    pub enum ErrorType {
        /// The authenticity check or the policy rejected the message.
        PolicyViolation = "PolicyViolationError",
        /// The size policy rejected the message.
        SizePolicyViolation = "SizePolicyViolationError",
        /// The sink refused the record permanently.
        PermanentSink = "PermanentSinkError",
        /// The record could not be encoded.
        Serialization = "SerializationError",
        /// A metadata header is malformed.
        Validation = "ValidationError",
        /// All attempts of jetsink, or all deliveries of the server, were used up.
        AttemptsExhausted = "AttemptsExhaustedError",
        /// The message cannot be delivered, seems to crash the daemon, was terminated or is gone.
        UndeliverableMessage = "UndeliverableMessageError",
        /// A rule of the transform cannot be applied to the message.
        Transform = "TransformError",
    }
}

closed_set! {
    /// Why a message was rejected.
    pub enum ReasonCode {
        /// The rule asks for a signature and the algorithm header is missing or blank.
        AlgorithmHeaderMissing = "algorithm_header_missing",
        /// The message names another algorithm than its rule.
        AlgorithmMismatch = "algorithm_mismatch",
        /// The key id header is missing or blank.
        KeyIdHeaderMissing = "key_id_header_missing",
        /// No key of the rule has the id that the message names, or none was valid when the stream stored it.
        KeyIdMismatch = "key_id_mismatch",
        /// The signature header is missing or blank.
        SignatureHeaderMissing = "signature_header_missing",
        /// The signature is not strict base64, is too long, or does not match the message.
        SignatureInvalid = "signature_invalid",
        /// A header that the check needs occurs twice, or in two spellings.
        AuthenticityHeaderAmbiguous = "authenticity_header_ambiguous",
        /// No authenticity rule matches the subject, and unmatched subjects are rejected.
        SubjectNotCoveredByAuthenticityPolicy = "subject_not_covered_by_authenticity_policy",
        /// The payload, or the one that a transform makes, is above `size_policy.max_payload_bytes`.
        PayloadTooLarge = "payload_too_large",
        /// More headers than `size_policy.max_header_count`.
        HeaderCountTooLarge = "header_count_too_large",
        /// A header name is above `size_policy.max_header_name_bytes`.
        HeaderNameTooLarge = "header_name_too_large",
        /// A header value is above `size_policy.max_header_value_bytes`.
        HeaderValueTooLarge = "header_value_too_large",
        /// Names and values together are above `size_policy.max_headers_bytes`.
        HeadersTooLarge = "headers_too_large",
        /// More labels than `size_policy.max_label_count`.
        LabelCountTooLarge = "label_count_too_large",
        /// A label is above `size_policy.max_label_bytes`.
        LabelTooLarge = "label_too_large",
        /// The labels together are above `size_policy.max_labels_bytes`.
        LabelsTooLarge = "labels_too_large",
        /// Mission metadata is above `size_policy.max_mission_metadata_bytes`.
        MissionMetadataTooLarge = "mission_metadata_too_large",
        /// The mission metadata header is not a JSON object, or exceeds a limit of `json::Object` (size, levels, fields).
        MissionMetadataInvalid = "mission_metadata_invalid",
        /// The security labels header does not match the profile `nats-sinks.security-label.v1`.
        SecurityLabelsInvalid = "security_labels_invalid",
        /// A security label is not in its allow-list.
        SecurityLabelNotAllowed = "security_label_not_allowed",
        /// The record without its payload is above `size_policy.max_standard_metadata_bytes`.
        StandardMetadataTooLarge = "standard_metadata_too_large",
        /// The record is above `size_policy.max_normalized_record_bytes`.
        NormalizedRecordTooLarge = "normalized_record_too_large",
        /// A policy rule requires a priority.
        PriorityRequired = "priority_required",
        /// A policy rule requires a classification.
        ClassificationRequired = "classification_required",
        /// The message lacks a label that a policy rule requires.
        RequiredLabelMissing = "required_label_missing",
        /// A policy rule requires mission metadata.
        MissionMetadataRequired = "mission_metadata_required",
        /// Mission metadata has a key that a policy rule does not allow.
        MissionMetadataKeyNotAllowed = "mission_metadata_key_not_allowed",
        /// A policy rule requires an encrypted payload.
        EncryptedPayloadRequired = "encrypted_payload_required",
        /// The message came through MQTT with a lower QoS than a policy rule requires.
        MqttQosTooLow = "mqtt_qos_too_low",
        /// The payload does not fit the JSON Schema of a policy rule.
        SchemaViolation = "schema_violation",
        /// No policy rule matches the subject, and unmatched subjects are rejected.
        SubjectNotCoveredByPolicy = "subject_not_covered_by_policy",
        /// The `decode` of a transform cannot read the payload.
        DecodeFailed = "decode_failed",
        /// An expression of the transform has no result for the message.
        ExpressionFailed = "expression_failed",
        /// A path of the transform leads through a value of another type than it needs.
        PathMismatch = "path_mismatch",
        /// The `payload` of a transform has moved a hidden value to a path that its rule does not hide.
        MaskBypassed = "mask_bypassed",
        /// The body could not be encrypted: the random generator or the cipher has failed.
        EncryptionFailed = "encryption_failed",
        /// A policy rule, a transform or `payload_mode = "json_only"` asks for JSON and the payload is not strict JSON.
        PayloadNotJson = "payload_not_json",
        /// The sink cannot store the record, since its name would be too long.
        NameTooLong = "name_too_long",
        /// The sink refused this record.
        SinkRefused = "sink_refused",
        /// The record failed at least `delivery.max_attempts` times while other messages were stored.
        AttemptsExhausted = "attempts_exhausted",
        /// The message or its destination kept failing for `delivery.give_up_after` while other messages were stored.
        DestinationFailed = "destination_failed",
        /// The record failed, and the operator listed it in `delivery.dead_letter_sequences`.
        Abandoned = "abandoned",
        /// The message was delivered `delivery.crash_limit` times and never settled.
        SuspectedCrash = "suspected_crash",
        /// No client can receive the message: its header block or subject ends the connection.
        UndeliverableMessage = "undeliverable_message",
        /// The message is larger than the durable's `max_bytes`.
        MessageTooLarge = "message_too_large",
        /// The message has exceeded the durable's `max_deliver`, and nobody has settled it.
        DeliveriesExhausted = "deliveries_exhausted",
        /// Another client terminated the message.
        TerminatedElsewhere = "terminated_elsewhere",
        /// The message exceeded `max_deliver` or was terminated, and its body is gone. This is the record of the loss.
        MessageLost = "message_lost",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_distinct_and_fit_a_metric_label() {
        let mut texts: Vec<_> = ReasonCode::ALL.iter().map(|code| code.as_str()).collect();
        assert!(texts.iter().all(|text| {
            text.bytes()
                .all(|byte| byte.is_ascii_lowercase() || byte == b'_')
        }));
        texts.sort_unstable();
        texts.dedup();
        assert_eq!(texts.len(), ReasonCode::ALL.len());
    }
}
