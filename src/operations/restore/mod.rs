//! Brings archived messages back: into a stream, or through a pipeline into its sink
//! (docs/guides/restore.md).
//!
//! The archive is read once, before anything is changed. So the plan has exact numbers, and a
//! damaged file is found before the first message is published.
//!
//! | file | what it does |
//! |---|---|
//! | `scan` | reads the selected records |
//! | `sorter` | orders the messages, on disk if they are many |
//! | `spooled` | encodes a message for the sorter |
//! | `contents` | counts the messages, and detects that the stream has reused sequences |
//! | `to_stream` | plans and runs a restore into a stream |
//! | `target` | checks that stream |
//! | `earlier_copies` | finds the messages that an earlier run has published |
//! | `publisher` | publishes the remaining messages |
//! | `to_pipeline` | plans and runs a restore into a sink |
//! | `gate` | chooses the stages for each message |
//! | `keyed` | checks a table that keeps one row per key |
//! | `catch_up` | checks a destination that already has records |
//! | `repeats` | finds the redriven copies that a sink does not need |
//! | `newer_values` | checks that no newer value is replaced |

mod catch_up;
mod contents;
mod earlier_copies;
mod gate;
mod keyed;
mod newer_values;
mod publisher;
mod repeats;
mod scan;
mod sorter;
mod spooled;
mod target;
mod to_pipeline;
mod to_stream;

use std::io;
use std::ops::RangeInclusive;

use jetsink_base::clock::Timestamp;
use jetsink_base::subject::SubjectPattern;
use jetsink_config::Settings;
use jetsink_message::envelope::SourceNames;
use jetsink_nats::{ApiError, NatsError};
use jetsink_sinks::archive;
use jetsink_sinks_contract::ReadBackError;
use jetsink_sinks_contract::archive::ArchiveReader;
use jetsink_stages::GateError;
use jetsink_stages::encryption::Decryptor;

pub use self::contents::RestoreSummary;
pub use self::to_pipeline::{PipelinePlan, PipelineRequest, RestoreCounts};
pub use self::to_stream::{Continuation, StreamPlan, StreamRequest};
use super::late_writes::NewerValue;
use super::replay::ReplayError;

/// The archive to read, the messages to select from it, and how to treat them.
pub struct RestoreSource {
    pub archives: Archives,
    pub selection: RestoreSelection,
    pub decryptor: Decryptor,
    /// Encrypted bodies are restored as the archive has them.
    pub keeps_encrypted: bool,
    /// What is damaged or cannot be restored is left out. Otherwise it prevents the restore.
    pub allows_partial: bool,
}

/// The harms that the operator accepts.
#[derive(Clone, Copy, Debug, Default)]
pub struct AcceptedHarms {
    /// `--allow-repeats`
    pub repeats: bool,
    /// `--overwrite`
    pub overwrites: bool,
}

/// The archives of one restore. A partitioned pipeline can have one for each partition.
pub struct Archives {
    places: Vec<Box<dyn ArchiveReader>>,
    /// Whether the pipeline that writes them has a transform today; `None` if it is not known.
    has_transform: Option<bool>,
}

impl Archives {
    /// Opens the archive at this address: a directory, a file or a bucket.
    pub fn at(address: &str) -> Result<Self, RestoreError> {
        Ok(Self {
            places: vec![archive::at(address)?],
            has_transform: None,
        })
    }

    /// Opens the archives that a pipeline and its partitions write to.
    pub fn of_pipeline(settings: &Settings) -> Result<Self, RestoreError> {
        let mut pipelines = settings.pipelines();
        pipelines.dedup_by(|next, previous| next.sink == previous.sink);
        let places = pipelines.iter().map(|pipeline| {
            let source = SourceNames::shared(&pipeline.consumer.stream, &pipeline.consumer.durable);
            archive::of_sink(&pipeline.sink, &source)
        });
        Ok(Self {
            places: places.collect::<Result<_, _>>()?,
            has_transform: Some(!settings.gate.transform.is_off()),
        })
    }
}

/// Which messages of an archive are restored.
#[derive(Clone, Debug)]
pub struct RestoreSelection {
    /// The stream that stored them. `None`: the one that the records name.
    pub stream: Option<String>,
    pub sequences: RangeInclusive<u64>,
    /// Inclusive.
    pub since: Option<Timestamp>,
    /// Exclusive.
    pub until: Option<Timestamp>,
    /// Empty for all subjects.
    pub subjects: Vec<SubjectPattern>,
}

impl RestoreSelection {
    /// Whether the operator has said where to begin.
    const fn has_start(&self) -> bool {
        *self.sequences.start() > 0 || self.since.is_some()
    }
}

