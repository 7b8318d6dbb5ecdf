//! Compares a pipeline with the Parquet files that its destination has, before a repair adds more.

use super::SinkTable;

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

impl ColumnDifferences {
    /// Finds no difference for a sink without Parquet files, or if they cannot be read.
    pub(crate) async fn of(sink: &SinkTable) -> Self {
        #[cfg(feature = "object_store")]
        if sink.kind == super::SinkType::object_store {
            return super::object_store::stored_types::column_differences(&sink.object_store).await;
        }
        Self::default()
    }
}
