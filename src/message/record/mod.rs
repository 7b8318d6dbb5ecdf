//! The [`Record`] that stages and sinks read, and what sinks make of it: one line of JSON, or
//! single values by their field paths.
//!
//! docs/reference/formats.md#records describes the line, docs/reference/expressions.md#field-paths the paths and
//! templates.

mod body;
mod change;
mod content;
mod event_time;
mod field_path;
mod field_tree;
mod header_filter;
mod line;
pub mod payload;
mod raw;
pub mod spelling;
mod template;
mod template_expression;
pub mod time_text;
pub mod unavailable;
mod value_type;

use std::fmt;
use std::ops::Deref;

pub use content::Content;
pub use field_path::{FieldPath, PathError};
pub use payload::{PayloadMode, RecordContent};
pub use template::{Template, TemplateError};

pub use body::JsonBody;
pub use change::{Change, ChangeKind, Doubt, FieldName, SpecialNull, Spelling};
pub(crate) use field_path::{Absent, TextType};
pub use field_path::{PathValue, Step as PathStep, child_path, follow, step as parse_step};
pub use field_tree::FieldTree;
pub use header_filter::HeaderFilter;
pub use line::{BYTES_PER_RECORD, RecordEncoder};
pub use raw::PLAIN_TEXT;
pub use raw::{BrokerRecord, MEDIA_TYPES};
pub use template::FillError;
pub use template::has_path_in_braces;
pub use value_type::ValueType;

pub(super) use event_time::reformat as reformat_time;
pub(super) use field_path::identifier;
pub(super) use template_expression::closing_brace;

use self::body::ParseCache;
use crate::envelope::{Envelope, SharedMetadata};

/// A message on its way to the sink: its envelope, and a body that is parsed once, on demand.
///
/// Stages, field paths and sinks share that parse. A record dereferences to its [`Envelope`], but
/// never mutably, so the body cannot change behind the parse.
#[derive(Clone)]
pub struct Record {
    envelope: Envelope,
    cache: ParseCache,
    is_transformed: bool,
    is_encrypted: bool,
    has_new_payload: bool,
    /// Whether the body is the value of a rule's `payload` expression.
    is_computed: bool,
    change: Option<Box<Change>>,
}

impl Record {
    /// Wraps an envelope. This neither parses nor allocates.
    #[must_use]
    pub fn new(envelope: Envelope) -> Self {
        Self {
            envelope,
            cache: ParseCache::default(),
            is_transformed: false,
            is_encrypted: false,
            has_new_payload: false,
            is_computed: false,
            change: None,
        }
    }

    /// The envelope.
    #[must_use]
    pub const fn envelope(&self) -> &Envelope {
        &self.envelope
    }

    /// The body without the white space around it, if it is strict JSON.
    #[must_use]
    pub fn json(&self) -> Option<&str> {
        self.json_body().text()
    }

    /// Whether a transform has changed the body or the headers.
    #[must_use]
    pub const fn is_transformed(&self) -> bool {
        self.is_transformed
    }

    /// Whether jetsink has replaced the body by an encrypted envelope.
    pub const fn is_encrypted(&self) -> bool {
        self.is_encrypted
    }

    /// Whether a transform or encryption has replaced the body.
    pub const fn has_new_payload(&self) -> bool {
        self.has_new_payload
    }

    /// What the transform knows about the message as the change of a row.
    pub fn change(&self) -> Option<&Change> {
        self.change.as_deref()
    }

    /// Whether the transform has found or decided that the message ends the row of its key.
    pub fn ends_key(&self) -> bool {
        self.change().is_some_and(Change::is_delete)
    }

    /// Whether the message says that the source has emptied its table.
    pub fn is_truncate(&self) -> bool {
        self.change()
            .is_some_and(|change| change.kind == ChangeKind::Truncate)
    }

    /// Takes the new content, and leaves the parts that it replaces in `content`.
    pub fn transform(&mut self, content: &mut Content) {
        if content.payload.is_some() {
            self.has_new_payload = true;
            self.cache = if content.is_json {
                ParseCache::of_json()
            } else {
                ParseCache::default()
            };
        }
        content.swap(&mut self.envelope);
        self.is_transformed |= !content.is_untransformed;
        self.is_encrypted |= content.is_encrypted;
        self.is_computed |= content.is_computed;
        if content.change.is_some() {
            self.change = content.change.take();
        }
    }

    pub fn json_body(&self) -> JsonBody<'_> {
        JsonBody::cached(&self.envelope.payload, &self.cache)
    }

    pub fn set_metadata(&mut self, metadata: SharedMetadata) {
        self.envelope.metadata = metadata;
    }

    pub fn into_envelope(self) -> Envelope {
        self.envelope
    }
}

impl Deref for Record {
    type Target = Envelope;

    fn deref(&self) -> &Envelope {
        &self.envelope
    }
}

/// Shows where the message is, but nothing of its content.
impl fmt::Debug for Record {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Record")
            .field("envelope", &self.envelope)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::envelope::builder::envelope;

    #[test]
    fn debug_shows_no_payload() {
        let record = Record::new(envelope(7).payload(r#" {"CANARY":1} "#).build());
        assert_eq!(record.json(), Some(r#"{"CANARY":1}"#));
        let shown = format!("{record:?}");
        assert!(shown.contains("stream_sequence: 7"), "{shown}");
        assert!(!shown.contains("CANARY"), "{shown}");
    }
}
