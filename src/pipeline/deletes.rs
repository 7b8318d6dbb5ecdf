//! Whether the open sink can take the deletes of a transform.

use jetsink_config::Settings;

/// What the sink does with a message that the transform has marked as a delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deletes {
    /// The sink has no record key, and stores the message like any other.
    Stored,
    /// The sink was opened without rules that delete, and would store a live row.
    Unexpected,
    /// The sink applies the delete to the row with that key.
    Applied,
}

impl Deletes {
    /// For the settings with which the sink is opened.
    pub(super) fn of(settings: &Settings) -> Self {
        match settings.sink_facts().key {
            None => Self::Stored,
            Some(_) if settings.gate.transform.makes_deletes() => Self::Applied,
            Some(_) => Self::Unexpected,
        }
    }
}
