//! Whether the open sink can take the deletes of a transform. No reload changes the sink.

use crate::config::Settings;
use crate::stages::transform::{TransformError, TransformSettings};

/// What the sink does with a message that the transform has marked as a delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deletes {
    /// It has no key, and stores the message like any other.
    Stored,
    /// It was opened without deletes, and would store a live row.
    Unexpected,
    Applied,
}

impl Deletes {
    /// For the settings with which the sink is opened.
    pub(super) fn of(settings: &Settings) -> Self {
        match settings.sink.chosen().record_key() {
            None => Self::Stored,
            Some(_) if settings.gate.transform.makes_deletes() => Self::Applied,
            Some(_) => Self::Unexpected,
        }
    }

    pub(super) fn check_reload(self, new: &TransformSettings) -> Result<(), TransformError> {
        let needs_restart = match self {
            Self::Stored => new.rules_deleting_skipped().next().is_some(),
            Self::Unexpected => new.makes_deletes(),
            Self::Applied => false,
        };
        if needs_restart {
            return Err(TransformError::NewDeletes);
        }
        Ok(())
    }
}
