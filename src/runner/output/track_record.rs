//! What the sink has stored and failed lately.

use std::sync::Arc;

use crate::disposition::{Evidence, FirstTries};

/// After this many failed writes of new messages in a row, jetsink suspects the sink.
pub(super) const FAILURES_OF_AN_OUTAGE: u32 = 3;

/// The rounds write it, and the loop reads it to plan further tries.
#[derive(Debug, Default)]
pub(super) struct TrackRecord {
    /// Writes that stored something.
    pub(super) successes: u64,
    /// Failed writes of new messages since then. A sink that says it is down adds
    /// [`FAILURES_OF_AN_OUTAGE`] at once.
    pub(super) failures_in_a_row: u32,
    /// The last of these errors.
    pub(super) last_error: Option<Arc<str>>,
    pub(super) evidence: Evidence,
}

impl TrackRecord {
    /// Adds one write.
    pub(super) fn add(&mut self, tries: &FirstTries, has_stored: bool) {
        self.evidence.observe(tries);
        if has_stored {
            self.successes += 1;
            self.failures_in_a_row = 0;
            self.last_error = None;
        }
    }
}
