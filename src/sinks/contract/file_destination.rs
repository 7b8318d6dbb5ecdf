//! What the destination of files or objects can hold from other writers.

use std::sync::Arc;

use super::SinkTable;
use super::kit::disk::owner_of_collected;
use crate::base::clock::Timestamp;
use crate::message::envelope::SourceNames;

/// Data in which the sink would not recognize the stream's messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum UnrecognizedContents {
    /// Segments of this stream, without their index.
    Segments {
        /// The highest sequence with which a segment begins.
        last_named: u64,
        /// The highest sequence of a record. `None` if the lines have only payloads.
        last_stored: Option<u64>,
    },
    /// Nothing, but the directory belongs to another durable, whose files a program may have collected.
    Collected { stream: String, durable: String },
    /// Data files with other names, as a compaction leaves them, or in the directories of another `partition`.
    ForeignFiles { example: String },
    /// Objects of this stream in another format, whose messages the sink would skip.
    OtherFormat { example: String },
}

/// How new files would differ from a sample of the stored Parquet files.
#[derive(Debug, Default)]
pub(crate) struct ColumnDifferences {
    pub(crate) has_configured_columns: bool,
    /// The typed columns that only the stored files have.
    pub(crate) dropped: Vec<String>,
    /// The configured columns that no stored file has.
    pub(crate) added: Vec<String>,
    /// The format of new files, unless it is Parquet.
    pub(crate) other_format: Option<&'static str>,
}

impl SinkTable {
    /// See [`FileOutput::unrecognized_contents`](super::abilities::FileOutput::unrecognized_contents).
    pub(crate) async fn unrecognized_contents(
        &self,
        source: Arc<SourceNames>,
        stream_created: Timestamp,
        since: Timestamp,
    ) -> Option<UnrecognizedContents> {
        let files = self.abilities().files?;
        let kind = self.facts(&source.stream, &source.consumer).kind;
        if let Some((stream, durable)) = kind.directory().and_then(owner_of_collected)
            && (&stream, &durable) != (&source.stream, &source.consumer)
        {
            return Some(UnrecognizedContents::Collected { stream, durable });
        }
        files
            .unrecognized_contents(source, stream_created, since)
            .await
    }
}
