//! Keeps a dead letter whose message the transform would skip now. The letter can be the only copy,
//! and a filter must not delete it.

use crate::base::error::chain;
use crate::config::Settings;
use crate::dead_letter::Summary;
use crate::message::envelope::{Envelope, SourceNames};
use crate::operations::dead_letters::DlqError;
use crate::operations::message::Message;
use crate::operations::preview::{Keys, Outcome, Previewer, SinkCheck, Stages};

/// Predicts the skips of the configured pipeline, for a redrive that publishes.
pub(super) struct Skips {
    settings: Settings,
    /// Needs no key.
    previewer: Previewer,
}

impl Skips {
    /// `None` if no rule can skip.
    pub(super) fn open(settings: &Settings) -> Result<Option<Self>, DlqError> {
        if !settings.gate.transform.can_skip() {
            return Ok(None);
        }
        let previewer = Previewer::open(settings, Stages::TransformOnly, Keys::SignaturesOnly);
        Ok(Some(Self {
            previewer: previewer.map_err(|error| DlqError::refused(chain(&error)))?,
            settings: settings.clone(),
        }))
    }

    /// Fails if the letter is of this pipeline, which would skip its message.
    pub(super) fn check(&self, letter: &Summary, original: &Message) -> Result<(), DlqError> {
        if super::pipeline::foreign(letter, &self.settings).is_some() {
            return Ok(());
        }
        let consumer = &self.settings.consumer;
        let envelope = original.envelope(SourceNames::shared(&consumer.stream, &consumer.durable));
        let envelope = Envelope {
            stream_sequence: letter.stream_sequence.unwrap_or(envelope.stream_sequence),
            stored_at: letter.stored_at.unwrap_or(envelope.stored_at),
            ..envelope
        };
        let preview = self.previewer.preview(envelope, SinkCheck::Nothing);
        if matches!(preview.outcome, Outcome::Skipped) {
            return Err(kept());
        }
        Ok(())
    }
}

pub(super) fn kept() -> DlqError {
    DlqError::kept(
        "the keep of a transform now skips its message; jetsink dlq discard deletes the letter",
    )
}
