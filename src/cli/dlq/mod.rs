//! `jetsink dlq`: shows dead letters and works on them, in any dead-letter stream.
//!
//! | file | what it does |
//! |---|---|
//! | `selection` | the flags that choose dead letters, and the question before a change |
//! | `target` | the flags that name server and stream |
//! | `source_stream` | the advice for a `--stream` that names a source stream |
//! | `print` | formats dead letters as a table or as JSON |
//! | `terminal` | writes results, notes and progress |
//! | `resume` | the commands that continue a redrive after failures |
//!
//! The other files are one command each: its flags and its output. The work is done in
//! `operations::dead_letters`.

mod discard;
mod export;
mod import;
mod init;
mod ls;
mod print;
mod redrive;
mod resume;
mod selection;
mod show;
mod source_stream;
mod stats;
mod tail;
mod target;
mod terminal;
mod ui;

use std::io;
use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use jetsink_base::error::chain;
use jetsink_nats::NatsError;
use jetsink_operations::dead_letters::DlqError;
use jetsink_operations::dead_letters::session::DlqSession;

pub(super) use self::terminal::Terminal;
use super::{Done, EXIT_CONFIG, EXIT_UNAVAILABLE, fail};

const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// What to do with dead letters.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// List dead letters, newest first
    #[command(alias = "list")]
    Ls(ls::Arguments),
    /// Count dead letters by reason, cause, stage, origin and subject
    Stats(stats::Arguments),
    /// Show one dead letter with its original
    Show(show::Arguments),
    /// Publish the originals again, and delete each dead letter when its original is confirmed
    Redrive(redrive::Arguments),
    /// Delete dead letters permanently, and record the reason
    Discard(discard::Arguments),
    /// Write complete dead letters as lines of JSON
    Export(export::Arguments),
    /// Publish exported dead letters again
    Import(import::Arguments),
    /// Show the last dead letters, then each new one
    Tail(tail::Arguments),
    /// Browse, redrive and discard dead letters in a browser
    Ui(ui::Arguments),
    /// Create the streams for dead letters and for advisories, or print the nats commands that do
    /// so
    Init(init::Arguments),
}

/// Why a command ended early.
#[derive(Debug, thiserror::Error)]
enum Failure {
    /// The configuration is not valid. The problems have been reported.
    #[error("the configuration is not valid")]
    Configuration,
    #[error(transparent)]
    Operation(#[from] DlqError),
    /// A part was not done. Each case has been reported.
    #[error("not everything was done")]
    Partly,
}

impl From<NatsError> for Failure {
    fn from(error: NatsError) -> Self {
        Self::Operation(error.into())
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Operation(error.into())
    }
}

impl Failure {
    fn refused(text: impl Into<String>) -> Self {
        Self::Operation(DlqError::refused(text))
    }

    /// The result of a command that has left this many dead letters undone.
    const fn unless_none_left(left: u64) -> Result<(), Self> {
        if left == 0 { Ok(()) } else { Err(Self::Partly) }
    }

    /// Reports the failure, and returns the exit code.
    fn report(&self) -> ExitCode {
        let error = match self {
            Self::Configuration => return ExitCode::from(EXIT_CONFIG),
            Self::Partly => return ExitCode::FAILURE,
            Self::Operation(error) => error,
        };
        let code = match error {
            // The program that reads the response has ended (`| head`). That is not an error.
            DlqError::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                return ExitCode::SUCCESS;
            }
            DlqError::Nats(NatsError::Settings(_)) => EXIT_CONFIG,
            DlqError::Nats(_) | DlqError::NotCreated { .. } => EXIT_UNAVAILABLE,
            DlqError::Output(_)
            | DlqError::AuditLines(_)
            | DlqError::Kept(_)
            | DlqError::Overlap(_)
            | DlqError::Stalled(_)
            | DlqError::Refused(_) => 1,
        };
        fail(code, &format!("jetsink dlq: {}", chain(error)))
    }
}

async fn close(session: DlqSession) {
    session.connection.close(CLOSE_TIMEOUT).await;
}

pub(super) fn run(command: &Command) -> Done {
    let done = super::block_on(dispatch(command))?;
    done.map(|()| ExitCode::SUCCESS)
        .map_err(|failure| failure.report())
}

async fn dispatch(command: &Command) -> Result<(), Failure> {
    match command {
        Command::Ls(arguments) => Box::pin(ls::run(arguments)).await,
        Command::Stats(arguments) => Box::pin(stats::run(arguments)).await,
        Command::Show(arguments) => Box::pin(show::run(arguments)).await,
        Command::Redrive(arguments) => Box::pin(redrive::run(arguments)).await,
        Command::Discard(arguments) => Box::pin(discard::run(arguments)).await,
        Command::Export(arguments) => Box::pin(export::run(arguments)).await,
        Command::Import(arguments) => Box::pin(import::run(arguments)).await,
        Command::Tail(arguments) => Box::pin(tail::run(arguments)).await,
        Command::Ui(arguments) => Box::pin(ui::run(arguments)).await,
        Command::Init(arguments) => Box::pin(init::run(arguments)).await,
    }
}
