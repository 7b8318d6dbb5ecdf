//! Reads a message's metadata: its priority, classification, labels, mission metadata and security
//! labels (docs/reference/formats.md#metadata). Each field comes from its header, else from a rule
//! for the subject, else from the default.
//!
//! Header names are case-insensitive. A blank header means that there is *no* value. A header that
//! occurs again with another value is malformed, since another reader could use the value that was
//! not checked.
//!
//! Reading never fails. A malformed field is left empty, and a later check rejects the message.

mod labels;
mod mission;
mod security_labels;
mod settings;

use std::sync::Arc;

use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
use jetsink_delivery::Rejection;
use jetsink_message::envelope::{Envelope, Headers, Metadata, SharedMetadata};

use self::security_labels::SecurityLabelFields;
pub use settings::AllowedLabels;
pub use settings::{
    MetadataError, MetadataHeaders, MetadataSettings, MetadataValues, SecurityLabelSettings,
    SecurityLabelTable,
};
pub use settings::{MetadataRule, SecurityLabelRule};

const SECURITY_LABELS: &str = "security labels";

/// The metadata of one message, with the first problem in its headers.
#[derive(Debug)]
pub(super) struct ParsedMetadata {
    /// The metadata, without malformed fields.
    pub(super) metadata: SharedMetadata,
    /// The rejection for the first malformed header. The size check returns it, or the authenticity
    /// check if the field is signed.
    pub(super) malformed: Option<Box<Rejection>>,
    pub(super) has_labels_header: bool,
}

#[derive(Clone, Debug)]
pub(super) struct MetadataReader {
    settings: Arc<MetadataSettings>,
    /// No rule, default or profile gives metadata to a message without headers.
    needs_headers: bool,
}

impl MetadataReader {
    pub(super) fn new(settings: MetadataSettings) -> Self {
        Self {
            needs_headers: settings.rules.is_empty()
                && settings.defaults == MetadataValues::default()
                && settings.security_labels.is_none(),
            settings: Arc::new(settings),
        }
    }

    pub(super) fn headers(&self) -> &MetadataHeaders {
        &self.settings.headers
    }

    pub(super) fn read(&self, envelope: &Envelope) -> ParsedMetadata {
        if self.needs_headers && envelope.headers.is_empty() {
            return ParsedMetadata {
                metadata: SharedMetadata::NONE,
                malformed: None,
                has_labels_header: false,
            };
        }
        let names = &self.settings.headers;
        let mut fields = MetadataFieldReader {
            settings: &self.settings,
            envelope,
            fault: None,
        };
        let mut metadata = Metadata {
            priority: fields.read(
                (&names.priority, "priority"),
                |value| text("priority", value).map(labels::text),
                |values| &values.priority,
            ),
            classification: fields.read(
                (&names.classification, "classification"),
                |value| text("classification", value).map(labels::text),
                |values| &values.classification,
            ),
            labels: fields.read(
                (&names.labels, "labels"),
                |value| text("labels", value).map(|text| labels::unique(text.split(';'))),
                |values| &values.labels,
            ),
            mission_metadata: fields.read(
                (&names.mission_metadata, "mission metadata"),
                mission::read,
                |values| &values.mission_metadata,
            ),
            security_labels: None,
        };
        if let Some(settings) = &self.settings.security_labels {
            let security_labels = security_labels(envelope, settings, &metadata);
            metadata.security_labels = fields.value_or_note_fault(security_labels);
        }
        ParsedMetadata {
            metadata: SharedMetadata::new(metadata),
            malformed: fields.fault.as_ref().map(rejection),
            has_labels_header: envelope
                .headers
                .all_ignoring_case(&names.labels)
                .next()
                .is_some(),
        }
    }
}

/// Reads the fields of one message.
struct MetadataFieldReader<'a> {
    settings: &'a MetadataSettings,
    envelope: &'a Envelope,
    /// The first fault of the message.
    fault: Option<MetadataError>,
}

