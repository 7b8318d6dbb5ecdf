//! Runs one command after another. They share a process group, so that a timeout or the end of the
//! daemon reaches all their children.

use std::io;
use std::process::ExitStatus;
use std::sync::Arc;

use jetsink_disposition::Fault;
use jetsink_message::envelope::Envelope;
use tokio::io::AsyncWriteExt as _;
use tokio::process::{ChildStdin, Command};
use tokio::time::Instant;
use tracing::warn;

use super::message_variables;
use super::output::CommandOutput;
use crate::error::StartError;
use crate::group::Group;
use crate::launch::{self, Environment};
use crate::process::SLOW_RESPONSE_THRESHOLD;
use crate::settings::ExecSettings;
use crate::stderr::LineBudget;

/// What outlasts a single command.
pub(super) struct Launcher {
    /// `None` before the first command.
    group: Option<Group>,
    /// The pipe for the log, and the environment whose secrets its reader removes.
    output: Option<(CommandOutput, Environment)>,
    budget: Arc<LineBudget>,
}

impl Launcher {
    pub(super) fn new() -> Self {
        Self {
            group: None,
            output: None,
            budget: Arc::new(LineBudget::for_commands()),
        }
    }

    /// Runs the command for a message, and waits for the end of the command itself. Dropping the
    /// future kills the group.
    pub(super) async fn run(
        &mut self,
        settings: &ExecSettings,
        message: &Envelope,
    ) -> Result<ExitStatus, Fault> {
        self.await_killed_command().await?;
        let command = self.prepare(settings, message)?;
        let group = self
            .spawn(command)
            .map_err(|cause| launch::spawn_error(settings, cause))?;
        // The input is dropped after the kill, so that no command sees the end of half a payload.
        let mut input = group.program().stdin.take();
        let running = RunningCommand {
            group,
            stream_sequence: message.stream_sequence,
            started_at: Instant::now(),
        };
        let status = tokio::select! {
            biased;
            status = feed(&mut input, &message.payload) => status,
            status = running.group.program().wait() => status,
        };
        drop(running);
        drop(input);
        self.end_line().await;
        status.map_err(|error| Fault::transient(format!("cannot wait for the command: {error}")))
    }

    /// Kills the children that the commands have left, and logs their last lines.
    pub(super) async fn close(&mut self) {
        self.group = None;
        if let Some((output, _)) = self.output.take() {
            let mut reader = output.into_reader();
            reader.drain().await;
        }
    }

    /// Two commands must never run at the same time.
    async fn await_killed_command(&mut self) -> Result<(), StartError> {
        let Some(group) = self.group.as_mut().filter(|group| group.is_killed()) else {
            return Ok(());
        };
        if !group.kill_and_wait().await {
            return Err(StartError::StillRunning);
        }
        self.end_line().await;
        Ok(())
    }

    fn prepare(
        &mut self,
        settings: &ExecSettings,
        message: &Envelope,
    ) -> Result<Command, StartError> {
        let environment = Environment::read(settings)?;
        let mut command = launch::command(settings, &environment)?;
        command.envs(message_variables(message));
        self.output_for(settings, environment)
            .and_then(|output| output.attach(&mut command))
            .map_err(|cause| launch::spawn_error(settings, cause))?;
        Ok(command)
    }

    /// Returns the pipe for the log. That is a new pipe if a secret has changed.
    fn output_for(
        &mut self,
        settings: &ExecSettings,
        environment: Environment,
    ) -> io::Result<&CommandOutput> {
        if let Some((outdated, _)) = self.output.take_if(|(_, known)| *known != environment) {
            outdated.into_reader().detach();
        }
        let output = match self.output.take() {
            Some((output, _)) => output,
            None => CommandOutput::open(settings.stderr, environment.redaction(), &self.budget)?,
        };
        Ok(&self.output.insert((output, environment)).0)
    }

    fn spawn(&mut self, command: Command) -> io::Result<&mut Group> {
        match &mut self.group {
            Some(group) => group.spawn_next(command).map(|()| group),
            none @ None => Ok(none.insert(Group::spawn(command)?)),
        }
    }

    async fn end_line(&mut self) {
        if let Some((output, _)) = &mut self.output {
            output.end_line().await;
        }
    }
}

/// Writes the payload and closes the input. Never returns, since only the end of the command counts.
async fn feed<T>(input: &mut Option<ChildStdin>, payload: &[u8]) -> T {
    if let Some(pipe) = input {
        // A command need not read its input.
        drop(pipe.write_all(payload).await);
    }
    *input = None;
    std::future::pending().await
}

/// Kills the group if it is dropped before the command has ended.
struct RunningCommand<'a> {
    group: &'a mut Group,
    stream_sequence: u64,
    started_at: Instant,
}

impl Drop for RunningCommand<'_> {
    fn drop(&mut self) {
        if self.group.status().is_some() {
            return;
        }
        self.group.kill();
        let elapsed = self.started_at.elapsed();
        if elapsed >= SLOW_RESPONSE_THRESHOLD {
            warn!(
                stream_sequence = self.stream_sequence,
                "jetsink has killed the command after {elapsed:.1?}; a slow command needs a longer delivery.write_timeout, \
                 and for a stop a longer delivery.shutdown_timeout"
            );
        }
    }
}
