//! What the chosen sink can tell about the contents of its destination.

use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::sql::catalog::{ExistingTable, TableCatalog, read_configured_table};
use jetsink_sinks_contract::{ReadBackError, UnrecognizedContents};
use jetsink_sinks_kit::disk::owner_of_collected;

use crate::SinkTable;

impl SinkTable {
    /// `None` unless the chosen sink names a table of an SQL database.
    pub fn catalog(&self) -> Option<Arc<dyn TableCatalog>> {
        self.abilities().sql?.catalog()
    }

    /// Reads the table of the chosen sink, as [`read_configured_table`] does.
    pub async fn existing_table(&self) -> Result<Option<ExistingTable>, ReadBackError> {
        read_configured_table(self.catalog().as_deref()).await
    }

    /// See [`FileOutput::unrecognized_contents`](jetsink_sinks_contract::abilities::FileOutput::unrecognized_contents).
    pub async fn unrecognized_contents(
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
