//! Parses, validates and normalizes security labels: a JSON object that says how a message must be
//! handled, such as its classification and owner. The *profile* `nats-sinks.security-label.v1`
//! defines the fields. The *normal form* is canonical JSON with all text and list fields present.

use std::collections::BTreeMap;

use jetsink_base::json::Object;
use jetsink_message::envelope::Metadata;

use super::labels;
use super::mission::document;
use super::settings::{AllowedLabels, MetadataError};

/// The value of the field `profile` in security labels.
const PROFILE: &str = "nats-sinks.security-label.v1";
/// Characters of a text, and of each text in a list.
const MAX_CHARACTERS: usize = 512;
/// Texts in a list.
const MAX_TEXTS: usize = 128;

/// The fields that are texts, besides the profile name.
const TEXT_FIELDS: [&str; 6] = [
    "priority",
    "classification",
    "owner",
    "originator",
    "policy_id",
    "retention_category",
];
/// The fields that are lists of texts.
const LIST_FIELDS: [&str; 3] = ["labels", "releasability", "handling_caveats"];

/// Security labels from a header, a rule or the default.
pub(super) struct SecurityLabelFields {
    /// The fields that are set. A field of [`TEXT_FIELDS`] has one text, or no text if it was set
    /// to nothing.
    fields: BTreeMap<&'static str, Vec<String>>,
    /// The free-form object `extensions`, as canonical JSON.
    extensions: Option<String>,
}

impl SecurityLabelFields {
    /// Reads security labels. A blank value means that there are none.
    ///
    /// # Errors
    /// They do not match the profile, or have a value that is not allowed.
    pub(super) fn read(
        value: &[u8],
        max_bytes: usize,
        allowed: &AllowedLabels,
    ) -> Result<Option<Self>, MetadataError> {
        let document = document(value, max_bytes).map_err(MetadataError::SecurityLabels)?;
        let Some(document) = document else {
            return Ok(None);
        };
        let mut profile = Self {
            fields: BTreeMap::new(),
            extensions: None,
        };
        for (name, json) in document.iter() {
            if let Some(field) = TEXT_FIELDS.into_iter().find(|known| *known == name) {
                profile
                    .fields
                    .insert(field, Vec::from_iter(text_of(field, json)?));
            } else if let Some(field) = LIST_FIELDS.into_iter().find(|known| *known == name) {
                profile.fields.insert(field, list_of(field, json)?);
            } else if name == "profile" {
                if text_of("profile", json)?.is_some_and(|name| name != PROFILE) {
                    return Err(fault("profile", "is not nats-sinks.security-label.v1"));
                }
            } else if name != "extensions" {
                return Err(fault("a field", "is not known to the profile"));
            } else if json.starts_with('{') {
                profile.extensions = Some(json.to_owned());
            } else if json != "null" {
                return Err(fault("extensions", "is not an object"));
            }
        }
        profile.check_allowed(allowed)?;
        Ok(Some(profile))
    }

    /// Checks the fields against the configured allow-lists. An empty list allows every value.
    fn check_allowed(&self, allowed: &AllowedLabels) -> Result<(), MetadataError> {
        for (field, allowed) in [
            ("priority", &allowed.priorities),
            ("classification", &allowed.classifications),
            ("releasability", &allowed.releasability),
            ("handling_caveats", &allowed.handling_caveats),
            ("retention_category", &allowed.retention_categories),
        ] {
            let mut texts = self.fields.get(field).into_iter().flatten();
            if !allowed.is_empty() && !texts.all(|text| allowed.contains(text)) {
                return Err(MetadataError::NotAllowed { field });
            }
        }
        Ok(())
    }

    /// The security labels of one message in their normal form. Missing fields are filled from its
    /// metadata.
    ///
    /// # Errors
    /// A value from the metadata does not fit the profile, or is not allowed.
    pub(super) fn complete(
        mut self,
        metadata: &Metadata,
        allowed: &AllowedLabels,
    ) -> Result<String, MetadataError> {
        for (field, texts) in [
            ("priority", metadata.priority.as_slice()),
            ("classification", metadata.classification.as_slice()),
            ("labels", &metadata.labels),
        ] {
            if !self.fields.contains_key(field) {
                check_texts(field, texts)?;
                self.fields.insert(field, texts.to_vec());
            }
        }
        self.check_allowed(allowed)?;
        for field in TEXT_FIELDS.into_iter().chain(LIST_FIELDS) {
            self.fields.entry(field).or_default();
        }
        Ok(self.text())
    }

    /// Returns the fields that are set as canonical JSON, which [`Self::read`] can parse again.
    pub(super) fn text(&self) -> String {
        let fields = self.fields.iter().map(|(field, texts)| {
            let json = if LIST_FIELDS.contains(field) {
                serde_json::to_string(texts)
            } else {
                serde_json::to_string(&texts.first())
            };
            // Writing into memory cannot fail.
            ((*field).to_owned(), json.unwrap_or_default())
        });
        let extensions = self
            .extensions
            .iter()
            .map(|json| ("extensions".to_owned(), json.clone()));
        let profile = ("profile".to_owned(), format!("\"{PROFILE}\""));
        fields
            .chain(extensions)
            .chain([profile])
            .collect::<Object>()
            .canonical()
    }
}

const fn fault(field: &'static str, fault: &'static str) -> MetadataError {
    MetadataError::Profile { field, fault }
}

/// Parses and trims a text field. Returns `None` if the field is null or blank.
fn text_of(field: &'static str, json: &str) -> Result<Option<String>, MetadataError> {
    let text: Option<String> =
        serde_json::from_str(json).map_err(|_| fault(field, "is not a text"))?;
    let text = text.as_deref().and_then(labels::text);
    check_texts(field, text.as_slice())?;
    Ok(text)
}

/// Parses a list field: an array of strings, or one string that is split on `;`.
fn list_of(field: &'static str, json: &str) -> Result<Vec<String>, MetadataError> {
    let texts = if json.starts_with('[') {
        let texts: Result<Vec<String>, _> = serde_json::from_str(json);
        let texts = texts.map_err(|_| fault(field, "has an entry that is not a text"))?;
        labels::unique(texts.iter().map(String::as_str))
    } else {
        let text: Result<Option<String>, _> = serde_json::from_str(json);
        let text = text.map_err(|_| fault(field, "is neither a text nor an array of texts"))?;
        labels::unique(text.unwrap_or_default().split(';'))
    };
    check_texts(field, &texts)?;
    Ok(texts)
}

fn check_texts(field: &'static str, texts: &[String]) -> Result<(), MetadataError> {
    if texts.len() > MAX_TEXTS {
        return Err(fault(field, "has more than 128 entries"));
    }
    if texts.iter().any(|text| text.contains(['\0', '\r', '\n'])) {
        return Err(fault(field, "holds NUL or a line break"));
    }
    if texts
        .iter()
        .any(|text| text.chars().count() > MAX_CHARACTERS)
    {
        return Err(fault(field, "has more than 512 characters"));
    }
    Ok(())
}
