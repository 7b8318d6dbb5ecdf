//! The stages of a pipeline, without those that an archived message has passed for good.

use parking_lot::Mutex;

use crate::delivery::{self, Effect, Judgement, Rejection};
use crate::message::envelope::Envelope;
use crate::message::record::{Content, Record};
use crate::stages::authenticity::Authenticity;
use crate::stages::transform::TransformSettings;
use crate::stages::{Gate, GateError, GateSettings};

/// What the archiving pipeline has done to a message. Both encryption and a transform remove the
/// signature, which that pipeline could still verify.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ArchiveTreatment {
    Untouched,
    Encrypted,
    Transformed,
}

/// Judges each message by the treatment that was announced last. A replay checks a message when it
/// is added, so the announcement is for exactly that message.
pub(super) struct RestoreGate {
    whole: Gate,
    without_signatures: Gate,
    without_transform: Gate,
    treatment: Mutex<ArchiveTreatment>,
}

impl RestoreGate {
    pub(super) fn open(settings: &GateSettings) -> Result<Self, GateError> {
        let without_signatures = GateSettings {
            authenticity: Authenticity::NotRequired,
            ..settings.clone()
        };
        let without_transform = GateSettings {
            transform: TransformSettings::default(),
            ..without_signatures.clone()
        };
        Ok(Self {
            whole: Gate::open(settings.clone())?,
            without_signatures: Gate::open(without_signatures)?,
            without_transform: Gate::open(without_transform)?,
            treatment: Mutex::new(ArchiveTreatment::Untouched),
        })
    }

    pub(super) fn announce(&self, treatment: ArchiveTreatment) {
        *self.treatment.lock() = treatment;
    }
}

impl delivery::Gate for RestoreGate {
    fn judge(&self, envelope: &Envelope) -> Judgement {
        self.check_record(&Record::new(envelope.clone()))
    }

    fn check_record(&self, record: &Record) -> Judgement {
        let treatment = *self.treatment.lock();
        match treatment {
            ArchiveTreatment::Untouched => self.whole.check_record(record),
            ArchiveTreatment::Encrypted => self.without_signatures.check_record(record),
            ArchiveTreatment::Transformed => {
                let mut judgement = self.without_transform.check_record(record);
                judgement.effect = as_transformed(judgement.effect);
                judgement
            }
        }
    }

    fn encrypt(&self, envelope: &Envelope) -> Result<Option<Content>, Box<Rejection>> {
        self.whole.encrypt(envelope)
    }
}

/// The new record must say that it is transformed, or the next restore would transform it again.
fn as_transformed(effect: Effect) -> Effect {
    match effect {
        Effect::Unchanged => Effect::Changed(Box::default()),
        Effect::Changed(mut content) => {
            content.is_untransformed = false;
            Effect::Changed(content)
        }
        Effect::Skipped => Effect::Skipped,
    }
}
