//! Runs the daemon from another program, also with a sink of that program.

use std::process::ExitCode;

use serde::de::DeserializeOwned;

pub use crate::daemon::run;
pub use crate::sinks::{CustomSink as Sink, Message, SinkError};

/// Runs the `jetsink` command in the arguments of this process, with a [`Sink`] of your own for
/// `sink.type = "custom"`. Call it from `main`, outside a runtime.
///
/// `open` gets the table `[sink.custom]` as your type. jetsink calls it for each pipeline, after a
/// reload, and after a failed write. If it fails or takes 30 seconds, jetsink tries again, and the messages wait in the
/// stream. docs/guides/writing-a-sink.md has a whole program.
#[must_use]
pub fn main_with_sink<Settings: DeserializeOwned + 'static, S: Sink>(
    open: impl AsyncFn(Settings) -> Result<S, SinkError> + Send + Sync + 'static,
) -> ExitCode {
    crate::sinks::register_custom_sink(open);
    crate::cli::main()
}
