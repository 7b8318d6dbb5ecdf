//! What today's configuration makes of a stored message.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use bytes::Bytes;

use super::snapshot::Snapshot;
use crate::base::subject::without_partition;
use crate::config::Settings;
use crate::message::envelope::{Body, Envelope, SourceNames};
use crate::nats::StreamMessage;
use crate::operations::preview::{Keys, Outcome, Previewer, SinkCheck, Stages};
use crate::sinks::RecordShape;
use crate::stages::GateError;

/// Predicts the records of messages.
pub(super) struct Expectations {
    source: Arc<SourceNames>,
    shape: RecordShape,
    /// `None` if the records do not depend on the content. Then the audit needs no key files.
    previewer: Option<Previewer>,
    partition: Option<u32>,
    is_headers_only: bool,
    skips_markers: bool,
    hasher: RandomState,
}

impl Expectations {
    pub(super) fn new(
        settings: &Settings,
        source: &Arc<SourceNames>,
        snapshot: &Snapshot,
        shape: RecordShape,
    ) -> Result<Self, GateError> {
        let needs_content =
            !settings.gate.transform.is_off() || shape != RecordShape::OnePerMessage;
        let previewer =
            needs_content.then(|| Previewer::open(settings, Stages::All, Keys::ExceptEncryption));
        let sink = settings.sink.chosen();
        Ok(Self {
            source: Arc::clone(source),
            shape,
            previewer: previewer.transpose()?,
            partition: settings.consumer.partition,
            is_headers_only: snapshot.durable.config.headers_only,
            skips_markers: snapshot.stream.config.makes_markers()
                && !sink.takes_markers(&source.stream),
            hasher: RandomState::new(),
        })
    }

    pub(super) const fn has_keys(&self) -> bool {
        matches!(self.shape, RecordShape::OnePerKey(_))
    }

    /// The message as the durable would deliver it.
    pub(super) fn envelope(&self, message: StreamMessage) -> Envelope {
        let mut envelope = message.into_envelope(&self.source, 1);
        envelope.subject = without_partition(envelope.subject, self.partition);
        if self.is_headers_only {
            let size = std::mem::take(&mut envelope.payload).len();
            let header = Bytes::from(size.to_string());
            envelope.headers.append("Nats-Msg-Size", header);
            envelope.body = Body::Omitted {
                original_size: size.try_into().ok(),
                malformed: false,
            };
        }
        envelope.headers.sort_by_name();
        envelope
    }

    /// How many records the message must have unless it has a dead letter; 0 if it is skipped.
    pub(super) fn records(&self, message: StreamMessage) -> usize {
        let envelope = self.envelope(message);
        if self.skips_markers && envelope.looks_like_a_marker() {
            return 0;
        }
        let Some(previewer) = &self.previewer else {
            return 1;
        };
        let sink_check = if self.shape == RecordShape::OnePerItem {
            SinkCheck::DeclaredTypes
        } else {
            SinkCheck::Nothing
        };
        match previewer.preview(envelope, sink_check).outcome {
            Outcome::Skipped => 0,
            Outcome::Stored(stored) => stored.rows.map_or(1, |found| found.rows.len()),
            Outcome::Rejected(_) | Outcome::Refused(_) => 1,
        }
    }

    /// A hash of the message's table and key; `None` if it gives no row.
    pub(super) fn key(&self, message: StreamMessage) -> Option<u64> {
        let RecordShape::OnePerKey(columns) = &self.shape else {
            return None;
        };
        let previewer = self.previewer.as_ref()?;
        let preview = previewer.preview(self.envelope(message), SinkCheck::DeclaredTypes);
        let Outcome::Stored(stored) = preview.outcome else {
            return None;
        };
        let found = stored.rows?;
        let row = found.rows.first()?;
        let key = row.iter().filter(|value| columns.contains(&value.column));
        let key: Vec<_> = key.map(|value| &value.value).collect();
        Some(self.hasher.hash_one((&found.table, key)))
    }
}
