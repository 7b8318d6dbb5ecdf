//! Downloads the objects below the URL and reads their records, for `jetsink restore`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _};
use jetsink_base::clock::Timestamp;
use jetsink_delivery::BoxFuture;
use jetsink_sinks_contract::ReadBackError;
use jetsink_sinks_contract::archive::{ArchiveReader, ArchiveScope, ArchiveVisitor};
use jetsink_sinks_kit::format::{
    FileContent, FileFormat, TEXT_IS_NOT_READ, is_text, refuse_iceberg,
};
use object_store::{ObjectMeta, ObjectStore};
use tokio::task::block_in_place;
use tokio_util::task::AbortOnDropHandle;

use super::ObjectStoreSettings;
use super::download::{Download, MAX_CONCURRENT_DOWNLOADS, list_objects};
use super::name::Name;
use super::store::Store;

/// A larger object is downloaded into a temporary file.
const MAX_BYTES_IN_MEMORY: u64 = 4 << 20;
/// The clock of the store is assumed to be no further behind that of the NATS servers.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(24 * 3600);

/// The objects of a bucket.
pub(crate) struct BucketArchive {
    store: Store,
}

/// What a download gives.
enum Content {
    Records(FileFormat, FileContent),
    /// The object was not read, for this reason.
    NotRead(&'static str),
    /// The name is not that of records.
    Foreign,
}

impl ArchiveReader for BucketArchive {
    fn read<'a>(
        &'a self,
        scope: &'a ArchiveScope,
        visitor: &'a mut dyn ArchiveVisitor,
    ) -> BoxFuture<'a, Result<(), ReadBackError>> {
        Box::pin(self.read_objects(scope, visitor))
    }
}

impl BucketArchive {
    pub(crate) fn open(settings: &ObjectStoreSettings) -> Result<Self, ReadBackError> {
        let store = Store::open_to_read(settings)?;
        Ok(Self { store })
    }

    async fn read_objects(
        &self,
        scope: &ArchiveScope,
        visitor: &mut dyn ArchiveVisitor,
    ) -> Result<(), ReadBackError> {
        let mut downloads = list_objects(&self.store)
            .try_filter(|object| std::future::ready(is_wanted(object, scope)))
            .map_ok(|object| spawn_download(self.store.client(), object))
            .try_buffered(MAX_CONCURRENT_DOWNLOADS)
            .boxed();
        while let Some((location, content)) = downloads.try_next().await? {
            let parsed = block_in_place(|| match content {
                Content::Records(format, data) => format.read_records(data, &location, visitor),
                Content::Foreign => {
                    visitor.skipped(format!(
                        "{location} is not read: it is not named like an archive file"
                    ));
                    Ok(())
                }
                Content::NotRead(reason) => {
                    visitor.damage(format!("{location} {reason}"));
                    Ok(())
                }
            });
            parsed.map_err(|error| ReadBackError::Unavailable(format!("{location}: {error}")))?;
        }
        Ok(())
    }
}

/// Whether an object can contain messages of the scope, judging by its name and age. An object is
/// written after its messages were stored, so an old object has no new message.
fn is_wanted(object: &ObjectMeta, scope: &ArchiveScope) -> bool {
    let file_name = object.location.filename().unwrap_or_default();
    let written_at = object.last_modified.timestamp_nanos_opt();
    let is_too_old = |(written_at, since): (i64, Timestamp)| {
        written_at > 0 && Timestamp(written_at).plus(MAX_CLOCK_SKEW) < since
    };
    let has_wanted_name = match Name::parse(file_name) {
        Some(name) => name.overlaps(*scope.sequences.start(), *scope.sequences.end()),
        // Hidden and empty objects mark directories and finished jobs.
        None => {
            FileFormat::of(file_name).is_some()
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
    let Some(format) = FileFormat::of(file_name) else {
        return Ok(match Name::parse(file_name) {
            Some(_) if is_text(file_name) => Content::NotRead(TEXT_IS_NOT_READ),
            Some(_) => Content::NotRead("was not read: its extension is unknown"),
            None => Content::Foreign,
        });
    };
    Ok(match Download::begin(client, path).await? {
        Some(download) => Content::Records(format, download.into_data(MAX_BYTES_IN_MEMORY).await?),
        None => Content::NotRead("was deleted meanwhile"),
    })
}
