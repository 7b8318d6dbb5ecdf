//! Lists and reads the files of a local directory through the interface of a bucket.

use std::fmt;
use std::io::{Seek as _, SeekFrom};
use std::sync::Arc;

use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use jetsink_delivery::BoxFuture;
use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure};
use object_store::path::Path;
use object_store::{
    Attributes, CopyOptions, Error, Extensions, GetOptions, GetRange, GetResult, GetResultPayload,
    ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMultipartOptions, PutOptions,
    PutPayload, PutResult, Result,
};
use rustix::io::Errno;
use tokio::io::AsyncReadExt as _;
use tokio_util::io::ReaderStream;

use super::listing::{Listing, object_meta};
use super::{DirectoryWriter, blocking, split};

const READ_CHUNK_BYTES: usize = 256 << 10;

/// A client that only reads. Files are written by the [`DirectoryWriter`], which has the lock.
#[derive(Debug)]
pub(crate) struct DirectoryClient {
    pub(crate) base_dir: Arc<DirectoryHandle>,
    /// `None` for a check, an audit or a restore.
    pub(crate) writer: Option<Arc<DirectoryWriter>>,
}

// The lifetimes are those that `async_trait` gives the methods.
impl ObjectStore for DirectoryClient {
    fn get_opts<'this: 'future, 'path: 'future, 'future>(
        &'this self,
        location: &'path Path,
        options: GetOptions,
    ) -> BoxFuture<'future, Result<GetResult>> {
        let base_dir = Arc::clone(&self.base_dir);
        let location = location.clone();
        let opening = blocking(move || open(&base_dir, location, options.range));
        Box::pin(async { opening.await.map_err(client_error) })
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.list_with_offset(prefix, &Path::default())
    }

    fn list_with_offset(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        let start = prefix.cloned().unwrap_or_default();
        let writer = self.writer.clone();
        let listing = Listing::new(
            Arc::clone(&self.base_dir),
            start,
            offset.clone(),
            writer.is_some(),
        );
        stream::try_unfold(listing, move |listing| next_page(listing, writer.clone()))
            .map_ok(|files| stream::iter(files).map(Ok::<_, FileFailure>))
            .try_flatten()
            .map_err(client_error)
            .boxed()
    }

    fn list_with_delimiter<'this: 'future, 'path: 'future, 'future>(
        &'this self,
        _prefix: Option<&'path Path>,
    ) -> BoxFuture<'future, Result<ListResult>> {
        unsupported()
    }

    fn put_opts<'this: 'future, 'path: 'future, 'future>(
        &'this self,
        _location: &'path Path,
        _payload: PutPayload,
        _options: PutOptions,
    ) -> BoxFuture<'future, Result<PutResult>> {
        unsupported()
    }

    fn put_multipart_opts<'this: 'future, 'path: 'future, 'future>(
        &'this self,
        _location: &'path Path,
        _options: PutMultipartOptions,
    ) -> BoxFuture<'future, Result<Box<dyn MultipartUpload>>> {
        unsupported()
    }

    fn copy_opts<'this: 'future, 'from: 'future, 'to: 'future, 'future>(
        &'this self,
        _from: &'from Path,
        _to: &'to Path,
        _options: CopyOptions,
    ) -> BoxFuture<'future, Result<()>> {
        unsupported()
    }

    fn delete_stream(
        &self,
        _locations: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        stream::once(unsupported()).boxed()
    }
}

impl fmt::Display for DirectoryClient {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.base_dir.path().display())
    }
}

async fn next_page(
    mut listing: Listing,
    writer: Option<Arc<DirectoryWriter>>,
) -> Result<Option<(Vec<ObjectMeta>, Listing)>, FileFailure> {
    let read = move || Ok(listing.next_page()?.map(|files| (files, listing)));
    match writer {
        Some(writer) => writer.in_turn(read).await,
        None => blocking(read).await,
    }
}

/// Opens a file, or a range of it, as a stream. Blocks.
fn open(
    base_dir: &Arc<DirectoryHandle>,
    location: Path,
    range: Option<GetRange>,
) -> Result<GetResult, FileFailure> {
    let (partition, name) = split(&location);
    let directory = base_dir.partition(partition)?;
    let mut file = directory.open_to_read(name)?;
    let path = directory.path().join(name);
    let failure = move |cause: std::io::Error| FileFailure::new("read", &path, cause);
    let meta = object_meta(location, &file.metadata().map_err(&failure)?);
    let range = range.map_or(Ok(0..meta.size), |range| range.as_range(meta.size));
    let range = range.map_err(std::io::Error::other).map_err(&failure)?;
    file.seek(SeekFrom::Start(range.start)).map_err(&failure)?;
    let content = tokio::fs::File::from_std(file).take(range.end - range.start);
    let chunks = ReaderStream::with_capacity(content, READ_CHUNK_BYTES).map_err(failure);
    Ok(GetResult {
        payload: GetResultPayload::Stream(chunks.map_err(client_error).boxed()),
        meta,
        range,
        attributes: Attributes::default(),
        extensions: Extensions::default(),
    })
}

fn client_error(failure: FileFailure) -> Error {
    if failure.errno() == Some(Errno::NOENT) {
        Error::NotFound {
            path: failure.path.display().to_string(),
            source: failure.into(),
        }
    } else {
        Error::Generic {
            store: "directory",
            source: failure.into(),
        }
    }
}

fn unsupported<T: Send + 'static>() -> BoxFuture<'static, Result<T>> {
    let source = "the client of a directory only lists and reads files".into();
    Box::pin(std::future::ready(Err(Error::NotSupported { source })))
}
