//! Predicts what the sink should hold for a message: how many records, and under which key.
//!
//! The audit compares this prediction with the real records. It comes from a dry run (a preview) of
//! the current configuration, which can differ from the configuration that stored the message.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use jetsink_base::subject::without_partition;
use jetsink_config::Settings;
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_nats::StreamMessage;
use jetsink_sinks_contract::{RecordShape, RowKey};
use jetsink_stages::GateError;

use super::destinations::SinkReaders;
use super::snapshot::AuditSnapshot;
use crate::preview::{PreviewKeys, PreviewOutcome, PreviewStages, Previewer, SinkCheck, omit_body};

/// Predicts the records of messages.
pub(super) struct RecordPredictor {
    snapshot: Arc<AuditSnapshot>,
    /// The stream and durable names to use for a message that no audited durable delivers.
    source: Arc<SourceNames>,
    shape: RecordShape,
    /// `None` if the records do not depend on the content. Then the audit needs no key files.
    previewer: Option<Previewer>,
    /// Whether the transform can skip messages.
    can_skip: bool,
    /// Whether the sink ignores deletion markers, which the server writes when it removes the last
    /// message of a subject.
    skips_markers: bool,
    hasher: RandomState,
}

/// The key of a message's row, hashed together with its destination to save memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HashedRowKey {
    /// The message gives no row.
    None,
    /// Only the database knows which keys are equal to this key.
    Unknown,
    /// Messages with the same `exact` hash share a row. `folded` ignores what a collation may
    /// ignore, such as letter case, so messages with the same `folded` hash may share a row.
    Known { exact: u64, folded: u64 },
}

impl RecordPredictor {
    pub(super) fn new(
        settings: &Settings,
        snapshot: &Arc<AuditSnapshot>,
        shape: RecordShape,
    ) -> Result<Self, GateError> {
        let consumer = &settings.consumer;
        let needs_content =
            !settings.gate.transform.is_off() || shape != RecordShape::OnePerMessage;
        let previewer = needs_content
            .then(|| Previewer::open(settings, PreviewStages::All, PreviewKeys::ExceptEncryption));
        Ok(Self {
            snapshot: Arc::clone(snapshot),
            source: SourceNames::shared(&consumer.stream, &consumer.durable),
            shape,
            previewer: previewer.transpose()?,
            can_skip: settings.gate.transform.can_skip(),
            skips_markers: snapshot.stream.config.makes_markers()
                && !settings.sink_facts().deletes.takes_markers,
            hasher: RandomState::new(),
        })
    }

    /// Whether the sink keeps one row per key, which newer messages replace.
    pub(super) const fn has_keys(&self) -> bool {
        matches!(self.shape, RecordShape::OnePerKey(_))
    }

    /// Whether each delivered message gets a record or a dead letter, and keeps it.
    pub(super) fn all_leave_a_trace(&self) -> bool {
        self.shape == RecordShape::OnePerMessage && !self.can_skip && !self.skips_markers
    }

    /// Converts a stored message to the form in which its durable would deliver it: without the
    /// partition token in its subject, and without a body if the durable is headers-only.
    pub(super) fn envelope(&self, message: StreamMessage) -> Envelope {
        let durable = self.snapshot.durable_of(&message.subject);
        let source = durable.map_or(&self.source, |durable| &durable.source);
        let mut envelope = message.into_envelope(source, 1);
        let partition = durable.and_then(|durable| durable.partition);
        envelope.subject = without_partition(envelope.subject, partition);
        if durable.is_some_and(|durable| durable.info.config.headers_only) {
            omit_body(&mut envelope);
        }
        envelope.headers.sort_by_name();
        envelope
    }

    /// Returns how many records the message must have unless it has a dead letter. A skipped
    /// message has 0.
    pub(super) fn records(&self, message: StreamMessage) -> usize {
        let has_items = self.shape == RecordShape::OnePerItem;
        if !(has_items || self.can_skip || self.skips_markers) {
            return 1;
        }
        let envelope = self.envelope(message);
        if self.skips_markers && envelope.looks_like_a_marker() {
            return 0;
        }
        let Some(previewer) = &self.previewer else {
            return 1;
        };
        let sink_check = if has_items {
            SinkCheck::DeclaredTypes
        } else {
            SinkCheck::Nothing
        };
        match previewer.preview(envelope, sink_check).outcome {
            PreviewOutcome::Skipped => 0,
            PreviewOutcome::Stored(stored) => stored.rows.map_or(1, |found| found.rows.len()),
            PreviewOutcome::Rejected(_) | PreviewOutcome::Refused(_) => 1,
        }
    }

    /// The key of the message's row.
    pub(super) fn key(&self, message: StreamMessage, sink_readers: &SinkReaders) -> HashedRowKey {
        if !self.has_keys() {
            return HashedRowKey::None;
        }
        let Some(previewer) = &self.previewer else {
            return HashedRowKey::None;
        };
        let durable = self.snapshot.durable_of(&message.subject);
        let durable = durable.map_or(0, |durable| durable.index);
        let preview = previewer.preview(self.envelope(message), SinkCheck::Nothing);
        let PreviewOutcome::Stored(stored) = preview.outcome else {
            return HashedRowKey::None;
        };
        match sink_readers.key(durable, &stored.record) {
            None => HashedRowKey::None,
            Some((_, RowKey::Unknown)) => HashedRowKey::Unknown,
            Some((destination, RowKey::Known { exact, folded })) => HashedRowKey::Known {
                exact: self.hasher.hash_one((destination, exact)),
                folded: self.hasher.hash_one((destination, folded)),
            },
        }
    }
}
