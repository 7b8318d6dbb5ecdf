//! The metadata of a message, from its producer or from a rule for its subject (docs/reference/formats.md#headers-that-producers-send).

use std::fmt;
use std::sync::Arc;

/// The metadata that records and dead letters have in separate fields. The checks read it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Metadata {
    /// Trimmed; a blank one is `None`.
    pub priority: Option<String>,
    /// Trimmed; a blank one is `None`.
    pub classification: Option<String>,
    /// Trimmed, without blanks and duplicates, in order.
    pub labels: Vec<String>,
    /// One JSON object in its canonical spelling.
    pub mission_metadata: Option<String>,
    /// A profile `nats-sinks.security-label.v1`: one JSON object in its canonical spelling.
    pub security_labels: Option<String>,
}

/// No metadata.
static NOTHING: Metadata = Metadata {
    priority: None,
    classification: None,
    labels: Vec::new(),
    mission_metadata: None,
    security_labels: None,
};

/// The metadata of one message. Messages for which a rule gives the same metadata share it. Empty metadata needs no
/// memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharedMetadata(Option<Arc<Metadata>>);

impl SharedMetadata {
    /// The message has no metadata, or jetsink has not read it.
    pub const NONE: Self = Self(None);

    /// Wraps metadata, so that copies are cheap.
    #[must_use]
    pub fn new(metadata: Metadata) -> Self {
        if metadata == NOTHING {
            Self::NONE
        } else {
            Self(Some(Arc::new(metadata)))
        }
    }
}

impl std::ops::Deref for SharedMetadata {
    type Target = Metadata;

    fn deref(&self) -> &Metadata {
        self.0.as_deref().unwrap_or(&NOTHING)
    }
}

/// Shows no value.
impl fmt::Debug for Metadata {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Metadata")
            .field("labels", &self.labels.len())
            .finish_non_exhaustive()
    }
}
