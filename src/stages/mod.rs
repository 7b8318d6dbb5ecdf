//! The checks before the sink in their fixed order: authenticity, size, policy. They do no I/O and do not read the clock.
//!
//! Types fix the order: each check needs a value that only the check before it can make. So no configuration and no mistake
//! elsewhere can skip or reorder a check. Metadata is read before the first check, since signatures cover it.

pub mod authenticity;
pub mod explain;
pub mod metadata;
pub mod policy;
mod settings;
mod size;

use std::sync::Arc;

use parking_lot::RwLock;

pub use settings::{GateSettings, SizeLimits, UnmatchedSubjectAction};

use self::authenticity::{AuthenticityCheck, KeyRingError};
use self::metadata::{MetadataReader, Reading};
use self::policy::{PolicyCheck, PolicyError};
use crate::delivery::{self, Judgement, Rejection, Verdict};
use crate::message::envelope::Envelope;
use crate::message::record::{JsonBody, Record};

/// The checks that [`crate::delivery::Received::admit`] runs.
#[derive(Debug)]
pub struct Gate {
    /// All are replaced at once, so that no message meets old and new ones.
    present: RwLock<Arc<Present>>,
}

/// The checks as one configuration describes them.
#[derive(Debug)]
struct Present {
    metadata: MetadataReader,
    authenticity: AuthenticityCheck,
    size: SizeLimits,
    policy: PolicyCheck,
}

/// Why the checks cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum GateError {
    /// A key cannot be read or used.
    #[error(transparent)]
    Key(#[from] KeyRingError),
    /// The rules of the pre-sink policy cannot be used.
    #[error("the pre-sink policy cannot be used")]
    Policy(#[from] PolicyError),
}

impl Gate {
    /// Opens the checks. Reads the keys and schemas that the settings name.
    ///
    /// # Errors
    /// A key or a schema cannot be read or used.
    pub fn open(settings: GateSettings) -> Result<Self, GateError> {
        Ok(Self {
            present: RwLock::new(Arc::new(Present::open(settings)?)),
        })
    }

    /// The security checks that are off. The daemon logs them at start.
    #[must_use]
    pub fn absent_checks(&self) -> Vec<&'static str> {
        let present = self.present();
        let authenticity = present.authenticity.is_off().then_some("authenticity");
        let policy = present.policy.is_off().then_some("policy");
        authenticity.into_iter().chain(policy).collect()
    }

    /// Replaces all checks. Reads the keys and schemas again.
    ///
    /// # Errors
    /// A key or a schema cannot be read or used. The old checks stay in use.
    pub fn replace(&self, settings: GateSettings) -> Result<(), GateError> {
        let fresh = Arc::new(Present::open(settings)?);
        *self.present.write() = fresh;
        Ok(())
    }

    /// The ids of the keys in use, each once, in the order of the rules.
    #[must_use]
    pub fn key_ids(&self) -> Vec<String> {
        self.present().authenticity.key_ids()
    }

    fn present(&self) -> Arc<Present> {
        Arc::clone(&self.present.read())
    }
}

impl Present {
    fn open(settings: GateSettings) -> Result<Self, GateError> {
        Ok(Self {
            authenticity: AuthenticityCheck::open(settings.authenticity, &settings.metadata)?,
            metadata: MetadataReader::new(settings.metadata),
            size: settings.size,
            policy: PolicyCheck::open(settings.policy)?,
        })
    }

    fn check(&self, envelope: &Envelope, body: &JsonBody<'_>) -> Judgement {
        let reading = self.metadata.read(envelope);
        let verdict = match self.pass(envelope, body, &reading) {
            Ok(policy::Permitted { warning: None }) => Verdict::Permitted,
            Ok(policy::Permitted {
                warning: Some(warning),
            }) => Verdict::PermittedWithWarning(warning),
            Err(rejection) => Verdict::Rejected(*rejection),
        };
        Judgement {
            verdict,
            metadata: reading.metadata,
        }
    }

    fn pass(
        &self,
        envelope: &Envelope,
        body: &JsonBody<'_>,
        reading: &Reading,
    ) -> Result<policy::Permitted, Box<Rejection>> {
        let authentic = self.authenticity.check(envelope, reading)?;
        let bounded = size::check(authentic, body, &self.size, self.metadata.headers())?;
        self.policy.check(&bounded, body)
    }
}

impl delivery::Gate for Gate {
    fn judge(&self, envelope: &Envelope) -> Judgement {
        let body = JsonBody::new(&envelope.payload);
        self.present().check(envelope, &body)
    }

    fn check_record(&self, record: &Record) -> Judgement {
        self.present().check(record, &record.json_body())
    }

    fn is_heavy(&self) -> bool {
        let present = self.present();
        present.authenticity.is_heavy() || present.policy.is_heavy()
    }
}

#[cfg(test)]
mod tests;
