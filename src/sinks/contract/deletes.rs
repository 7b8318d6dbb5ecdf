//! Whether a sink can apply a delete, and what it needs of the message to find the delete's key.
//!
//! A *mirror* keeps the last write of each key. The delete of a key-value bucket has only its
//! subject, so a mirror can apply it only if its key follows from the subject.

use jetsink_message::envelope::bucket_of;
use jetsink_message::record::{FieldPath, Template};

/// What a sink does with deletes.
pub struct DeleteHandling {
    /// If the stream is a key-value bucket.
    pub of_bucket: BucketDeletes,
    /// What the open sink says in [`SinkProfile::takes_markers`](jetsink_delivery::SinkProfile).
    pub takes_markers: bool,
    /// The values that decide where a delete with a payload goes. `None` if the sink needs the whole
    /// delete: it stores only the key anyway, or the user's statements find the row.
    pub addressed_by: Option<Vec<FieldPath>>,
    /// Only the destination knows whether it keeps the last write of each key, or all writes.
    pub may_only_append: bool,
    pub of_collection: Option<CollectionDelete>,
}

/// Each delete goes to the collection to which the writes add, and names no record.
pub struct CollectionDelete {
    pub seen: String,
    pub remedy: String,
}

impl DeleteHandling {
    /// The sink takes deletes like other messages.
    pub const STORED: Self = Self {
        of_bucket: BucketDeletes::Stored,
        takes_markers: false,
        addressed_by: Some(Vec::new()),
        may_only_append: false,
        of_collection: None,
    };
}

/// What a sink does with a delete, a purge or a marker of a key-value bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketDeletes {
    /// The sink is no mirror, and takes them like other messages.
    Stored,
    Applied,
    /// The sink is a mirror, and this setting keeps it from finding what to delete.
    Lost(&'static str),
}

impl BucketDeletes {
    /// For a sink that keeps one value for each text of these templates, which come with their settings.
    pub fn by_templates(templates: &[(&'static str, &Template)]) -> Self {
        if templates.iter().any(|(_, template)| template.is_unique()) {
            return Self::Stored;
        }
        let mut templates = templates.iter();
        let unknown = templates.find(|(_, template)| !template.follows_from_subject());
        unknown.map_or(Self::Applied, |(setting, _)| Self::Lost(setting))
    }

    /// For a sink that reads this stream, which need not be a bucket.
    pub fn for_stream(self, stream: &str) -> Self {
        bucket_of(stream).map_or(Self::Stored, |_| self)
    }

    /// Whether the message is a bucket's delete that the sink applies.
    pub fn applies(self, message: &jetsink_message::envelope::Envelope) -> bool {
        message.is_delete() && self.for_stream(&message.source.stream) == Self::Applied
    }
}
