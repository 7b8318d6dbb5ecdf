//! `jetsink dlq`: shows dead letters and works on them, in any dead-letter stream.
//!
//! | file | what it does |
//! |---|---|
//! | `selection` | the flags that choose dead letters |
//! | `session` | connects, and opens the dead-letter stream |
//! | `letters` | reads the chosen dead letters |
//! | `delete` | deletes dead letters |
//! | `durables` | names the durables whose dead letters a command works on |
//! | `frequent` | counts values for `stats` |
//! | `original` | finds the complete original of a dead letter |
//! | `previewed` | the exact set of dead letters that a preview has shown |
//! | `print` | formats dead letters as a table or as JSON |
//! | `reporter` | writes results, notes and progress to the terminal, or records them |
//! | `streams`, `creation` | the streams of `init`: what they should be, and what the server allows |
//! | `redrive` | sends originals again |
//! | `ui` | the console: serves the same work to a browser |
//!
//! The other files are one command each. The commands that read create no consumer and need only read permissions. `redrive`,
//! `discard` and `import` ask the operator first. `redrive` deletes a letter only when its original is confirmed.

mod creation;
mod delete;
mod discard;
mod durables;
mod export;
mod frequent;
mod import;
mod init;
mod letters;
mod ls;
mod original;
mod previewed;
mod print;
mod redrive;
mod reporter;
mod selection;
mod session;
mod show;
mod stats;
mod streams;
mod tail;
mod ui;

use std::io;
use std::path::Path;
use std::process::ExitCode;

use clap::Subcommand;

pub(super) use self::original::{carried, original};
pub(super) use self::selection::range as parse_range;
pub(super) use self::session::captured;
use super::{Done, EXIT_CONFIG, EXIT_UNAVAILABLE, fail};
use crate::base::error::chain;
use crate::nats::{NatsError, SendError};

/// What to do with dead letters.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// List dead letters, newest first
    Ls(ls::Arguments),
    /// Count dead letters by reason, stage, origin and subject
    Stats(stats::Arguments),
    /// Show one dead letter with its original
    Show(show::Arguments),
    /// Publish the originals again, and delete each dead letter when its original is confirmed
    Redrive(redrive::Arguments),
    /// Delete dead letters for good, with a reason
    Discard(discard::Arguments),
    /// Write complete dead letters as lines of JSON
    Export(export::Arguments),
    /// Publish exported dead letters again
    Import(import::Arguments),
    /// Show the last dead letters, then each new one
    Tail(tail::Arguments),
    /// Browse, redrive and discard dead letters in a browser
    Ui(ui::Arguments),
    /// Create the streams for dead letters and for advisories, or print the commands for it
    Init(init::Arguments),
}

/// Why a command ended early.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    /// The configuration is not valid. The problems have been reported.
    #[error("the configuration is not valid")]
    Configuration,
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
    /// The answer cannot be written.
    #[error("cannot write the answer: {0}")]
    Answer(#[from] io::Error),
    /// This dead letter stays as it is, or is not imported. The command goes on with the others.
    #[error("{0}")]
    Kept(String),
    /// The arguments are wrong, or something that they name does not exist or cannot be used.
    #[error("{0}")]
    Refused(String),
    /// A part was not done. Each case has been reported.
    #[error("not everything was done")]
    Partly,
}

impl From<SendError> for Failure {
    fn from(error: SendError) -> Self {
        match error {
            SendError::Dead => NatsError::Connect("the connection is dead".into()).into(),
            SendError::Header(_) | SendError::TooLarge => Self::Kept(error.to_string()),
        }
    }
}

impl Failure {
    fn refused(text: impl Into<String>) -> Self {
        Self::Refused(text.into())
    }

    fn file(path: &Path, error: &io::Error) -> Self {
        Self::Refused(format!("{}: {error}", path.display()))
    }

    /// Reports the failure, and returns the exit code.
    fn report(&self) -> ExitCode {
        let code = match self {
            Self::Configuration => return ExitCode::from(EXIT_CONFIG),
            Self::Partly => return ExitCode::FAILURE,
            // The program that reads the answer has ended (`| head`). That is not an error.
            Self::Answer(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                return ExitCode::SUCCESS;
            }
            Self::Nats(NatsError::Settings(_)) => EXIT_CONFIG,
            Self::Nats(_) | Self::NotCreated { .. } => EXIT_UNAVAILABLE,
            Self::Answer(_) | Self::Kept(_) | Self::Refused(_) => 1,
        };
        fail(code, &format!("jetsink dlq: {}", chain(self)))
    }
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
        Command::Init(arguments) => init::run(arguments).await,
    }
}
