//! The bodies of a sample as the sink would get them: columns see a message after the transform.

use std::sync::Arc;

use bytes::Bytes;

use crate::config::Settings;
use crate::delivery::{Effect, Gate as _, Verdict};
use crate::message::envelope::SourceNames;
use crate::nats::StreamMessage;
use crate::stages::authenticity::Authenticity;
use crate::stages::encryption::EncryptionSettings;
use crate::stages::policy::Policy;
use crate::stages::{Gate, GateError, GateSettings};

pub(super) struct SampleTransform {
    /// `None` if the configuration has no transform.
    gate: Option<Gate>,
    source: Arc<SourceNames>,
}

impl SampleTransform {
    /// Reads no key: a masked value has the same type as a hashed one.
    pub(super) fn open(settings: &Settings) -> Result<Self, GateError> {
        let mut stages = GateSettings {
            authenticity: Authenticity::NotRequired,
            policy: Policy::NotRequired,
            encryption: EncryptionSettings::default(),
            ..settings.gate.clone()
        };
        stages.transform.forget_hash_key();
        let gate = (!stages.transform.is_off()).then(|| Gate::open(stages));
        Ok(Self {
            gate: gate.transpose()?,
            source: SourceNames::shared(&settings.consumer.stream, &settings.consumer.durable),
        })
    }

    pub(super) const fn is_off(&self) -> bool {
        self.gate.is_none()
    }

    /// `None` if the message is skipped or rejected.
    pub(super) fn body(&self, message: StreamMessage) -> Option<Bytes> {
        let Some(gate) = &self.gate else {
            return Some(message.body);
        };
        let envelope = message.into_envelope(&self.source, 1);
        let judgement = gate.judge(&envelope);
        match (judgement.verdict, judgement.effect) {
            (Verdict::Rejected(_), _) | (_, Effect::Skipped) => None,
            (_, Effect::Changed(content)) => Some(content.payload.unwrap_or(envelope.payload)),
            (_, Effect::Unchanged) => Some(envelope.payload),
        }
    }
}
