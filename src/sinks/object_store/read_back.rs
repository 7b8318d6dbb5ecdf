//! Reads the records of the objects below the URL. It only lists and gets.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use object_store::{Error, ObjectMeta, ObjectStoreExt as _};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::fault::{fault, is_archived};
use super::name::Name;
use super::store::Store;
use crate::delivery::BoxFuture;
use crate::message::envelope::Identity;
use crate::sinks::kit::ndjson::{self, Encoding};
use crate::sinks::{ReadBack, ReadBackError, ReadScope, RecordVisitor};

/// Downloads in flight.
const DOWNLOADS: usize = 8;
/// The size of the objects in flight, in MiB. A larger object is read alone.
const IN_FLIGHT_MIB: u8 = 24;
/// An object that jetsink did not name can have any size, so a larger one is not read.
const LARGEST_FOREIGN_BYTES: u64 = 32 << 20;
/// For one page of a listing, or one download. The HTTP client has no timeout of its own.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);

/// Reads a bucket.
pub(super) struct BucketReader {
    store: Store,
    stream: Arc<str>,
    memory: Semaphore,
}

/// The formats that hold records.
#[derive(Clone, Copy)]
enum ObjectFormat {
    Ndjson(Encoding),
    Parquet,
}

/// The messages of one object.
#[derive(Default)]
struct Content {
    messages: Vec<Identity>,
    /// What is wrong with the object, as the end of a sentence about it.
    problem: Option<String>,
}

impl BucketReader {
    pub(super) fn new(store: Store, stream: &str) -> Self {
        Self {
            store,
            stream: stream.into(),
            memory: Semaphore::new(IN_FLIGHT_MIB.into()),
        }
    }

    async fn read_all(
        &self,
        scope: &ReadScope,
        visitor: &mut dyn RecordVisitor,
    ) -> Result<(), ReadBackError> {
        let mut contents = list_objects(&self.store)
            .map_ok(|object| self.read_object(object, scope))
            .try_buffer_unordered(DOWNLOADS)
            .boxed();
        while let Some((object, content)) = contents.try_next().await? {
            for identity in content.messages {
                visitor.record(identity.into());
            }
            if let Some(problem) = content.problem {
                visitor.warn(format!("object {} {problem}", object.location));
            }
        }
        Ok(())
    }

    /// Objects under other names count too, such as copies: a query engine would read them.
    async fn read_object(
        &self,
        object: ObjectMeta,
        scope: &ReadScope,
    ) -> Result<(ObjectMeta, Content), ReadBackError> {
        let file_name = object.location.filename().unwrap_or_default();
        let (first, last) = scope.sequences.clone().into_inner();
        let content = match (Name::parse(file_name), ObjectFormat::of(file_name)) {
            (Some(name), _) if !name.overlaps(first, last) => Content::default(),
            (Some(_), None) => Content::unread("was not read: its extension is unknown"),
            (None, None) => Content::default(),
            (None, Some(_)) if object.size > LARGEST_FOREIGN_BYTES => {
                Content::unread("was not read: it is large, and its name is not one of jetsink's")
            }
            (Some(_) | None, Some(format)) => self.download(&object, format).await?,
        };
        Ok((object, content))
    }

    async fn download(
        &self,
        object: &ObjectMeta,
        format: ObjectFormat,
    ) -> Result<Content, ReadBackError> {
        let mib = u8::try_from(object.size >> 20).unwrap_or(u8::MAX);
        let _reserved = self
            .memory
            .acquire_many(mib.clamp(1, IN_FLIGHT_MIB).into())
            .await;
        let (client, path) = (self.store.client(), &object.location);
        let bytes = match in_time(async { client.get(path).await?.bytes().await }).await? {
            Ok(bytes) => bytes,
            Err(Error::NotFound { .. }) => return Ok(Content::unread("was deleted meanwhile")),
            Err(error) if is_archived(&error) => {
                return Err(ReadBackError::Unavailable(format!(
                    "object {path} is in an archive storage class; restore it, or audit later \
                     sequences"
                )));
            }
            Err(error) => return Err(fault(&error).into()),
        };
        let stream = Arc::clone(&self.stream);
        spawn_blocking(move || format.parse(bytes, &stream))
            .await
            .map_err(|error| ReadBackError::Unavailable(format!("object {path}: {error}")))
    }
}

impl ReadBack for BucketReader {
    fn read<'a>(
        &'a mut self,
        scope: &'a ReadScope,
        visitor: &'a mut dyn RecordVisitor,
    ) -> BoxFuture<'a, Result<(), ReadBackError>> {
        Box::pin(self.read_all(scope, visitor))
    }
}

impl ObjectFormat {
    fn of(file_name: &str) -> Option<Self> {
        let formats = [
            (".ndjson", Self::Ndjson(Encoding::Plain)),
            (".ndjson.gz", Self::Ndjson(Encoding::Gzip)),
            (".ndjson.zst", Self::Ndjson(Encoding::Zstd)),
            (".parquet", Self::Parquet),
        ];
        formats
            .into_iter()
            .find_map(|(extension, format)| file_name.ends_with(extension).then_some(format))
    }

    /// Blocks.
    fn parse(self, bytes: Bytes, stream: &str) -> Content {
        let mut messages = Vec::new();
        let problem = match self {
            Self::Ndjson(encoding) => {
                ndjson::scan(&*bytes, encoding, stream, |message| messages.push(message))
                    .map_or_else(|error| Some(unreadable(&error)), |damage| damage.describe())
            }
            Self::Parquet => super::parquet_identities::read(bytes)
                .map(|identities| messages = identities)
                .err()
                .map(|error| unreadable(&error)),
        };
        Content { messages, problem }
    }
}

impl Content {
    fn unread(problem: &str) -> Self {
        Self {
            messages: Vec::new(),
            problem: Some(problem.to_owned()),
        }
    }
}

fn unreadable(error: &dyn std::error::Error) -> String {
    format!("cannot be read: {error}")
}

/// All objects below the URL.
pub(super) fn list_objects(
    store: &Store,
) -> stream::BoxStream<'static, Result<ObjectMeta, ReadBackError>> {
    let listing = store.client().list(Some(&store.root));
    let objects = stream::try_unfold(listing, |mut listing| async move {
        let object = in_time(listing.try_next()).await?;
        let object = object.map_err(|error| fault(&error))?;
        Ok::<_, ReadBackError>(object.map(|object| (object, listing)))
    });
    objects.boxed()
}

pub(super) async fn in_time<T>(
    request: impl Future<Output = T> + Send,
) -> Result<T, ReadBackError> {
    timeout(REQUEST_TIMEOUT, request).await.map_err(|_| {
        ReadBackError::Unavailable(format!(
            "the store does not respond within {REQUEST_TIMEOUT:?}"
        ))
    })
}
