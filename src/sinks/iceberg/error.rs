//! Why the table cannot be read or written. No message is ever to blame for these errors.

use std::time::Duration;

use iceberg::spec::DataFileBuilderError;
use jetsink_disposition::Fault;
use jetsink_sinks_parquet::SchemaError;
use parquet::errors::ParquetError;
use tokio::task::spawn_blocking;

use super::catalog::CatalogError;
use super::storage::StorageError;

#[derive(Debug, thiserror::Error)]
pub(super) enum TableError {
    #[error(transparent)]
    Catalog(#[from] CatalogError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Layout(#[from] LayoutError),
    #[error(
        "the catalog no longer has the table; restore the table, or restart jetsink to create an \
         empty one"
    )]
    Dropped,
    #[error(
        "the table was replaced by another table of the same name; restart jetsink to write into \
         the new table, and run `jetsink audit` to find the messages that it lacks"
    )]
    Replaced,
    #[error("{0}, again and again, although no other writer has changed the table")]
    LastingConflict(String),
    #[error("the columns of the table changed during the write")]
    ColumnsChanged,
    #[error("the catalog confirmed a commit, but the table in its response lacks the new snapshot")]
    NotApplied,
    #[error(
        "the catalog and the storage did not finish within {0:.0?}; if they are only slow, raise \
         delivery.write_timeout"
    )]
    Timeout(Duration),
    #[error("the file {location} of the table cannot be read: {cause}")]
    Unreadable {
        location: String,
        cause: FormatError,
    },
    #[error("a file for the table cannot be encoded: {0}")]
    Unwritable(FormatError),
}

/// Why the table does not suit the settings.
#[derive(Debug, thiserror::Error)]
pub(super) enum LayoutError {
    #[error(
        "the table has format version {0}, and jetsink writes only version 2; use a table with \
         the property format-version = 2"
    )]
    FormatVersion(u8),
    #[error("the table is encrypted, and jetsink cannot write encrypted files; use another table")]
    Encrypted,
    #[error(
        "the column {column} has the type {found} in the table, and jetsink needs {wanted}; change \
         the type in the table or in sink.iceberg.columns, or use a new column name"
    )]
    OtherType {
        column: String,
        found: String,
        wanted: String,
    },
    #[error(
        "the column {0} was dropped from the table; add the column again, or change \
         sink.iceberg.columns so that jetsink does not need it"
    )]
    Vanished(String),
    #[error(
        "jetsink needs a column {wanted}, and the table has {found}, which most engines treat as \
         the same name; use the same spelling in the table and in sink.iceberg.columns"
    )]
    OtherSpelling { wanted: String, found: String },
    #[error(
        "jetsink cannot write the column {column}, which has the type {found}; make the column \
         optional, and leave it out of sink.iceberg.columns"
    )]
    UnsupportedColumn { column: String, found: String },
    #[error(transparent)]
    Columns(#[from] SchemaError),
    #[error("the partition {field} cannot be written: {cause}")]
    Partition {
        field: String,
        cause: PartitionError,
    },
    #[error(
        "jetsink cannot write the partitions {fields:?} of the table ({}); remove one of the fields \
         that overlap, such as the day beside the hour", cause.message()
    )]
    Partitioning {
        fields: Vec<String>,
        cause: Box<iceberg::Error>,
    },
    #[error("the columns do not form a valid table: {}", .0.message())]
    Invalid(Box<iceberg::Error>),
}

/// What is wrong with one field of a partitioning.
#[derive(Debug, thiserror::Error)]
pub(super) enum PartitionError {
    #[error(
        "it is none of COLUMN, year(COLUMN), month(COLUMN), day(COLUMN), hour(COLUMN), \
         bucket(N, COLUMN) and truncate(N, COLUMN)"
    )]
    Syntax,
    #[error("there is no such column")]
    NoColumn,
    #[error("the transform does not apply to a column of the type {0}")]
    OtherType(String),
    #[error("jetsink does not write partition values of the type {0}; use bucket(N, COLUMN)")]
    UnsupportedValue(String),
    #[error("jetsink does not know its transform")]
    UnknownTransform,
    #[error("its name may contain only letters, digits and _; rename the partition field")]
    Name,
    #[error("{}", .0.message())]
    Invalid(Box<iceberg::Error>),
}

/// What is wrong with the content of a file.
#[derive(Debug, thiserror::Error)]
pub(super) enum FormatError {
    /// The causes of this error are left out, since they can quote a value of a row.
    #[error("{}", .0.message())]
    Iceberg(Box<iceberg::Error>),
    #[error(transparent)]
    Parquet(#[from] ParquetError),
    /// The cause is left out, since it can quote a bound of a column.
    #[error("it is not a manifest in Avro")]
    NotManifest,
    #[error(transparent)]
    Entry(#[from] DataFileBuilderError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("it is not a Parquet file; rewrite the table's data files as Parquet")]
    NotParquet,
    #[error("its column {0} does not have the type that jetsink writes")]
    OtherType(&'static str),
    #[error("it is damaged")]
    Damaged,
}

impl From<iceberg::Error> for FormatError {
    fn from(error: iceberg::Error) -> Self {
        Self::Iceberg(Box::new(error))
    }
}

impl From<iceberg::Error> for LayoutError {
    fn from(error: iceberg::Error) -> Self {
        Self::Invalid(Box::new(error))
    }
}

impl LayoutError {
    /// Whether jetsink ends instead of waiting for somebody to alter the table.
    pub(super) const fn is_permanent(&self) -> bool {
        matches!(self, Self::FormatVersion(_) | Self::Encrypted)
    }
}

impl TableError {
    /// Whether a file is gone, as when its snapshot has expired since the table was loaded.
    pub(super) const fn is_missing_file(&self) -> bool {
        matches!(self, Self::Storage(StorageError::NotFound(_)))
    }

    pub(super) fn unreadable(location: &str, cause: FormatError) -> Self {
        Self::Unreadable {
            location: location.to_owned(),
            cause,
        }
    }

    pub(super) fn into_fault(self) -> Fault {
        match self {
            Self::Catalog(error) => error.into_fault(),
            Self::Storage(error) => error.into_fault(),
            Self::ColumnsChanged => Fault::throttled(self.to_string()),
            Self::Layout(_)
            | Self::Dropped
            | Self::Replaced
            | Self::LastingConflict(_)
            | Self::NotApplied
            | Self::Timeout(_)
            | Self::Unreadable { .. }
            | Self::Unwritable(_) => Fault::sink_down(self.to_string()),
        }
    }
}

/// Encodes or decodes on the blocking pool. The libraries panic on some damaged files, which
/// becomes an error here.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, FormatError> + Send + 'static,
) -> Result<T, FormatError> {
    let result = spawn_blocking(work).await;
    result.unwrap_or_else(|_| Err(FormatError::Damaged))
}
