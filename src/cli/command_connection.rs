//! The connection that the steps of a command share. Each new one would cost round trips.

use std::cell::RefCell;
use std::future::ready;
use std::io;
use std::process::ExitCode;
use std::sync::Arc;

use jetsink_config::Settings;
use jetsink_daemon::{Preparation, worker_runtime};
use jetsink_nats::{ApiError, Connection, NatsError};
use tokio::runtime::Runtime;

use super::{
    CLOSE_TIMEOUT, SHUTDOWN_TIMEOUT, cannot_start, command_runtime, connect, open, unavailable,
};

/// Connects at the first step, with the settings of that step. All steps must be for one server.
pub(super) struct CommandConnection {
    /// The threads of the connection. `None` once the daemon has them.
    runtime: Option<Runtime>,
    /// What the name of the connection ends with. `None`: it has the name of the pipeline's.
    command: Option<&'static str>,
    connection: RefCell<Option<Connection>>,
}

impl CommandConnection {
    pub(super) fn new(command: &'static str) -> Result<Self, ExitCode> {
        Self::on(command_runtime(), Some(command))
    }

    /// For the steps before a pipeline, which then [takes it over](Self::into_preparation).
    pub(super) fn for_pipeline() -> Result<Self, ExitCode> {
        Self::on(worker_runtime(), None)
    }

    fn on(runtime: io::Result<Runtime>, command: Option<&'static str>) -> Result<Self, ExitCode> {
        Ok(Self {
            runtime: Some(runtime.map_err(cannot_start)?),
            command,
            connection: RefCell::default(),
        })
    }

    /// Runs a step. A failure to connect has been reported.
    pub(super) fn run<T>(
        &self,
        settings: &Settings,
        step: impl AsyncFnOnce(&Connection) -> T,
    ) -> Result<T, ExitCode> {
        self.try_run(settings, step).map_err(unavailable)
    }

    /// Runs a step, and leaves a failure to connect to the caller.
    pub(super) fn try_run<T>(
        &self,
        settings: &Settings,
        step: impl AsyncFnOnce(&Connection) -> T,
    ) -> Result<T, NatsError> {
        let runtime = self.runtime.as_ref().ok_or(ApiError::Dead)?;
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => runtime.block_on(Box::pin(connect_for(self.command, settings.clone())))?,
        };
        let done = runtime.block_on(Box::pin(step(&connection)));
        self.connection.replace(Some(connection));
        Ok(done)
    }

    /// Leaves the connection and its threads to the daemon.
    pub(super) fn into_preparation(mut self) -> Preparation {
        Preparation::new(ready(self.connection.take())).on_workers(self.runtime.take())
    }
}

impl Drop for CommandConnection {
    fn drop(&mut self) {
        let Some(runtime) = self.runtime.take() else {
            return;
        };
        if let Some(connection) = self.connection.take() {
            runtime.block_on(Box::pin(connection.close(CLOSE_TIMEOUT)));
        }
        runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    }
}

async fn connect_for(
    command: Option<&str>,
    mut settings: Settings,
) -> Result<Connection, NatsError> {
    match command {
        Some(command) => connect(&mut settings, command, Arc::new(())).await,
        None => open(&mut settings, Arc::new(())).await,
    }
}
