//! What is particular to the sinks that write files or objects: their state files, and what their
//! destination can hold from other writers.

use std::path::Path;
use std::sync::Arc;

use tokio::task::spawn_blocking;

use super::kit::disk::{is_unused, owner_of_collected};
use super::{SinkTable, SinkType};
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

impl SinkTable {
    /// The directory whose subdirectory `.jetsink` has the sink's state.
    pub(crate) fn output_directory(&self) -> Option<&Path> {
        #[cfg(feature = "object_store")]
        if self.is(SinkType::object_store) {
            return self.object_store.directory.as_deref();
        }
        let directories = [
            (SinkType::file, &self.file.directory),
            (SinkType::files, &self.files.directory),
        ];
        let (_, directory) = directories.into_iter().find(|(kind, _)| self.is(*kind))?;
        Some(directory)
    }

    /// The directory or the database file, if the sink writes to a disk of this machine.
    pub(crate) fn local_path(&self) -> Option<&Path> {
        #[cfg(feature = "sqlite")]
        if self.is(SinkType::sqlite) {
            return Some(&self.sqlite.path);
        }
        #[cfg(feature = "iceberg")]
        if self.is(SinkType::iceberg) {
            return self.iceberg.catalog_file();
        }
        self.output_directory()
    }

    /// Whether nothing was ever written at the local path.
    pub(crate) fn is_unused_path(&self) -> bool {
        match self.output_directory() {
            Some(directory) => is_unused(directory),
            None => self.local_path().is_some_and(|file| !file.exists()),
        }
    }

    /// The file of a SQLite sink, if it does not exist.
    pub(crate) fn missing_database(&self) -> Option<&Path> {
        #[cfg(feature = "sqlite")]
        if self.is(SinkType::sqlite) {
            return self.local_path().filter(|file| !file.exists());
        }
        None
    }

    pub(crate) fn is_bucket(&self) -> bool {
        self.bucket_address().is_some()
    }

    /// Whether both sinks write their objects below one URL of one store.
    pub(crate) fn shares_bucket_url(&self, other: &Self) -> bool {
        let ours = self.bucket_address();
        ours.is_some() && ours == other.bucket_address()
    }

    /// Looks at the destination of a new durable, which wants the messages `since` that time.
    /// `None` also if the destination does not tell.
    pub(crate) async fn unrecognized_contents(
        &self,
        source: Arc<SourceNames>,
        stream_created: Timestamp,
        since: Timestamp,
    ) -> Option<UnrecognizedContents> {
        if let Some((stream, durable)) = self.output_directory().and_then(owner_of_collected)
            && (&stream, &durable) != (&source.stream, &source.consumer)
        {
            return Some(UnrecognizedContents::Collected { stream, durable });
        }
        #[cfg(feature = "object_store")]
        if self.is(SinkType::object_store) {
            return Box::pin(self.object_store.foreign_files(&source, stream_created)).await;
        }
        let settings = self.is(SinkType::file).then(|| self.file.clone())?;
        let search = move || settings.unindexed_segments(&source, since);
        spawn_blocking(search).await.ok()?
    }

    /// The URL and the endpoint of a bucket.
    fn bucket_address(&self) -> Option<(String, Option<String>)> {
        #[cfg(feature = "object_store")]
        if self.is(SinkType::object_store) && self.object_store.directory.is_none() {
            let endpoint = self.object_store.endpoint.as_ref();
            let endpoint = endpoint.map(|url| url.expose().trim_end_matches('/').to_owned());
            let url = super::address::location(&self.object_store)?;
            let url = url.trim_end_matches('/').to_owned();
            return Some((url, endpoint));
        }
        None
    }

    pub(super) fn is(&self, kind: SinkType) -> bool {
        self.kind == kind
    }
}
