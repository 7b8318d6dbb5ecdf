//! The errors of operations on dead letters. A [`KeepReason`] concerns a single letter, and every
//! other error ends the operation.

use std::io;
use std::path::Path;
use std::time::Duration;

use jetsink_nats::{NatsError, SendError};

/// Why one dead letter stays as it is, or is not imported. The operation goes on with the others.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct KeepReason(pub String);

/// Why a redrive has ended because of another redrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OverlapError {
    #[error(
        "stopped: this redrive has lost its lock, so another may be sending the same dead letters; run the command again"
    )]
    LockLost,
    #[error(
        "stopped: somebody else has taken dead letter {0}, so its message may have been sent twice; \
         make sure that no other redrive is running, and run the command again"
    )]
    LetterTaken(u64),
    #[error(
        "nothing was sent: another redrive has the lock, and has deleted no dead letter for {0:?}; \
         run the command again when that redrive has ended"
    )]
    OtherStalled(Duration),
    #[error("nothing was sent: the redrive was stopped while it waited for the lock")]
    WaitCancelled,
}

/// Why an operation, or its work on one dead letter, ended early.
#[derive(Debug, thiserror::Error)]
pub enum DlqError {
    /// The server or the stream cannot be used.
    #[error(transparent)]
    Nats(#[from] NatsError),
    /// The server does not create a stream.
    #[error("cannot create stream {stream}: {cause}{remedy}")]
    NotCreated {
        stream: String,
        cause: String,
        remedy: String,
    },
    /// The operation's output cannot be written.
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
    /// Unlike for other output, it is a failure too if the reader has ended.
    #[error("cannot write the audit lines, so the other dead letters are unchanged: {0}")]
    AuditLines(io::Error),
    #[error(transparent)]
    Kept(#[from] KeepReason),
    #[error(transparent)]
    Overlap(#[from] OverlapError),
    /// A redrive has waited in vain for room in a stream.
    #[error("{0}")]
    Stalled(String),
    /// The request is wrong, or something that it names does not exist or cannot be used.
    #[error("{0}")]
    Refused(String),
}

impl From<SendError> for DlqError {
    fn from(error: SendError) -> Self {
        match error {
            SendError::Dead => NatsError::Connect("the connection is dead".into()).into(),
            SendError::Header(_) | SendError::TooLarge => Self::kept(error.to_string()),
        }
    }
}

impl DlqError {
    pub fn refused(text: impl Into<String>) -> Self {
        Self::Refused(text.into())
    }

    pub(crate) fn kept(why: impl Into<String>) -> Self {
        Self::Kept(KeepReason(why.into()))
    }

    pub(super) fn file(path: &Path, error: &io::Error) -> Self {
        Self::Refused(format!("{}: {error}", path.display()))
    }
}

/// Moves a [`KeepReason`] into the inner result, so that `?` on the outer result propagates only
/// the errors that end the operation.
pub fn separate_kept<T>(result: Result<T, DlqError>) -> Result<Result<T, KeepReason>, DlqError> {
    match result {
        Err(DlqError::Kept(why)) => Ok(Err(why)),
        other => other.map(Ok),
    }
}
