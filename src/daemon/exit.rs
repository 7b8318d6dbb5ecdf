//! The exit codes of the daemon. Most are those of sysexits.h.

use std::process::ExitCode;

use jetsink_pipeline::PipelineError;

/// How the daemon ends, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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

impl Exit {
    pub(super) const fn code(self) -> u8 {
        match self {
            Self::Success => 0,
            Self::Unfinished => 1,
            Self::Unavailable => 69,
            Self::Software => 70,
            Self::Configuration => 78,
        }
    }

    /// Why a pipeline has stopped, if it has not said more.
    pub(super) const fn meaning(self) -> &'static str {
        match self {
            Self::Success => "it has finished",
            Self::Unfinished => "its stop timed out",
            Self::Unavailable => "a stream or the durable does not exist",
            Self::Configuration => "the configuration does not fit the server or the destination",
            Self::Software => "internal error; the log has the details",
        }
    }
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
        Self::from(exit.code())
    }
}
