//! The exit codes of the daemon. Most are those of sysexits.h.

use std::process::ExitCode;

use crate::pipeline::PipelineError;

/// How the daemon ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exit {
    /// After a graceful stop.
    Success,
    /// The graceful stop timed out, or a second signal cut it short.
    Unfinished,
    /// `EX_UNAVAILABLE`: a stream or the durable does not exist.
    Unavailable,
    /// `EX_CONFIG`: somebody must change the configuration, here or at the server.
    Configuration,
    /// `EX_SOFTWARE`: a bug in jetsink.
    Software,
}

impl From<Result<(), PipelineError>> for Exit {
    fn from(result: Result<(), PipelineError>) -> Self {
        match result {
            Ok(()) => Self::Success,
            Err(PipelineError::ShutdownTimeout { .. }) => Self::Unfinished,
            Err(PipelineError::Missing) => Self::Unavailable,
            Err(PipelineError::Configuration) => Self::Configuration,
            Err(PipelineError::Internal) => Self::Software,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(match exit {
            Exit::Success => 0,
            Exit::Unfinished => 1,
            Exit::Unavailable => 69,
            Exit::Software => 70,
            Exit::Configuration => 78,
        })
    }
}
