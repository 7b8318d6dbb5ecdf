//! The settings for metadata (`[message_metadata]`, `[security_labels]`).
//!
//! Metadata is the priority, classification, labels, mission metadata (a free-form JSON object) and
//! security labels of a message. These settings name the header of each field, and give values for
//! messages without that header.

use jetsink_base::json::JsonError;
use jetsink_base::subject::SubjectPattern;
use jetsink_base::value::{ByteSize, Checks, HeaderName, JsonObject, TextOrNothing};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use super::security_labels::SecurityLabelFields;
use super::{labels, mission};
use crate::settings::warn_of_unreachable;

/// Bytes of mission metadata, and by default of security labels, as they are received.
pub(crate) const MAX_DOCUMENT_BYTES: usize = 8192;

/// Where metadata comes from: its header; else the first rule for the subject that sets the field; else the default. A blank
/// header means that there is no value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MetadataSettings {
    /// Names of the headers.
    #[serde(flatten)]
    pub headers: MetadataHeaders,
    /// Values for messages without the header. For each field, the first rule that matches the
    /// subject and sets the field applies.
    #[schemars(extend("default" = []))]
    pub rules: Vec<MetadataRule>,
    /// Values where no rule sets a field.
    #[serde(flatten, deserialize_with = "DefaultKeys::values")]
    #[schemars(with = "DefaultKeys")]
    pub defaults: MetadataValues,
    /// Security labels; `None` if the section is off, so that their header is plain data.
    #[serde(skip)]
    pub security_labels: Option<SecurityLabelSettings>,
}

/// Names of the metadata headers. Upper and lower case are the same.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MetadataHeaders {
    /// The header with the priority.
    #[serde(rename = "priority_header")]
    #[schemars(with = "HeaderName")]
    pub priority: String,
    /// The header with the classification.
    #[serde(rename = "classification_header")]
    #[schemars(with = "HeaderName")]
    pub classification: String,
    /// The header with the labels, separated by `;`.
    #[serde(rename = "labels_header")]
    #[schemars(with = "HeaderName")]
    pub labels: String,
    /// The header with the mission metadata, a JSON object.
    #[serde(rename = "mission_metadata_header")]
    #[schemars(with = "HeaderName")]
    pub mission_metadata: String,
}

impl MetadataHeaders {
    pub fn contains(&self, name: &str) -> bool {
        let names = [
            &self.priority,
            &self.classification,
            &self.labels,
            &self.mission_metadata,
        ];
        names.iter().any(|own| own.eq_ignore_ascii_case(name))
    }
}

impl Default for MetadataHeaders {
    fn default() -> Self {
        Self {
            priority: "Nats-Sinks-Priority".into(),
            classification: "Nats-Sinks-Classification".into(),
            labels: "Nats-Sinks-Labels".into(),
            mission_metadata: "Nats-Sinks-Mission-Metadata".into(),
        }
    }
}

/// Metadata of the messages of some subjects.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct MetadataRule {
    /// The subject pattern of the rule; `>` is every subject. Example: `"orders.urgent.>"`.
    pub subject: SubjectPattern,
    /// The values.
    #[serde(flatten)]
    pub values: MetadataValues,
}

/// Values that a rule or the defaults set. The outer `None` means *not set here*, and `Some(None)` means *explicitly no value*.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MetadataValues {
    /// The priority; a blank string means none. Example: `"high"`.
    #[schemars(with = "TextOrNothing")]
    pub priority: Option<Option<String>>,
    /// The classification; a blank string means none. Example: `"restricted"`.
    #[schemars(with = "TextOrNothing")]
    pub classification: Option<Option<String>>,
    /// The labels; an empty list means none. Example: `["orders", "urgent"]`.
    pub labels: Option<Vec<String>>,
    /// The mission metadata; a blank string means none. Example: `'{"origin": "orders"}'`.
    #[schemars(with = "JsonObject")]
    pub mission_metadata: Option<Option<String>>,
}

/// The defaults as they are written.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct DefaultKeys {
    /// The priority if no header or rule gives one. Example: `"routine"`.
    #[schemars(with = "TextOrNothing")]
    default_priority: Option<Option<String>>,
    /// The classification if no header or rule gives one. Example: `"internal"`.
    #[schemars(with = "TextOrNothing")]
    default_classification: Option<Option<String>>,
    /// The labels if no header or rule gives them. Example: `["unreviewed"]`.
    default_labels: Option<Vec<String>>,
    /// The mission metadata if no header or rule gives it. Example: `'{"origin": "unknown"}'`.
    #[schemars(with = "JsonObject")]
    default_mission_metadata: Option<Option<String>>,
}

