//! Lists and downloads the objects below the URL, for audit and restore.

use std::io::{self, Seek as _, Write as _};
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use jetsink_sinks_contract::ReadBackError;
use jetsink_sinks_kit::format::FileContent;
use jetsink_sinks_web::bucket::is_archived;
use object_store::path::Path;
use object_store::{Error, GetResult, ObjectMeta, ObjectStore, ObjectStoreExt as _};
use tokio::time::timeout;

use super::error::fault;
use super::store::Store;

/// Downloads in flight.
pub(super) const MAX_CONCURRENT_DOWNLOADS: usize = 8;
/// The timeout for one page of a listing, or one download. The HTTP client has none of its own.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);

/// An object whose content has not arrived yet.
pub(super) struct Download(GetResult);

impl Download {
    /// `None` if the object was deleted since the listing.
    pub(super) async fn begin(
        client: &dyn ObjectStore,
        path: &Path,
    ) -> Result<Option<Self>, ReadBackError> {
        match with_timeout(client.get(path)).await? {
            Ok(response) => Ok(Some(Self(response))),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) if is_archived(&error) => Err(ReadBackError::Unavailable(format!(
                "object {path} is in an archive storage class; make it readable with the tools of \
                 the store, or choose other sequences"
            ))),
            Err(error) => Err(fault(&error).into()),
        }
    }

    pub(super) async fn into_bytes(self) -> Result<bytes::Bytes, ReadBackError> {
        let bytes = with_timeout(self.0.bytes()).await?;
        Ok(bytes.map_err(|error| fault(&error))?)
    }

    /// Receives the content: into memory, or into a temporary file if it is too large.
    pub(super) async fn into_data(
        self,
        max_bytes_in_memory: u64,
    ) -> Result<FileContent, ReadBackError> {
        if self.0.meta.size <= max_bytes_in_memory {
            return self.into_bytes().await.map(FileContent::Memory);
        }
        let path = self.0.meta.location.clone();
        let write_error = |error: io::Error| {
            ReadBackError::Unavailable(format!(
                "cannot write object {path} to a temporary file: {error}; set TMPDIR to a directory \
                 with enough free space"
            ))
        };
        let mut file = tempfile::tempfile().map_err(write_error)?;
        let mut chunks = self.0.into_stream();
        while let Some(chunk) = with_timeout(chunks.next()).await? {
            let chunk = chunk.map_err(|error| fault(&error))?;
            file.write_all(&chunk).map_err(write_error)?;
        }
        file.rewind().map_err(write_error)?;
        Ok(FileContent::File {
            file,
            is_open: false,
        })
    }
}

/// All objects below the URL.
pub(super) fn list_objects(
    store: &Store,
) -> stream::BoxStream<'static, Result<ObjectMeta, ReadBackError>> {
    let listing = store.client().list(Some(&store.root));
    let objects = stream::try_unfold(listing, |mut listing| async move {
        let object = with_timeout(listing.try_next()).await?;
        let object = object.map_err(|error| fault(&error))?;
        Ok::<_, ReadBackError>(object.map(|object| (object, listing)))
    });
    objects.boxed()
}

async fn with_timeout<T>(request: impl Future<Output = T> + Send) -> Result<T, ReadBackError> {
    timeout(REQUEST_TIMEOUT, request).await.map_err(|_| {
        ReadBackError::Unavailable(format!(
            "the store does not respond within {REQUEST_TIMEOUT:?}"
        ))
    })
}
