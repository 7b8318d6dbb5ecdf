//! Whether a sink can apply a delete, and what it needs of the message to find the delete's key.
//!
//! A *mirror* keeps the last write of each key. The delete of a key-value bucket has only its
//! subject, so a mirror can apply it only if its key follows from the subject.

use super::{SinkTable, SinkType};
use crate::message::envelope::bucket_of;
use crate::message::record::{FieldPath, Template};

/// What a sink does with a delete, a purge or a marker of a key-value bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BucketDeletes {
    /// The sink is no mirror, and takes them like other messages.
    Stored,
    Applied,
    /// The sink is a mirror, and this setting keeps it from finding what to delete.
    Lost(&'static str),
}

impl BucketDeletes {
    /// For a sink that keeps one value for each text of these templates, which come with their settings.
    pub(super) fn by_templates(templates: &[(&'static str, &Template)]) -> Self {
        if templates.iter().any(|(_, template)| template.is_unique()) {
            return Self::Stored;
        }
        let mut templates = templates.iter();
        let unknown = templates.find(|(_, template)| !template.follows_from_subject());
        unknown.map_or(Self::Applied, |(setting, _)| Self::Lost(setting))
    }

    /// For a sink that reads this stream, which need not be a bucket.
    pub(super) fn for_stream(self, stream: &str) -> Self {
        bucket_of(stream).map_or(Self::Stored, |_| self)
    }

    /// Whether the message is a bucket's delete that the sink applies.
    #[cfg(any(feature = "kafka", feature = "mqtt"))]
    pub(super) fn applies(self, message: &crate::message::envelope::Envelope) -> bool {
        message.is_delete() && self.for_stream(&message.source.stream) == Self::Applied
    }
}

impl SinkTable {
    /// Learns `consumer.stream`, on which the defaults of a sink can depend.
    #[cfg(feature = "http")]
    pub(crate) fn note_stream(&mut self, stream: &str) {
        self.http.is_of_bucket = bucket_of(stream).is_some();
    }

    pub(crate) fn bucket_deletes(&self, stream: &str) -> BucketDeletes {
        self.deletes_of_any_bucket(stream).for_stream(stream)
    }

    fn deletes_of_any_bucket(&self, stream: &str) -> BucketDeletes {
        #[cfg(feature = "elasticsearch")]
        if self.is(SinkType::elasticsearch) {
            return self.elasticsearch.bucket_deletes();
        }
        #[cfg(feature = "http")]
        if self.is(SinkType::http) {
            return self.http.bucket_deletes();
        }
        #[cfg(feature = "kafka")]
        if self.is(SinkType::kafka) {
            return self.kafka.bucket_deletes();
        }
        #[cfg(feature = "mqtt")]
        if self.is(SinkType::mqtt) {
            return self.mqtt.bucket_deletes();
        }
        if self.is(SinkType::nats) && bucket_of(&self.nats.stream).is_some() {
            return BucketDeletes::by_templates(&[("subject", &self.nats.subject)]);
        }
        let sink = self.chosen();
        match sink.table_outline() {
            Some(_) if sink.takes_markers(stream) => BucketDeletes::Applied,
            Some(table) if table.has_shared_keys() => BucketDeletes::Lost("key"),
            Some(_) | None => BucketDeletes::Stored,
        }
    }

    /// Whether only the destination knows if it keeps the last write of each key, or all writes.
    pub(crate) fn may_only_append(&self) -> bool {
        self.name() == "kafka"
    }

    /// The values that decide where a delete with a payload goes. `None` if the sink needs the whole
    /// delete: it stores only the key anyway, or the user's statements find the row.
    pub(crate) fn key_of_deletes(&self) -> Option<Vec<FieldPath>> {
        let sink = self.chosen();
        let table = sink.table_outline().unwrap_or_default();
        if sink.record_key().is_some() || table.late_message_risk().is_some() {
            return None;
        }
        let mut paths = Vec::new();
        #[cfg(feature = "http")]
        if self.is(SinkType::http) {
            paths.extend(self.http.addressing_paths());
        }
        #[cfg(feature = "kafka")]
        if self.is(SinkType::kafka) {
            let templates = self.kafka.key.iter().chain([&self.kafka.topic]);
            paths.extend(templates.flat_map(Template::paths).cloned());
        }
        #[cfg(feature = "mqtt")]
        if self.is(SinkType::mqtt) {
            paths.extend(self.mqtt.topic.iter().flat_map(Template::paths).cloned());
        }
        if self.is(SinkType::nats) {
            paths.extend(self.nats.subject.paths().cloned());
        }
        Some(paths)
    }
}
