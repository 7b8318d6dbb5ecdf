//! `jetsink export`: reads a range of a stream once, into a pipe or a file (docs/guides/restore.md#exporting).

mod output_flags;
mod range_flags;
mod summary;

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::output_flags::OutputFlags;
use self::range_flags::RangeFlags;
use super::connection::{ConnectionFlags, ConnectionFlagsError};
use super::flags::EXIT_USAGE;
use super::output::{on_one_line, to_stderr};
use super::progress::TerminalProgress;
use super::{ConfigFile, Done, EXIT_CONFIG, EXIT_UNAVAILABLE, block_on, connect, fail};
use crate::base::error::chain;
use crate::base::value::Form;
use crate::config::Settings;
use crate::nats::{Connection, ConnectionSettings, NatsError};
use crate::operations::export::{ExportError, Request, Target, export};
use crate::operations::progress::Progress;

const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The stream to read, without a configuration
    #[arg(long, value_name = "NAME", conflicts_with = "config")]
    stream: Option<String>,
    /// Use the stream, filters, checks, transform and encryption of this configuration; by default
    /// ./jetsink.toml, unless --stream is given
    #[arg(short = 'c', long, value_name = "FILE", conflicts_with_all = ConnectionFlags::IDS)]
    config: Option<PathBuf>,
    #[command(flatten, next_help_heading = "Messages")]
    range: RangeFlags,
    #[command(flatten, next_help_heading = "Output")]
    output: OutputFlags,
    #[command(flatten, next_help_heading = "Server, with --stream")]
    server: ConnectionFlags,
}

/// Where the messages come from.
enum Source {
    Stream(String, Box<ConnectionSettings>),
    Pipeline(Box<Settings>),
}

pub(super) fn run(arguments: &Arguments) -> Done {
    let began = Instant::now();
    let range = arguments.range.range()?;
    let layout = arguments.output.layout()?;
    let mut source = arguments.source()?;
    let target = arguments.output.target().map_err(|error| report(&error))?;
    let is_file = !matches!(target, Target::Open(_));
    let progress: Arc<dyn Progress> = if arguments.output.shares_terminal() {
        Arc::new(LinesOnly)
    } else {
        Arc::new(TerminalProgress::default())
    };
    let exported = block_on(Box::pin(async {
        let connection = source.connect().await?;
        let (stream, pipeline) = match &source {
            Source::Stream(name, _) => (name.as_str(), None),
            Source::Pipeline(settings) => (settings.consumer.stream.as_str(), Some(&**settings)),
        };
        let request = Request {
            stream,
            pipeline,
            subjects: &arguments.range.subject,
            range: range.clone(),
            layout,
        };
        let stop = stop_on_signal()?;
        let exported = export(&connection, request, target, progress, &stop).await;
        connection.close(CLOSE_TIMEOUT).await;
        exported
    }))?;
    let exported = exported.map_err(|error| {
        let code = report(&error);
        if is_file {
            to_stderr(&format!("{} was not written.\n", arguments.output.name()));
        }
        code
    })?;
    let summary = summary::Summary {
        report: &exported,
        range: &range,
        subjects: &arguments.range.subject,
        destination: &arguments.output.name(),
        elapsed: began.elapsed(),
    };
    to_stderr(&summary.text());
    Ok(if exported.is_clean() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

impl Arguments {
    fn source(&self) -> Result<Source, ExitCode> {
        if let Some(stream) = &self.stream {
            if let Err(wrong) = Form::Name.check(stream) {
                let text = format!(
                    "--stream: the name {}; name a stream here, and subjects by --subject",
                    wrong.what
                );
                return Err(fail(EXIT_USAGE, &text));
            }
            let settings = self.server.settings("jetsink export");
            let settings = settings.map_err(|error| {
                let code = match error {
                    ConnectionFlagsError::NoPassword | ConnectionFlagsError::HalfCertificate => {
                        EXIT_USAGE
                    }
                    ConnectionFlagsError::Nats(_) | ConnectionFlagsError::Variables(_) => {
                        EXIT_CONFIG
                    }
                };
                fail(code, &chain(&error))
            })?;
            return Ok(Source::Stream(stream.clone(), Box::new(settings)));
        }
        let has_server_flags = self.server != ConnectionFlags::default();
        if self.config.is_none() && (has_server_flags || !ConfigFile::has_default()) {
            let text = "name a stream by --stream, or a configuration by -c: jetsink export \
                        --stream ORDERS -o orders.ndjson";
            return Err(fail(EXIT_USAGE, text));
        }
        let loaded = ConfigFile::or_default(self.config.as_deref()).load()?;
        Ok(Source::Pipeline(Box::new(loaded.settings)))
    }
}

impl Source {
    async fn connect(&mut self) -> Result<Connection, NatsError> {
        match self {
            Self::Stream(_, settings) => Connection::open(settings, Arc::new(())).await,
            Self::Pipeline(settings) => connect(settings, "export", Arc::new(())).await,
        }
    }
}

/// Lets an interrupted export delete its partial file and its consumer. SIGHUP gets no handler,
/// which would undo `nohup`.
fn stop_on_signal() -> io::Result<CancellationToken> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let stop = CancellationToken::new();
    let trigger = stop.clone();
    let _ends_with_runtime = tokio::spawn(async move {
        tokio::select! {
            _signal = interrupt.recv() => {}
            _signal = terminate.recv() => {}
        }
        trigger.cancel();
    });
    Ok(stop)
}

/// Reports the error, and returns its exit code.
fn report(error: &ExportError) -> ExitCode {
    let code = match error {
        ExportError::Nats(error) if error.is_configuration() => EXIT_CONFIG,
        ExportError::Nats(_) => EXIT_UNAVAILABLE,
        ExportError::Gate(_) | ExportError::RowsOfItems => EXIT_CONFIG,
        #[cfg(not(feature = "object_store"))]
        ExportError::NoParquet => EXIT_CONFIG,
        #[cfg(feature = "object_store")]
        ExportError::ParquetColumns(_) => EXIT_CONFIG,
        ExportError::Exists(_)
        | ExportError::Folder(_)
        | ExportError::Create(..)
        | ExportError::Write(_)
        | ExportError::Interrupted => 1,
    };
    fail(code, &chain(error))
}

/// Draws no progress bar, which would get mixed with the records or with a pager.
struct LinesOnly;

impl Progress for LinesOnly {
    fn begin(&self, _phase: &'static str, _total: Option<u64>) {}

    fn advance(&self, _done: u64) {}

    fn stall(&self, _cause: &'static str) {}

    fn end(&self) {}

    fn note(&self, text: &str) {
        self.say(&on_one_line(text));
    }

    fn say(&self, text: &str) {
        to_stderr(&format!("{text}\n"));
    }
}
