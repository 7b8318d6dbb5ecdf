//! The results with which the runner's event loop returns: a graceful stop, or the end of its
//! *binding*, the attachment to one durable over one connection.

use jetsink_delivery::SourceError;
use tokio::task::JoinError;

/// How a graceful stop ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ended {
    /// Every message in memory was stored or given back in time.
    pub drained: bool,
    /// Messages that are neither stored nor given back.
    pub unfinished: usize,
    /// The stream certainly has all of those, so the server delivers them again.
    pub has_lost_nothing: bool,
}

/// Why a binding ended. The messages in memory stay there.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RunError {
    /// The source has ended. This is never [`SourceError::Again`].
    #[error(transparent)]
    Ended(#[from] SourceError),
    /// An invariant is broken: a mistake in this program.
    #[error("internal error: {0}")]
    Bug(String),
}

impl RunError {
    /// Returns the error for a task of the runner that has panicked.
    pub(super) fn task_failed(error: &JoinError) -> Self {
        Self::Bug(error.to_string())
    }
}
