//! Reads a stream without consuming it, and writes to one file or a pipe (docs/guides/export.md).
//!
//! | file | what it does |
//! |---|---|
//! | `range`, `subjects`, `latest`, `last` | which messages the request selects |
//! | `reader` | reads those messages from the server |
//! | `copies` | the redriven copies that repeat an exported message |
//! | `fields` | the columns of `--propose-columns` |
//! | `writer` | the thread that runs `stages` and `encoder` on batches of messages |
//! | `layout`, `encoder`, `csv`, `compression` | the formats |
//! | `target` | the file, which appears whole or not at all |

mod compression;
mod copies;
mod csv;
mod encoder;
mod fields;
mod last;
mod latest;
mod layout;
mod range;
mod reader;
mod report;
mod stages;
mod subjects;
mod target;
mod writer;

use std::io;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::subject::SubjectPattern;
use jetsink_config::Settings;
use jetsink_nats::{Connection, NatsError, Removed, StreamScanner};
use jetsink_pipeline::changes::check_export;
use jetsink_sinks_contract::TableOutline;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use self::copies::CopyFinder;
use self::encoder::ExportEncoder;
use self::fields::NewFieldWatch;
use self::latest::LatestSequences;
pub use self::layout::{ExportCompression, ExportFormat, ExportLayout};
pub use self::range::ExportRange;
use self::reader::ExportReader;
pub use self::report::ExportReport;
use self::stages::MessageStages;
use self::subjects::ExportSubjects;
pub use self::target::ExportTarget;
use self::writer::ExportWriter;
use super::progress::ProgressReporter;
use super::setup::columns::UnsuitableConfiguration;
#[cfg(feature = "parquet")]
use jetsink_sinks_parquet::file::ParquetFileError;
use jetsink_stages::GateError;

/// How long the reader of a pipe has for the last lines, after a signal has ended `--follow`.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// What to export, and in which form.
pub struct ExportRequest<'a> {
    pub stream: &'a str,
    /// The pipeline whose filters and stages apply. Its sink is not opened.
    pub pipeline: Option<&'a Settings>,
    /// Empty for all subjects.
    pub subjects: &'a [SubjectPattern],
    pub range: ExportRange,
    pub layout: ExportLayout,
}

/// Why an export has not reached its end. No file is left behind.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    #[error(transparent)]
    Nats(#[from] NatsError),
    #[error(transparent)]
    Gate(#[from] GateError),
    #[error(transparent)]
    Proposal(#[from] UnsuitableConfiguration),
    #[error("{} exists and is left as it is; name another file, or add --force", .0.display())]
    Exists(PathBuf),
    #[error("{} is a directory; name a file, such as orders.ndjson", .0.display())]
    Directory(PathBuf),
    #[error("cannot create {}", .0.display())]
    Create(PathBuf, #[source] io::Error),
    #[error("cannot write the export")]
    Write(#[from] io::Error),
    #[error(
        "the configuration makes a row of each item (rows), and an export has a row for each \
         message; choose the columns by --column, or export NDJSON"
    )]
    RowsOfItems,
    #[cfg(feature = "parquet")]
    #[error(transparent)]
    ParquetColumns(ParquetFileError),
    #[cfg(not(feature = "parquet"))]
    #[error("this build of jetsink cannot write Parquet; it needs the feature object_store")]
    NoParquet,
    #[error("the export was interrupted")]
    Interrupted,
    #[error(
        "--last-per-subject can hold {0} subjects, and the stream has more; choose some with --subject"
    )]
    TooManySubjects(usize),
    /// The writer thread has ended, so reading stops. Users see the writer's own result instead.
    #[error("the output takes no more records")]
    OutputClosed,
}

#[cfg(feature = "parquet")]
impl From<ParquetFileError> for ExportError {
    fn from(error: ParquetFileError) -> Self {
        let ParquetFileError::Write(cause) = error else {
            return Self::ParquetColumns(error);
        };
        // The kind tells a closed pipe from a failure.
        let cause = cause.downcast::<io::Error>();
        Self::Write(cause.map_or_else(io::Error::other, |cause| *cause))
    }
}

