//! The life of a pipeline, and the ways in which it can end.

/// Where a pipeline is in its life. It only moves forward, and can skip states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// It has not been started.
    Created,
    /// It opens the sink, connects and binds the durable.
    Starting,
    /// It has bound the durable. It stays in this state during outages, which its health reports.
    Running,
    /// It was asked to stop, and finishes the messages in memory.
    Stopping,
    /// It has closed its connection and its sink. `Ok` after a graceful stop.
    Stopped(Result<(), PipelineError>),
}

/// Why a pipeline ended other than by a graceful stop. The log has the details.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PipelineError {
    /// Somebody must change the configuration: in the file, at the server or at the destination.
    #[error("the configuration does not fit the server or the destination")]
    Configuration,
    /// A stream or the durable did not exist at the start, or is gone and `consumer.on_gone` says
    /// not to wait for it.
    #[error("a stream or the durable does not exist")]
    Missing,
    /// The graceful stop took longer than `delivery.shutdown_timeout`.
    #[error("the stop timed out with {unfinished} unfinished messages")]
    ShutdownTimeout {
        /// Messages that are neither stored nor given back.
        unfinished: usize,
    },
    /// A panic or a broken invariant: a bug in jetsink.
    #[error("internal error")]
    Internal,
}
