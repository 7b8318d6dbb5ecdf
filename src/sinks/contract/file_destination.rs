//! What the destination of files or objects can hold from other writers.

/// Data in which the sink would not recognize the stream's messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnrecognizedContents {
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
pub struct ColumnDifferences {
    pub has_configured_columns: bool,
    /// The typed columns that only the stored files have.
    pub dropped: Vec<String>,
    /// The configured columns that no stored file has.
    pub added: Vec<String>,
    /// The format of new files, unless it is Parquet.
    pub other_format: Option<&'static str>,
}