/// Exports the requested messages to `target`, and reports each rejected message to `progress`.
/// Nothing is acknowledged, and no consumer remains on the server.
pub async fn export(
    connection: &Connection,
    request: ExportRequest<'_>,
    target: ExportTarget,
    progress: Arc<dyn ProgressReporter>,
    stop: &CancellationToken,
) -> Result<ExportReport, ExportError> {
    let opening = async {
        let say = |text: &str| progress.say(text);
        let scanner = StreamScanner::open(connection, request.stream, say).await?;
        let sequences = request
            .range
            .resolve(scanner.pages(), &scanner.stream().state)
            .await?;
        Ok::<_, NatsError>((scanner, sequences))
    };
    let opened = stop.run_until_cancelled(Box::pin(opening)).await;
    let (scanner, mut sequences) = opened.ok_or(ExportError::Interrupted)??;
    if let Some(settings) = request.pipeline {
        check_export(settings, scanner.stream(), request.subjects).map_err(NatsError::from)?;
    }
    let subjects = ExportSubjects::new(request.pipeline, request.subjects);
    let range = &request.range;
    let reader = ExportReader {
        scanner: &scanner,
        filter: subjects.server_filter(),
        // With `--follow`, the message that replaced another arrives later anyway.
        wants_current_values: !range.has_end() && !range.follows,
        progress: &*progress,
        stop,
    };
    let open_stages =
        || MessageStages::open(&scanner.stream().config, request.pipeline, subjects.clone());
    let stages = open_stages()?;
    // The searches have their own stages, so that the report counts no message twice.
    let searches = range.last.is_some() || request.layout.proposes_columns;
    let search_stages = searches.then(open_stages).transpose()?;
    let (file, partial) = target.create()?;
    let mut selected = Box::pin(select(&reader, &request, &mut sequences, search_stages)).await;

    let mut proposed = selected
        .as_mut()
        .ok()
        .and_then(|selection| selection.columns.take());
    let new_fields = proposed.as_ref().map(NewFieldWatch::new);
    let mut layout = request.layout;
    if let Some(table) = &mut proposed {
        fields::override_columns(table, std::mem::take(&mut layout.columns));
    }
    let table = proposed.or_else(|| request.pipeline?.sink.table_outline());
    let encoder = ExportEncoder::new(layout, table, file)?;
    let mut writer = ExportWriter::start(
        stages,
        CopyFinder::new(connection, request.stream, *sequences.start()),
        encoder,
        new_fields,
        partial.is_some(),
        Arc::clone(&progress),
    )?;

    let copying = async { copy(&reader, range, &sequences, selected?, &mut writer).await };
    let copied = Box::pin(copying).await;
    let finished = finish(writer, copied, range.follows, stop).await;
    progress.end();
    let (written, removed) = finished?;
    if let Some(partial) = partial {
        partial.persist()?;
    }
    Ok(ExportReport {
        written,
        sequences,
        removed,
        stream: scanner.stream().clone(),
    })
}

/// What the reads before the export have found.
struct Selection {
    /// For `--last-per-subject`.
    latest: Option<LatestSequences>,
    removed: Removed,
    /// For `--propose-columns`.
    columns: Option<TableOutline>,
}

/// Narrows `sequences` for `--last` and `--last-per-subject`, and finds the columns.
async fn select(
    reader: &ExportReader<'_>,
    request: &ExportRequest<'_>,
    sequences: &mut RangeInclusive<u64>,
    search_stages: Option<MessageStages>,
) -> Result<Selection, ExportError> {
    let range = &request.range;
    let mut latest = None;
    let mut removed = Removed::NoneSeen;
    if range.last_per_subject {
        reader
            .progress
            .begin("finding subjects", Some(length(sequences)));
        let (found, missed) = reader.find_latest(sequences.clone()).await?;
        let end = found.highest().unwrap_or(0).max(*sequences.end());
        *sequences = *sequences.start()..=end;
        (latest, removed) = (Some(found), missed);
    }
    if let Some((count, stages)) = range.last.zip(search_stages.as_ref()) {
        *sequences =
            last::narrow(reader, sequences.clone(), latest.as_ref(), stages, count).await?;
    }
    let mut columns = None;
    if let Some(stages) = search_stages.filter(|_| request.layout.proposes_columns) {
        columns =
            fields::propose(reader, request, sequences.clone(), latest.as_ref(), &stages).await?;
    }
    Ok(Selection {
        latest,
        removed,
        columns,
    })
}

/// Sends the messages to the writer. Returns whether the stream removed selected messages before
/// they were read.
async fn copy(
    reader: &ExportReader<'_>,
    range: &ExportRange,
    sequences: &RangeInclusive<u64>,
    selection: Selection,
    writer: &mut ExportWriter,
) -> Result<Removed, ExportError> {
    let Selection {
        latest,
        mut removed,
        ..
    } = selection;
    reader.progress.begin("exporting", Some(length(sequences)));
    let missed = reader
        .read(sequences.clone(), latest.as_ref(), writer)
        .await?;
    if missed != Removed::NoneSeen {
        removed = missed;
    }
    if range.follows {
        let first_new = sequences.end().saturating_add(1).max(*sequences.start());
        reader.follow(first_new, writer).await?;
    }
    Ok(removed)
}

/// Completes the output, unless the read has failed. A signal is the normal end of `--follow`.
async fn finish(
    writer: ExportWriter,
    copied: Result<Removed, ExportError>,
    follows: bool,
    stop: &CancellationToken,
) -> Result<(report::ExportCounts, Removed), ExportError> {
    let (written, removed) = match copied {
        Ok(removed) => (stop.run_until_cancelled(writer.finish()).await, removed),
        Err(ExportError::OutputClosed) => (Some(writer.finish().await), Removed::NoneSeen),
        Err(ExportError::Interrupted) if follows => (
            timeout(FLUSH_TIMEOUT, writer.finish()).await.ok(),
            Removed::NoneSeen,
        ),
        Err(error) => {
            stop.run_until_cancelled(writer.abandon()).await;
            return Err(error);
        }
    };
    Ok((written.ok_or(ExportError::Interrupted)??, removed))
}

const fn length(sequences: &RangeInclusive<u64>) -> u64 {
    sequences
        .end()
        .saturating_add(1)
        .saturating_sub(*sequences.start())
}
