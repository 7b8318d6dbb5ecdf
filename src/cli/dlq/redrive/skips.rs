//! Keeps a dead letter whose message the transform would skip now. The letter can be the only copy,
//! and a filter must not delete it.

use crate::base::error::chain;
use crate::cli::dlq::Failure;
use crate::cli::message::Message;
use crate::config::Settings;
use crate::dead_letter::Summary;
use crate::delivery::{Effect, Gate as _};
use crate::message::envelope::{Envelope, SourceNames};
use crate::stages::{Gate, GateSettings};

/// Predicts the skips of the configured pipeline, for a redrive that publishes.
pub(super) struct Skips {
    settings: Settings,
    /// Needs no key.
    gate: Gate,
}

impl Skips {
    /// `None` if no rule can skip.
    pub(super) fn open(settings: &Settings) -> Result<Option<Self>, Failure> {
        if !settings.gate.transform.can_skip() {
            return Ok(None);
        }
        let mut transform = settings.gate.transform.clone();
        transform.forget_hash_key();
        let gate = Gate::open(GateSettings {
            size: settings.gate.size.clone(),
            metadata: settings.gate.metadata.clone(),
            transform,
            ..GateSettings::default()
        });
        Ok(Some(Self {
            gate: gate.map_err(|error| Failure::refused(chain(&error)))?,
            settings: settings.clone(),
        }))
    }

    /// Fails if the letter is of this pipeline, which would skip its message.
    pub(super) fn check(&self, letter: &Summary, original: &Message) -> Result<(), Failure> {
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
        if self.gate.judge(&envelope).effect == Effect::Skipped {
            return Err(kept());
        }
        Ok(())
    }
}

pub(super) fn kept() -> Failure {
    Failure::Kept(
        "the keep of a transform now skips its message; jetsink dlq discard deletes the letter"
            .into(),
    )
}
