//! The combined settings of the stages that a message passes before the sink, the size limits
//! (`[size_policy]`), and the search for rules that an earlier rule shadows.

use jetsink_base::subject::SubjectPattern;
use jetsink_base::value::{ByteSize, Checks};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::authenticity::Authenticity;
use super::encryption::EncryptionSettings;
use super::metadata::MetadataSettings;
use super::policy::Policy;
use super::transform::TransformSettings;

/// Limits of sizes. A value above its limit is a violation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SizeLimits {
    /// The size of the payload.
    #[serde(with = "ByteSize")]
    pub max_payload_bytes: usize,
    /// The number of header lines.
    pub max_header_count: usize,
    /// The size of one header name.
    #[serde(with = "ByteSize")]
    pub max_header_name_bytes: usize,
    /// The size of one header value.
    #[serde(with = "ByteSize")]
    pub max_header_value_bytes: usize,
    /// The total size of all header names and values.
    #[serde(with = "ByteSize")]
    pub max_headers_bytes: usize,
    /// The number of labels.
    pub max_label_count: usize,
    /// The size of one label.
    #[serde(with = "ByteSize")]
    pub max_label_bytes: usize,
    /// The total size of all labels.
    #[serde(with = "ByteSize")]
    pub max_labels_bytes: usize,
    /// The size of the mission metadata as compact JSON.
    #[serde(with = "ByteSize")]
    pub max_mission_metadata_bytes: usize,
    /// The size of the record without its payload.
    #[serde(with = "ByteSize")]
    pub max_standard_metadata_bytes: usize,
    /// The size of the whole record.
    #[serde(with = "ByteSize")]
    pub max_normalized_record_bytes: usize,
    /// The highest allowed value of `delivery.batch_size`.
    #[schemars(range(min = 1))]
    pub max_batch_messages: usize,
}

impl SizeLimits {
    /// Finds limits that do not fit together.
    pub fn check_values(&self, checks: &mut Checks<'_>) {
        let headers = ("max_headers_bytes", self.max_headers_bytes);
        let labels = ("max_labels_bytes", self.max_labels_bytes);
        let record = (
            "max_normalized_record_bytes",
            self.max_normalized_record_bytes,
        );
        for ((whole, whole_limit), (part, part_limit)) in [
            (
                headers,
                ("max_header_name_bytes", self.max_header_name_bytes),
            ),
            (
                headers,
                ("max_header_value_bytes", self.max_header_value_bytes),
            ),
            (labels, ("max_label_bytes", self.max_label_bytes)),
            (record, ("max_payload_bytes", self.max_payload_bytes)),
        ] {
            if whole_limit < part_limit {
                checks.refuse_together(
                    &[whole, part],
                    format!(
                        "the total limit ({}) is below {part} ({}), which limits only a part of that total",
                        ByteSize::of(whole_limit),
                        ByteSize::of(part_limit)
                    ),
                    format!("raise {whole}, or lower {part}"),
                );
            }
        }
    }
}

impl Default for SizeLimits {
    fn default() -> Self {
        Self {
            max_payload_bytes: 16 << 20,
            max_header_count: 128,
            max_header_name_bytes: 256,
            max_header_value_bytes: 8192,
            max_headers_bytes: 65_536,
            max_label_count: 64,
            max_label_bytes: 128,
            max_labels_bytes: 4096,
            max_mission_metadata_bytes: 8192,
            max_standard_metadata_bytes: 262_144,
            max_normalized_record_bytes: 20 << 20,
            max_batch_messages: 100_000,
        }
    }
}

/// The settings of all stages before the sink.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GateSettings {
    /// The first check.
    pub authenticity: Authenticity,
    /// The second check.
    pub size: SizeLimits,
    /// The third check.
    pub policy: Policy,
    /// Where the metadata comes from.
    pub metadata: MetadataSettings,
    /// The rules that skip or change messages after the checks.
    pub transform: TransformSettings,
    /// The last stage.
    pub encryption: EncryptionSettings,
}

/// What happens to a message that no rule covers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum UnmatchedSubjectAction {
    /// jetsink rejects the message.
    #[default]
    Reject,
    /// The message passes.
    Allow,
}

/// Warns about rules that never apply, because an earlier rule covers their subjects.
pub(super) fn warn_of_unreachable<'a>(
    subjects: impl Iterator<Item = &'a SubjectPattern>,
    checks: &mut Checks<'_>,
) {
    let subjects: Vec<_> = subjects.collect();
    for (index, subject) in subjects.iter().enumerate() {
        let mut earlier = subjects.iter().take(index).enumerate();
        if let Some((before, wider)) = earlier.find(|(_, before)| before.covers(subject)) {
            let (rule, before) = (
                checks.path_of(&format!("rules[{index}]")),
                checks.path_of(&format!("rules[{before}]")),
            );
            checks.warn(format!(
                "{rule} (subject {subject}) is never reached: {before} (subject {wider}) comes first and covers its subjects"
            ));
        }
    }
}

/// Like [`warn_of_unreachable`], but reports an error. Used for rules that mask or encrypt, where
/// an unreachable rule would expose data. Each subject comes with whether its rule has a condition,
/// which lets messages pass to later rules.
pub(super) fn refuse_unreachable<'a>(
    subjects: impl Iterator<Item = (&'a SubjectPattern, bool)>,
    remedy: &str,
    checks: &mut Checks<'_>,
) {
    let subjects: Vec<_> = subjects.collect();
    for (index, (subject, _)) in subjects.iter().enumerate() {
        let mut earlier = subjects.iter().take(index);
        if let Some(wider) =
            earlier.position(|(other, has_condition)| !has_condition && other.covers(subject))
        {
            checks.refuse_together(
                &[
                    &format!("rules[{index}].subject"),
                    &format!("rules[{wider}].subject"),
                ],
                format!(
                    "this rule is never reached: rules[{wider}] covers its subjects, and only the first rule that matches applies"
                ),
                remedy,
            );
        }
    }
}