/// Why a restore does not begin, or stops.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(transparent)]
    Archive(#[from] ReadBackError),
    #[error(transparent)]
    Nats(#[from] NatsError),
    #[error(transparent)]
    Gate(#[from] GateError),
    #[error("the sink cannot be opened: {0}")]
    Sink(#[from] ReplayError),
    #[error(
        "cannot use a temporary file: {0}; set TMPDIR to a directory with room for the messages"
    )]
    TemporaryFile(#[from] io::Error),
    #[error("the archive has no message in this selection{hint}")]
    Empty { hint: String },
    #[error(
        "{problems}; nothing was restored. Remove the cause, or add --partial to restore the rest"
    )]
    Incomplete { problems: String },
    #[error(transparent)]
    Refused(#[from] RestoreObstacle),
    #[error("stopped after {done} of {total} messages: {cause}; run the same command to continue")]
    Stopped {
        done: u64,
        total: u64,
        cause: String,
    },
    /// As `Stopped`, for a restore into a sink.
    #[error("stopped after {done} of {total} messages: {cause}")]
    Unfinished {
        done: u64,
        total: u64,
        cause: String,
        /// The first message that is not stored, if the destination cannot say which it has.
        continue_at: Option<u64>,
    },
}

impl From<ApiError> for RestoreError {
    fn from(error: ApiError) -> Self {
        Self::Nats(error.into())
    }
}

/// Why a restore could give a wrong result. Nothing has been changed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreObstacle {
    #[error("Parquet objects do not name their stream; name it with --stream")]
    NoStreamName,
    #[error("the records name the stream {0:?}, and no stream can have this name")]
    InvalidStreamName(String),
    #[error("the archive has messages of the streams {0} and {1}; choose one with --stream")]
    SeveralStreams(String, String),
    #[error(
        "the archive mixes histories of stream {stream}, which was created again or has lost \
         messages: sequence {} was stored at {}, and sequence {} at {}. Choose one history with \
         --since or --until",
        .earlier.0, .earlier.1.rfc3339(), .later.0, .later.1.rfc3339()
    )]
    MixedHistories {
        stream: String,
        earlier: (u64, Timestamp),
        later: (u64, Timestamp),
    },
    #[error("{0}")]
    TargetClosed(String),
    #[error(
        "stream {0} is the source of these messages, so its consumers and the archive would get \
         them a second time; restore into a new stream"
    )]
    TargetIsSource(String),
    #[error(
        "stream {target} feeds stream {origin}, the source of these messages, so its consumers and \
         the archive would get them a second time; restore into another stream"
    )]
    TargetFeedsSource { target: String, origin: String },
    #[error("stream {target} would refuse a part of the messages ({limit}); raise the limit")]
    TargetTooSmall { target: String, limit: String },
    #[error(
        "stream {target} has removed its message {removed}, so jetsink cannot tell which messages \
         an earlier restore has published. Use a new stream. Or, if no message of this selection \
         was ever restored into stream {target}, add --ignore-up-to {last}"
    )]
    TargetHasRemoved {
        target: String,
        removed: u64,
        last: u64,
    },
    #[error("--ignore-up-to is beyond the end of stream {target}, whose last sequence is {last}")]
    BeyondTarget { target: String, last: u64 },
    #[error(
        "the archive is from stream {archive}, but the pipeline reads stream {pipeline}; use a \
         configuration whose consumer.stream is {archive}"
    )]
    OtherStream { archive: String, pipeline: String },
    #[error(
        "each partition has a sink of its own, and a record does not name its partition; restore \
         with a configuration that has one sink"
    )]
    SinkPerPartition,
    #[error(
        "the destination would get records a second time: {cause}. Its newest message is sequence {newest}, so \
         --sequence {}.. writes the later ones. Messages that were in flight or waiting when its pipeline stopped can be \
         missing below that; --sequence also writes such a range, without this check",
        .newest + 1
    )]
    WouldDouble { cause: String, newest: u64 },
    #[error(
        "{who} would get the messages as new, and so perhaps a second time; nothing was published. Stop the daemons, \
         delete the durables of stream {target} with nats consumer rm, and create them after the restore. Or add \
         --allow-repeats"
    )]
    WouldRepeat { target: String, who: String },
    #[error(
        "jetsink cannot ask the destination what it has{0}, so it may get messages a second time; nothing was written. \
         Add --sequence N.. with the first message that it lacks, or --allow-repeats to send all"
    )]
    MayRepeat(String),
    #[error(transparent)]
    WouldOverwrite(NewerValue),
    #[error(
        "stream {0} has a subject transform, and the archive has the subjects that it made, so they would be transformed \
         twice; remove the transform, restore, and then add it again"
    )]
    TransformsTwice(String),
    #[error(
        "Parquet does not record whether a transform has changed its messages; add --transformed \
         yes if the archiving pipeline had a transform, or --transformed no"
    )]
    TransformUnknown,
    #[error(
        "the table has a key, and rows from another history of stream {0}, so jetsink cannot tell \
         which message of a key is newer; restore into a new table"
    )]
    OtherHistory(String),
    #[error(
        "the table has a key, and jetsink cannot verify that its rows are from the same history as \
         the archive ({0}); restore into a new table"
    )]
    HistoryUnknown(String),
}

/// Whether a stream can have this name. With a dot, the message ids of copies would be ambiguous.
pub fn is_stream_name(name: &str) -> bool {
    let is_forbidden = |sign: char| sign.is_whitespace() || ".*>/\\".contains(sign);
    !name.is_empty() && !name.contains(is_forbidden)
}

/// Whether a subject passes these filters. Without any, every subject does.
fn is_selected(filters: &[SubjectPattern], subject: &str) -> bool {
    filters.is_empty() || filters.iter().any(|filter| filter.matches(subject))
}

/// Converts a size or a count, saturating on overflow.
fn as_u64(number: usize) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}
