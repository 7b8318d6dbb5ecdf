//! Downloads the objects below the URL and reads their records, for `jetsink restore`.

use std::fs::File;
use std::io::{self, Read, Seek as _, Write as _};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};
use object_store::{Error, ObjectMeta, ObjectStore, ObjectStoreExt as _};
use parquet::file::reader::ChunkReader;
use tokio::task::block_in_place;
use tokio_util::task::AbortOnDropHandle;

use super::ObjectStoreSettings;
use super::fault::{fault, is_archived};
use super::name::Name;
use super::read_back::{in_time, list_objects};
use super::store::Store;
use crate::base::clock::Timestamp;
use crate::sinks::ReadBackError;
use crate::sinks::archive::{
    ArchiveFormat, ArchiveScope, ArchiveVisitor, read_lines, read_parquet, refuse_iceberg,
};

/// Downloads in flight.
const DOWNLOADS: usize = 8;
/// A larger object is downloaded into a temporary file.
const MAX_BYTES_IN_MEMORY: u64 = 4 << 20;
/// The clock of the store is assumed to be no further behind that of the NATS servers.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(24 * 3600);

/// The objects of a bucket.
pub(in crate::sinks) struct BucketArchive {
    store: Store,
}

/// What a download gives.
enum Content {
    Memory(ArchiveFormat, Bytes),
    File(ArchiveFormat, File),
    /// The object was not read, for this reason.
    Unread(&'static str),
    /// The name is not that of records.
    Foreign,
}

impl BucketArchive {
    pub(in crate::sinks) fn open(settings: &ObjectStoreSettings) -> Result<Self, ReadBackError> {
        let store = settings
            .with_current_url()
            .and_then(|settings| Store::open(&settings));
        let store = store.map_err(ReadBackError::Refused)?;
        Ok(Self { store })
    }

    pub(in crate::sinks) async fn read(
        &self,
        scope: &ArchiveScope,
        visitor: &mut dyn ArchiveVisitor,
    ) -> Result<(), ReadBackError> {
        let mut downloads = list_objects(&self.store)
            .try_filter(|object| std::future::ready(is_wanted(object, scope)))
            .map_ok(|object| spawn_download(self.store.client(), object))
            .try_buffered(DOWNLOADS)
            .boxed();
        while let Some((location, content)) = downloads.try_next().await? {
            let parsed = block_in_place(|| match content {
                Content::Memory(format, bytes) => parse(
                    format,
                    io::Cursor::new(bytes.clone()),
                    bytes,
                    &location,
                    visitor,
                ),
                Content::File(format, file) => {
                    parse(format, file.try_clone()?, file, &location, visitor)
                }
                Content::Foreign => {
                    visitor.skipped(format!(
                        "{location} is not read: its name is not that of records"
                    ));
                    Ok(())
                }
                Content::Unread(reason) => {
                    visitor.damage(format!("{location} {reason}"));
                    Ok(())
                }
            });
            parsed.map_err(|error| ReadBackError::Unavailable(format!("{location}: {error}")))?;
        }
        Ok(())
    }
}

/// An object is written after its messages were stored, so an old object has no new message.
fn is_wanted(object: &ObjectMeta, scope: &ArchiveScope) -> bool {
    let file_name = object.location.filename().unwrap_or_default();
    let written_at = object.last_modified.timestamp_nanos_opt();
    let is_too_old = |(written_at, since): (i64, Timestamp)| {
        written_at > 0 && Timestamp(written_at).plus(MAX_CLOCK_SKEW) < since
    };
    let has_wanted_name = match Name::parse(file_name) {
        Some(name) => name.overlaps(*scope.sequences.start(), *scope.sequences.end()),
        // Hidden and empty objects mark folders and finished jobs.
        None => {
            ArchiveFormat::of(file_name).is_some()
                || (!file_name.starts_with(['.', '_']) && object.size > 0)
        }
    };
    has_wanted_name && !written_at.zip(scope.since).is_some_and(is_too_old)
}

/// A download has a task of its own, so that it continues while an earlier object is parsed.
/// Returns the name of the object for messages, and its content.
async fn spawn_download(
    client: Arc<dyn ObjectStore>,
    object: ObjectMeta,
) -> Result<(String, Content), ReadBackError> {
    let location = format!("object {}", object.location);
    let task = tokio::spawn(async move { download(&*client, &object).await });
    let content = AbortOnDropHandle::new(task).await;
    let content =
        content.map_err(|error| ReadBackError::Unavailable(format!("{location}: {error}")))?;
    Ok((location, content?))
}

async fn download(client: &dyn ObjectStore, object: &ObjectMeta) -> Result<Content, ReadBackError> {
    let path = &object.location;
    let file_name = path.filename().unwrap_or_default();
    refuse_iceberg(file_name)?;
    let Some(format) = ArchiveFormat::of(file_name) else {
        return Ok(match Name::parse(file_name) {
            Some(_) => Content::Unread("was not read: its extension is unknown"),
            None => Content::Foreign,
        });
    };
    let response = match in_time(client.get(path)).await? {
        Ok(response) => response,
        Err(Error::NotFound { .. }) => return Ok(Content::Unread("was deleted meanwhile")),
        Err(error) if is_archived(&error) => {
            return Err(ReadBackError::Unavailable(format!(
                "object {path} is in an archive storage class; make it readable with the tools of \
                 the store, or choose other sequences"
            )));
        }
        Err(error) => return Err(fault(&error).into()),
    };
    if response.meta.size <= MAX_BYTES_IN_MEMORY {
        let bytes = in_time(response.bytes()).await?;
        return Ok(Content::Memory(
            format,
            bytes.map_err(|error| fault(&error))?,
        ));
    }
    let no_room = |error: io::Error| {
        ReadBackError::Unavailable(format!(
            "cannot write object {path} to a temporary file: {error}; set TMPDIR to a folder with \
             enough free space"
        ))
    };
    let mut file = tempfile::tempfile().map_err(no_room)?;
    let mut chunks = response.into_stream();
    while let Some(chunk) = in_time(chunks.next()).await? {
        let chunk = chunk.map_err(|error| fault(&error))?;
        file.write_all(&chunk).map_err(no_room)?;
    }
    file.rewind().map_err(no_room)?;
    Ok(Content::File(format, file))
}

/// `sequential` and `random` are two ways to read the same data. Blocks.
fn parse(
    format: ArchiveFormat,
    sequential: impl Read,
    random: impl ChunkReader + 'static,
    location: &str,
    visitor: &mut dyn ArchiveVisitor,
) -> io::Result<()> {
    match format {
        ArchiveFormat::Ndjson(encoding) => {
            read_lines(sequential, encoding, false, location, visitor)
        }
        ArchiveFormat::Parquet => read_parquet(random, location, visitor),
    }
}