impl MetadataFieldReader<'_> {
    /// Returns one field. If the message has the field's header, `read` parses the header.
    /// Otherwise `configured` takes the value from the first matching rule that sets it, or from
    /// the defaults.
    fn read<T: Clone + Default>(
        &mut self,
        (header, field): (&str, &'static str),
        read: impl FnOnce(&[u8]) -> Result<T, MetadataError>,
        configured: impl Fn(&MetadataValues) -> &Option<T>,
    ) -> T {
        if let Some(value) = only_value(&self.envelope.headers, header, field) {
            return self.value_or_note_fault(value.and_then(read));
        }
        let subject = &self.envelope.subject;
        let mut rules = self.settings.rules.iter();
        let rule =
            rules.find(|rule| configured(&rule.values).is_some() && rule.subject.matches(subject));
        configured(rule.map_or(&self.settings.defaults, |rule| &rule.values))
            .clone()
            .unwrap_or_default()
    }

    /// For a malformed value, notes the fault and returns the empty value.
    fn value_or_note_fault<T: Default>(&mut self, read: Result<T, MetadataError>) -> T {
        read.unwrap_or_else(|fault| {
            self.fault.get_or_insert(fault);
            T::default()
        })
    }
}

/// Returns a header's value, `None` if the header is missing, or an error if it has different
/// values.
fn only_value<'a>(
    headers: &'a Headers,
    name: &str,
    field: &'static str,
) -> Option<Result<&'a [u8], MetadataError>> {
    let mut values = headers.all_ignoring_case(name);
    let first = values.next()?;
    Some(if values.all(|value| value == first) {
        Ok(first)
    } else {
        Err(MetadataError::Ambiguous { field })
    })
}

/// The security labels from their header, a rule or the default. Missing fields are filled from the
/// other metadata.
fn security_labels(
    envelope: &Envelope,
    settings: &SecurityLabelSettings,
    metadata: &Metadata,
) -> Result<Option<String>, MetadataError> {
    let allowed = &settings.allowed;
    let profile =
        if let Some(value) = only_value(&envelope.headers, &settings.header, SECURITY_LABELS) {
            SecurityLabelFields::read(value?, settings.max_bytes, allowed)?
        } else {
            let rule = settings
                .rules
                .iter()
                .find(|rule| rule.subject.matches(&envelope.subject));
            let text = rule
                .map_or(&settings.default, |rule| &rule.profile)
                .as_deref()
                .unwrap_or_default();
            // The configuration has checked the limit. This text is in its normal form, which can
            // be longer.
            SecurityLabelFields::read(text.as_bytes(), usize::MAX, allowed)?
        };
    profile
        .map(|profile| profile.complete(metadata, allowed))
        .transpose()
}

/// A header as text. Bytes that are not text are a fault, so that a default does not replace them.
fn text<'a>(field: &'static str, value: &'a [u8]) -> Result<&'a str, MetadataError> {
    std::str::from_utf8(value).map_err(|_| MetadataError::NotText { field })
}

fn rejection(error: &MetadataError) -> Box<Rejection> {
    let reason = match error {
        MetadataError::Ambiguous {
            field: SECURITY_LABELS,
        } => ReasonCode::SecurityLabelsInvalid,
        MetadataError::Ambiguous { .. }
        | MetadataError::NotText { .. }
        | MetadataError::MissionMetadata(_) => ReasonCode::MissionMetadataInvalid,
        MetadataError::SecurityLabels(_) | MetadataError::Profile { .. } => {
            ReasonCode::SecurityLabelsInvalid
        }
        MetadataError::NotAllowed { .. } => ReasonCode::SecurityLabelNotAllowed,
    };
    Box::new(Rejection {
        stage: Stage::Size,
        reason,
        error_type: ErrorType::Validation,
        detail: error.to_string(),
        quote: None,
        position: None,
    })
}

#[cfg(test)]
mod record_tests;
#[cfg(test)]
mod tests;
