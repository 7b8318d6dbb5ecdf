//! Reads which messages the table has, for `jetsink audit`. It reads one snapshot as a query would,
//! and never lists the storage.

use std::sync::Arc;

use iceberg::spec::{ManifestContentType, TableMetadata};
use jetsink_base::clock::Timestamp;
use jetsink_delivery::BoxFuture;
use jetsink_message::envelope::Identity;
use jetsink_sinks_contract::{ReadBack, ReadBackError, ReadScope, RecordVisitor};

use super::catalog::Catalog;
use super::error::TableError;
use super::identities::IdentityColumns;
use super::lookup::Lookup;
use super::search::Search;

/// How often the read begins again because its snapshot has expired meanwhile.
const MAX_RESTARTS: usize = 5;

pub(super) struct TableReader {
    catalog: Arc<dyn Catalog>,
    stream: Arc<str>,
    /// Keeps its caches from one range of sequences to the next.
    lookup: Option<Lookup>,
}

/// What one snapshot has for a scope.
struct Content {
    /// The audit limits its scopes, and so their number.
    messages: Vec<Identity>,
    has_delete_files: bool,
}

impl TableReader {
    pub(super) fn new(catalog: Arc<dyn Catalog>, stream: &str) -> Self {
        Self {
            catalog,
            stream: stream.into(),
            lookup: None,
        }
    }

    async fn read_current(&mut self, scope: &ReadScope) -> Result<Content, ReadBackError> {
        let mut restarts = 0;
        loop {
            let loaded = self.catalog.load().await;
            let loaded = loaded.map_err(|error| ReadBackError::Unavailable(error.to_string()))?;
            let metadata = loaded.ok_or_else(|| refused("does not exist"))?;
            let columns = IdentityColumns::of(&metadata);
            let columns = columns.ok_or_else(|| {
                refused("lacks one of the columns stream, stream_sequence and timestamp_ns")
            })?;
            let known = self.lookup.take().filter(|known| known.columns == columns);
            let lookup =
                known.unwrap_or_else(|| Lookup::new(self.catalog.storage(), &self.stream, columns));
            let content = read_snapshot(&lookup, &metadata, scope).await;
            self.lookup = Some(lookup);
            match content {
                Ok(content) => return Ok(content),
                Err(error) if error.is_missing_file() && restarts < MAX_RESTARTS => restarts += 1,
                Err(error) => return Err(ReadBackError::Unavailable(error.to_string())),
            }
        }
    }
}

impl ReadBack for TableReader {
    fn read<'a>(
        &'a mut self,
        scope: &'a ReadScope,
        visitor: &'a mut dyn RecordVisitor,
    ) -> BoxFuture<'a, Result<(), ReadBackError>> {
        Box::pin(async move {
            // Nothing is reported before the whole snapshot is read, since a restart repeats rows.
            let mut content = self.read_current(scope).await?;
            if content.has_delete_files {
                // An update is a delete and a new row, so two rows prove no double.
                content.messages.sort_unstable();
                content.messages.dedup();
            }
            for message in content.messages {
                visitor.record(message.into());
            }
            if content.has_delete_files {
                visitor.note_destroyed(
                    "the table has delete files, which the audit does not apply: until a \
                     compaction removes them, the audit shows only that each message was stored, \
                     not that its row is still there, or there only once"
                        .to_owned(),
                );
            }
            Ok(())
        })
    }
}

async fn read_snapshot(
    lookup: &Lookup,
    metadata: &TableMetadata,
    scope: &ReadScope,
) -> Result<Content, TableError> {
    let always = Timestamp(i64::MIN)..=Timestamp(i64::MAX);
    let search = Search::within(&scope.sequences, &always);
    let mut messages = Vec::new();
    let mut note = |message: Identity| messages.push(message);
    lookup.search(metadata, search, &mut note).await?;
    let manifests = lookup.current_manifests(metadata).await?;
    let has_delete_files = manifests.iter().any(|manifest| {
        manifest.content == ManifestContentType::Deletes
            && (manifest.has_added_files() || manifest.has_existing_files())
    });
    Ok(Content {
        messages,
        has_delete_files,
    })
}

fn refused(problem: &str) -> ReadBackError {
    ReadBackError::Refused(format!(
        "the table {problem}; check sink.iceberg.table, or run the pipeline first"
    ))
}