impl DefaultKeys {
    fn values<'de, D: Deserializer<'de>>(deserializer: D) -> Result<MetadataValues, D::Error> {
        Self::deserialize(deserializer).map(|keys| MetadataValues {
            priority: keys.default_priority,
            classification: keys.default_classification,
            labels: keys.default_labels,
            mission_metadata: keys.default_mission_metadata,
        })
    }
}

impl MetadataSettings {
    /// Reports invalid values to `checks`, and normalizes the others like the values of headers.
    pub fn check_values(&mut self, checks: &mut Checks<'_>) {
        self.defaults.check_values("default_", checks);
        for (index, rule) in self.rules.iter_mut().enumerate() {
            let path = format!("rules[{index}]");
            checks.require(
                rule.values != MetadataValues::default(),
                &[&path],
                "the rule sets nothing",
                "set priority, classification, labels or mission_metadata, or remove the rule",
            );
            rule.values.check_values(&format!("{path}."), checks);
        }
    }
}

/// Reads values of the configuration, with the functions that read the headers of messages.
impl MetadataValues {
    fn check_values(&mut self, prefix: &str, checks: &mut Checks<'_>) {
        for text in [&mut self.priority, &mut self.classification]
            .into_iter()
            .flatten()
        {
            *text = text.take().and_then(|text| Self::text_of(&text));
        }
        if let Some(labels) = &mut self.labels {
            *labels = Self::labels_of(labels.iter().map(String::as_str));
        }
        if let Some(Some(text)) = &self.mission_metadata {
            match Self::mission_metadata_of(text) {
                Ok(read) => self.mission_metadata = Some(read),
                Err(error) => checks.refuse(
                    &format!("{prefix}mission_metadata"),
                    error.to_string(),
                    "write one JSON object as text, '{\"unit\": \"7\"}' for instance",
                ),
            }
        }
    }

    /// A priority or a classification, trimmed; `None` where it is blank.
    #[must_use]
    pub(crate) fn text_of(text: &str) -> Option<String> {
        labels::text(text)
    }

    /// Labels: each text is split on `;` and trimmed. Blanks and duplicates are dropped.
    #[must_use]
    pub(crate) fn labels_of<'a>(texts: impl IntoIterator<Item = &'a str>) -> Vec<String> {
        labels::unique(texts.into_iter().flat_map(|text| text.split(';')))
    }

    /// Mission metadata: one JSON object as text, in its canonical spelling; `None` where the text
    /// is blank.
    ///
    /// # Errors
    /// The text is not a JSON object within the limits.
    pub(crate) fn mission_metadata_of(text: &str) -> Result<Option<String>, MetadataError> {
        mission::read(text.as_bytes())
    }
}

/// Why a value cannot be metadata. The text never quotes the value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataError {
    /// A header occurs more than once, with different values.
    #[error("{field}: the header is there more than once, with different values")]
    Ambiguous {
        /// Which metadata.
        field: &'static str,
    },
    /// A header is not text.
    #[error("{field}: it is not UTF-8 text")]
    NotText {
        /// Which metadata.
        field: &'static str,
    },
    /// Mission metadata is not a JSON object within the limits.
    #[error("mission metadata: {0}")]
    MissionMetadata(JsonError),
    /// Security labels are not a JSON object within the limits.
    #[error("security labels: {0}")]
    SecurityLabels(JsonError),
    /// Security labels break a rule of their profile.
    #[error("security labels: {field} {fault}")]
    Profile {
        /// The field, or `a field` for an unknown one.
        field: &'static str,
        /// What is wrong with it.
        fault: &'static str,
    },
    /// A security label that is not in its allow-list.
    #[error("security labels: {field} is not one of the allowed values")]
    NotAllowed {
        /// The field.
        field: &'static str,
    },
}

/// Security labels, profile `nats-sinks.security-label.v1`: from a header, else from the first rule for the subject, else the
/// default.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SecurityLabelTable {
    /// Read security labels; `true` by default if there are rules. With `false`, the labels header
    /// is an ordinary header.
    pub enabled: bool,
    /// What is read.
    #[serde(flatten)]
    pub settings: SecurityLabelSettings,
}

/// Where security labels come from, and what they may be.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SecurityLabelSettings {
    /// The header with the security labels.
    #[schemars(with = "HeaderName")]
    pub header: String,
    /// Labels for messages without the header. The first rule that matches the subject applies.
    #[schemars(extend("default" = []))]
    pub rules: Vec<SecurityLabelRule>,
    /// The labels if no header or rule gives them. Example: `'{"classification": "internal"}'`.
    #[schemars(with = "JsonObject")]
    pub default: Option<String>,
    /// An empty list allows everything.
    #[serde(flatten)]
    pub allowed: AllowedLabels,
    /// The maximum size of the header's value.
    #[serde(with = "ByteSize")]
    pub max_bytes: usize,
}

