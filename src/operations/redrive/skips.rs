//! Holds back a dead letter whose message the pipeline's `keep` condition would now filter out. A
//! redrive would delete the letter and the pipeline would skip the message, so its last copy could
//! be lost.

use std::collections::BTreeMap;

use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_base::error::chain;
use jetsink_dead_letter::Summary;
use jetsink_message::envelope::{Envelope, SourceNames};

use super::audience::Repeat;
use crate::dead_letters::DlqError;
use crate::dead_letters::pipelines::KnownPipelines;
use crate::message::OperationMessage;
use crate::preview::{PreviewKeys, PreviewOutcome, PreviewStages, Previewer, SinkCheck};

/// Predicts the skips of the configured pipelines, for a redrive that publishes.
#[derive(Default)]
pub(super) struct SkipPredictor {
    /// The transform of each pipeline that can skip messages, by the pipeline's index.
    previewers: BTreeMap<usize, Previewer>,
}

impl SkipPredictor {
    pub(super) fn open(pipelines: &KnownPipelines) -> Result<Self, DlqError> {
        let mut previewers = BTreeMap::new();
        for (index, pipeline) in pipelines.all().iter().enumerate() {
            let settings = pipeline.settings();
            if settings.gate.transform.can_skip() {
                let previewer = Previewer::open(
                    settings,
                    PreviewStages::TransformOnly,
                    PreviewKeys::SignaturesOnly,
                );
                previewers.insert(
                    index,
                    previewer.map_err(|error| DlqError::refused(chain(&error)))?,
                );
            }
        }
        Ok(Self { previewers })
    }

    /// Fails if the pipeline of the letter would skip its message.
    pub(super) fn check(
        &self,
        pipelines: &KnownPipelines,
        letter: &Summary,
        original: &OperationMessage,
    ) -> Result<(), DlqError> {
        let stored_at = letter.stored_at.unwrap_or(original.stored_at);
        if self.skips(pipelines, letter, original, stored_at) {
            return Err(kept());
        }
        Ok(())
    }

    /// Fails if the pipeline of the letter would skip the copy, which has other headers and a later
    /// time than its original.
    pub(super) fn check_copy(
        &self,
        pipelines: &KnownPipelines,
        letter: &Summary,
        copy: &OperationMessage,
    ) -> Result<(), DlqError> {
        if self.skips(pipelines, letter, copy, SystemClock.now()) {
            return Err(DlqError::kept(
                "a keep condition would skip its copy, which has other headers and a later time than the \
                 original; --through-pipeline writes the original into the sink",
            ));
        }
        Ok(())
    }

    /// Whether the pipeline that would get `copy` as a repeat is known to skip it.
    pub(super) fn skips_repeat(
        &self,
        pipelines: &KnownPipelines,
        repeat: &Repeat,
        copy: &OperationMessage,
    ) -> bool {
        let letter_of_other = Summary {
            stream: Some(repeat.stream.clone()),
            consumer: Some(repeat.durable.clone()),
            ..Summary::default()
        };
        self.skips(pipelines, &letter_of_other, copy, SystemClock.now())
    }

    fn skips(
        &self,
        pipelines: &KnownPipelines,
        letter: &Summary,
        message: &OperationMessage,
        stored_at: Timestamp,
    ) -> bool {
        let Ok((index, pipeline)) = pipelines.of_letter(letter) else {
            return false;
        };
        let Some(previewer) = self.previewers.get(&index) else {
            return false;
        };
        let consumer = &pipeline.settings().consumer;
        let envelope = message.envelope(SourceNames::shared(&consumer.stream, &consumer.durable));
        let envelope = Envelope {
            stream_sequence: letter.stream_sequence.unwrap_or(envelope.stream_sequence),
            stored_at,
            ..envelope
        };
        let preview = previewer.preview(envelope, SinkCheck::Nothing);
        matches!(preview.outcome, PreviewOutcome::Skipped)
    }
}

/// Returns the error for a letter whose message would be skipped.
pub(super) fn kept() -> DlqError {
    DlqError::kept(
        "a keep condition now skips its message; if that is intended, run jetsink dlq discard",
    )
}
