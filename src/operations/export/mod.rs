//! Reads a range of a stream once, and writes it to one file or a pipe (docs/guides/restore.md#exporting).
//!
//! | file | what it does |
//! |---|---|
//! | `range`, `subjects` | which messages the request selects |
//! | `writer` | the thread that runs `stages` and `encoder` on batches of messages |
//! | `layout`, `encoder`, `csv`, `compression` | the formats |
//! | `target` | the file, which appears whole or not at all |

mod compression;
mod csv;
mod encoder;
mod layout;
mod range;
mod report;
mod stages;
mod subjects;
mod target;
mod writer;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use self::encoder::Encoder;
pub(crate) use self::layout::{Compression, Format, Layout};
pub(crate) use self::range::Range;
pub(crate) use self::report::Report;
use self::stages::MessageStages;
use self::subjects::Subjects;
pub(crate) use self::target::Target;
use self::writer::Writer;
use super::progress::Progress;
use crate::base::subject::SubjectPattern;
use crate::config::Settings;
use crate::nats::{Connection, NatsError, Scan, StreamScanner};
#[cfg(feature = "object_store")]
use crate::sinks::ParquetFileError;
use crate::stages::GateError;

/// What to export, and in which form.
pub(crate) struct Request<'a> {
    pub(crate) stream: &'a str,
    /// The pipeline whose filters and stages apply. Its sink is not opened.
    pub(crate) pipeline: Option<&'a Settings>,
    /// Empty for all subjects.
    pub(crate) subjects: &'a [SubjectPattern],
    pub(crate) range: Range,
    pub(crate) layout: Layout,
}

/// Why an export has not reached its end. No file is left behind.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExportError {
    #[error(transparent)]
    Nats(#[from] NatsError),
    #[error(transparent)]
    Gate(#[from] GateError),
    #[error("{} exists and is left as it is; name another file, or add --force", .0.display())]
    Exists(PathBuf),
    #[error("{} is a directory; name a file, such as orders.ndjson", .0.display())]
    Folder(PathBuf),
    #[error("cannot create {}", .0.display())]
    Create(PathBuf, #[source] io::Error),
    #[error("cannot write the export")]
    Write(#[from] io::Error),
    #[error(
        "the configuration makes a row of each item (rows), and an export has a row for each \
         message; choose the columns by --column, or export NDJSON"
    )]
    RowsOfItems,
    #[cfg(feature = "object_store")]
    #[error(transparent)]
    ParquetColumns(ParquetFileError),
    #[cfg(not(feature = "object_store"))]
    #[error("this build of jetsink cannot write Parquet; it needs the feature object_store")]
    NoParquet,
    #[error("the export was interrupted")]
    Interrupted,
}

#[cfg(feature = "object_store")]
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

/// Exports the range, and names each rejected message in a note. Nothing is acknowledged, and no
/// consumer remains.
pub(crate) async fn export(
    connection: &Connection,
    request: Request<'_>,
    target: Target,
    progress: Arc<dyn Progress>,
    stop: &CancellationToken,
) -> Result<Report, ExportError> {
    let subjects = Subjects::new(request.pipeline, request.subjects);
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
    let (scanner, sequences) = opened.ok_or(ExportError::Interrupted)??;
    let mut scan = scanner.range(sequences.clone(), subjects.server_filter());

    let stages = MessageStages::open(&scanner.stream().config, request.pipeline, subjects)?;
    let (file, partial) = target.create()?;
    let table = request
        .pipeline
        .and_then(|settings| settings.sink.chosen().table_outline());
    let encoder = Encoder::new(request.layout, table, file)?;
    let writer = Writer::start(stages, encoder, partial.is_some(), Arc::clone(&progress))?;

    progress.begin("exporting", Some(scan.length()));
    let copying = Box::pin(copy(&mut scan, writer, &*progress));
    let copied = stop.run_until_cancelled(copying).await;
    progress.end();
    scan.close().await;
    let written = copied.ok_or(ExportError::Interrupted)??;
    if let Some(partial) = partial {
        partial.persist()?;
    }
    Ok(Report {
        written,
        sequences,
        removed: scan.removed(),
        stream: scanner.stream().clone(),
    })
}

async fn copy(
    scan: &mut Scan<'_>,
    writer: Writer,
    progress: &dyn Progress,
) -> Result<report::Written, ExportError> {
    loop {
        match scan.next_batch().await {
            Ok(Some(batch)) => {
                if !writer.send(batch).await {
                    break;
                }
                progress.advance(scan.done());
            }
            Ok(None) => break,
            Err(error) => {
                writer.abandon().await;
                return Err(error.into());
            }
        }
    }
    writer.finish().await
}
