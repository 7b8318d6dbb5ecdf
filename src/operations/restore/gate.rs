//! Runs a pipeline's stages (its *gate*: checks, transform and encryption) on restored messages.
//!
//! The pipeline that wrote the archive has already processed each message, and some stages cannot
//! be repeated. A transform must not be applied twice. And a transformed or encrypted message was
//! archived without its signature, so it would fail the signature check.

use jetsink_delivery::{self as delivery, Effect, Judgement, Rejection};
use jetsink_message::envelope::Envelope;
use jetsink_message::record::{Content, Record};
use jetsink_stages::authenticity::Authenticity;
use jetsink_stages::transform::TransformSettings;
use jetsink_stages::{Gate, GateError, GateSettings};
use parking_lot::Mutex;

/// The change that the archiving pipeline made to a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ArchiveTreatment {
    Untouched,
    Encrypted,
    Transformed,
}

/// Chooses one of three gates for each message, by the message's treatment.
pub(super) struct RestoreGate {
    whole: Gate,
    without_signatures: Gate,
    /// Omits both the signature check and the transform.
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

    /// Sets the treatment of the next message, for which the `Gate` trait has no parameter. A
    /// restore checks one message at a time, and calls this right before each.
    pub(super) fn announce(&self, treatment: ArchiveTreatment) {
        *self.treatment.lock() = treatment;
    }
}

impl delivery::Gate for RestoreGate {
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

/// Marks the record as transformed, so that a restore from the new sink does not transform it
/// again.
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
