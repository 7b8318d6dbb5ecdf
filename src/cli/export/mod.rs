//! `jetsink export`: reads a stream without consuming it, into a pipe or a file (docs/guides/export.md).

mod output_flags;
mod range_flags;
mod source;
mod summary;

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use jetsink_base::error::chain;
use jetsink_base::secret::Secret;
use jetsink_base::text::on_one_line;
use jetsink_operations::export::{ExportError, ExportRequest, ExportTarget, export};
use jetsink_operations::progress::ProgressReporter;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::output_flags::OutputFlags;
use self::range_flags::RangeFlags;
use self::source::ExportSource;
use super::connection::ConnectionFlags;
use super::flags::secret;
use super::output::to_stderr;
use super::progress::TerminalProgress;
use super::standard_output::stop_with_reader;
use super::{Done, EXIT_CONFIG, EXIT_UNAVAILABLE, block_on, fail};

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
    /// Any setting, such as 'transform.rules=[{mask=["payload.email"]}]'; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = secret)]
    set: Vec<Secret>,
    #[command(flatten)]
    range: RangeFlags,
    #[command(flatten)]
    output: OutputFlags,
    #[command(flatten)]
    server: ConnectionFlags,
}

pub(super) fn run(arguments: &Arguments) -> Done {
    let began = Instant::now();
    let range = arguments.range.range()?;
    let layout = arguments.output.layout()?;
    if range.follows {
        arguments.output.check_for_follow()?;
    }
    let mut source = ExportSource::load(arguments)?;
    let target = arguments.output.target().map_err(|error| report(&error))?;
    let is_file = !matches!(target, ExportTarget::Open(_));
    let progress: Arc<dyn ProgressReporter> = if range.follows || arguments.output.shares_terminal()
    {
        Arc::new(LinesOnly)
    } else {
        Arc::new(TerminalProgress::default())
    };
    let exported = block_on(Box::pin(async {
        let connection = source.connect().await?;
        let request = ExportRequest {
            stream: source.stream(),
            pipeline: source.pipeline(),
            subjects: &arguments.range.subject,
            range: range.clone(),
            layout,
        };
        let stop = stop_on_signal()?;
        if range.follows {
            stop_with_reader();
        }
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
        output: &arguments.output,
        is_for_terminal: io::stderr().is_terminal(),
        elapsed: began.elapsed(),
    };
    to_stderr(&summary.text());
    if arguments.output.adds_to_whole_messages() {
        to_stderr(
            "Parquet also has each whole payload and its headers. For only the named columns, export CSV.\n",
        );
    }
    Ok(if exported.is_clean() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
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
        ExportError::Gate(_) | ExportError::Proposal(_) | ExportError::RowsOfItems => EXIT_CONFIG,
        #[cfg(not(feature = "parquet"))]
        ExportError::NoParquet => EXIT_CONFIG,
        #[cfg(feature = "parquet")]
        ExportError::ParquetColumns(_) => EXIT_CONFIG,
        ExportError::Exists(_)
        | ExportError::Directory(_)
        | ExportError::Create(..)
        | ExportError::Write(_)
        | ExportError::TooManySubjects(_)
        | ExportError::OutputClosed
        | ExportError::Interrupted => 1,
    };
    fail(code, &chain(error))
}

/// Draws no progress bar, which would get mixed with the records or with a pager.
struct LinesOnly;

impl ProgressReporter for LinesOnly {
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