/// Security labels of the messages of some subjects.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct SecurityLabelRule {
    /// The subject pattern of the rule; `>` is every subject. Example: `"orders.abroad.>"`.
    pub subject: SubjectPattern,
    /// The labels as a JSON object; a blank string means none.
    /// Example: `'{"classification": "restricted", "releasability": ["DE", "FR"]}'`.
    #[schemars(with = "JsonObject")]
    pub profile: Option<String>,
}

impl Default for SecurityLabelSettings {
    fn default() -> Self {
        Self {
            header: "Nats-Sinks-Security-Labels".into(),
            rules: Vec::new(),
            default: None,
            allowed: AllowedLabels::default(),
            max_bytes: MAX_DOCUMENT_BYTES,
        }
    }
}

/// What the labels may be; an empty list allows everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AllowedLabels {
    /// The allowed values of `priority`; empty allows all.
    #[serde(rename = "allowed_priorities")]
    pub priorities: Vec<String>,
    /// The allowed values of `classification`; empty allows all.
    #[serde(rename = "allowed_classifications")]
    pub classifications: Vec<String>,
    /// The allowed members of `releasability`; empty allows all.
    #[serde(rename = "allowed_releasability")]
    pub releasability: Vec<String>,
    /// The allowed members of `handling_caveats`; empty allows all.
    #[serde(rename = "allowed_handling_caveats")]
    pub handling_caveats: Vec<String>,
    /// The allowed values of `retention_category`; empty allows all.
    #[serde(rename = "allowed_retention_categories")]
    pub retention_categories: Vec<String>,
}

impl SecurityLabelTable {
    /// Validates the section, and returns its settings. Returns `None` if the section is off.
    pub fn read(&self, checks: &mut Checks<'_>) -> Option<SecurityLabelSettings> {
        let settings = &self.settings;
        let allowed = settings.allowed.lists();
        if !self.enabled && !settings.rules.is_empty() {
            checks.switch(false, true);
            return None;
        }
        if !self.enabled {
            let others = [("default", settings.default.is_some())];
            let lists = allowed.map(|(key, texts)| (key, !texts.is_empty()));
            for (key, _) in lists
                .into_iter()
                .chain(others)
                .filter(|(_, is_set)| *is_set)
            {
                checks.refuse_together(
                    &[key, "enabled"],
                    "is set, but has no effect while security_labels is off",
                    "set security_labels.enabled = true, or remove it",
                );
            }
            return None;
        }
        for (key, texts) in allowed {
            for (index, text) in texts.iter().enumerate() {
                checks.trimmed(&format!("{key}[{index}]"), text);
            }
        }
        let valid_sizes = "{}".len()..=1 << 20;
        checks.require(
            valid_sizes.contains(&settings.max_bytes),
            &["max_bytes"],
            "is out of range",
            "write a size from \"2 B\" to \"1 MiB\"",
        );
        let mut settings = settings.clone();
        settings.default = self.profile("default", settings.default.as_ref(), checks);
        for (index, rule) in settings.rules.iter_mut().enumerate() {
            rule.profile = self.profile(
                &format!("rules[{index}].profile"),
                rule.profile.as_ref(),
                checks,
            );
        }
        warn_of_unreachable(settings.rules.iter().map(|rule| &rule.subject), checks);
        Some(settings)
    }

    /// Returns the labels of the setting `key` as canonical JSON, or reports their error to
    /// `checks`.
    fn profile(&self, key: &str, text: Option<&String>, checks: &mut Checks<'_>) -> Option<String> {
        self.settings.profile_of(text?).unwrap_or_else(|error| {
            checks.refuse_together(
                &[key, "max_bytes"],
                error.to_string(),
                "write labels of the profile nats-sinks.security-label.v1",
            );
            None
        })
    }
}

impl SecurityLabelSettings {
    /// Reads the security labels of a rule or of the default, and returns them in canonical
    /// spelling. A blank text means no labels. Missing fields are filled later from the metadata of
    /// each message. `header`, `rules` and `default` are not used.
    ///
    /// # Errors
    /// The text does not match the profile, or has a value that is not allowed.
    pub fn profile_of(&self, text: &str) -> Result<Option<String>, MetadataError> {
        let profile = SecurityLabelFields::read(text.as_bytes(), self.max_bytes, &self.allowed)?;
        Ok(profile.map(|profile| profile.text()))
    }
}

impl AllowedLabels {
    const fn lists(&self) -> [(&'static str, &Vec<String>); 5] {
        [
            ("allowed_priorities", &self.priorities),
            ("allowed_classifications", &self.classifications),
            ("allowed_releasability", &self.releasability),
            ("allowed_handling_caveats", &self.handling_caveats),
            ("allowed_retention_categories", &self.retention_categories),
        ]
    }
}
