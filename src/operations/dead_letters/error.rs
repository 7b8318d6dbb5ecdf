//! The errors of operations on dead letters. A [`KeepReason`] concerns a single letter, and every
//! other error ends the operation.

use std::io;
use std::path::Path;

use crate::nats::{NatsError, SendError};

/// Why one dead letter stays as it is, or is not imported. The operation goes on with the others.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct KeepReason(pub(crate) String);

/// Why an operation, or its work on one dead letter, ended early.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DlqError {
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
    #[error(transparent)]
    Kept(#[from] KeepReason),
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
    pub(crate) fn refused(text: impl Into<String>) -> Self {
        Self::Refused(text.into())
    }

    pub(super) fn kept(why: impl Into<String>) -> Self {
        Self::Kept(KeepReason(why.into()))
    }

    pub(super) fn file(path: &Path, error: &io::Error) -> Self {
        Self::Refused(format!("{}: {error}", path.display()))
    }
}

/// Moves a [`KeepReason`] into the inner result, so that `?` on the outer result propagates only
/// the errors that end the operation.
pub(crate) fn separate_kept<T>(
    result: Result<T, DlqError>,
) -> Result<Result<T, KeepReason>, DlqError> {
    match result {
        Err(DlqError::Kept(why)) => Ok(Err(why)),
        other => other.map(Ok),
    }
}
