//! The pipe through which the commands print into the log.
//!
//! All commands share one pipe. A child that outlives its command can go on printing, and jetsink
//! neither waits for such children nor keeps a pipe for each of them.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use tokio::fs::File;
use tokio::io::AsyncWriteExt as _;
use tokio::net::unix::pipe::Receiver;
use tokio::process::Command;
use tokio::time::timeout;

use crate::redaction::Redaction;
use crate::settings::Stderr;
use crate::stderr::{LineBudget, StderrReader};

/// How long the end of a line may wait for room in a pipe that a child floods.
const LINE_END_TIMEOUT: Duration = Duration::from_millis(100);

/// Both ends of the pipe.
pub(super) struct CommandOutput {
    for_commands: OwnedFd,
    /// The same end for jetsink. It must block for the commands, so it is written like a file.
    for_line_ends: File,
    reader: StderrReader,
}

impl CommandOutput {
    pub(super) fn open(
        mode: Stderr,
        redaction: Redaction,
        budget: &Arc<LineBudget>,
    ) -> io::Result<Self> {
        let (read_end, write_end) = io::pipe()?;
        let for_commands = OwnedFd::from(write_end);
        let for_line_ends = File::from_std(for_commands.try_clone()?.into());
        let read_end = Receiver::from_owned_fd(read_end.into())?;
        let reader = StderrReader::start(read_end, mode, redaction, Arc::clone(budget));
        // A command has its record from the start.
        reader.note_records();
        Ok(Self {
            for_commands,
            for_line_ends,
            reader,
        })
    }

    /// Makes the pipe the standard output and the standard error of a command.
    pub(super) fn attach(&self, command: &mut Command) -> io::Result<()> {
        command
            .stdout(self.for_commands.try_clone()?)
            .stderr(self.for_commands.try_clone()?);
        Ok(())
    }

    /// Ends the last line of a command, which would otherwise wait for the next command's output.
    /// Empty lines are not logged.
    pub(super) async fn end_line(&mut self) {
        let ended = async {
            self.for_line_ends.write_all(b"\n").await?;
            self.for_line_ends.flush().await
        };
        drop(timeout(LINE_END_TIMEOUT, ended).await);
    }

    /// Closes jetsink's own end, so that the reader ends with the last process that prints.
    pub(super) fn into_reader(self) -> StderrReader {
        self.reader
    }
}
