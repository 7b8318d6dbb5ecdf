//! Reads the identities of the messages in a bucket, for `jetsink audit`. It only lists and gets
//! objects.

use std::sync::Arc;

use futures_util::{StreamExt as _, TryStreamExt as _};
use jetsink_delivery::BoxFuture;
use jetsink_message::envelope::Identity;
use jetsink_sinks_contract::{ReadBack, ReadBackError, ReadScope, RecordVisitor};
use jetsink_sinks_kit::format::{FileFormat, TEXT_IS_NOT_READ, is_text};
use object_store::ObjectMeta;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::download::{Download, MAX_CONCURRENT_DOWNLOADS, list_objects};
use super::name::Name;
use super::store::Store;

/// The size of the objects in flight, in MiB. A larger object is read alone.
const MAX_IN_FLIGHT_MIB: u8 = 24;
/// An object that jetsink did not name can have any size, so a larger one is not read.
const MAX_FOREIGN_BYTES: u64 = 32 << 20;

/// Reads a bucket.
pub(super) struct BucketReader {
    store: Store,
    stream: Arc<str>,
    /// One permit for each MiB that downloads may hold in memory.
    memory_budget: Semaphore,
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
            memory_budget: Semaphore::new(MAX_IN_FLIGHT_MIB.into()),
        }
    }

    async fn read_all(
        &self,
        scope: &ReadScope,
        visitor: &mut dyn RecordVisitor,
    ) -> Result<(), ReadBackError> {
        let mut contents = list_objects(&self.store)
            .map_ok(|object| self.read_object(object, scope))
            .try_buffer_unordered(MAX_CONCURRENT_DOWNLOADS)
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

    /// Reads an object if it can contain messages of the scope. Objects that jetsink did not name
    /// count too, such as copies: a query engine would read them.
    async fn read_object(
        &self,
        object: ObjectMeta,
        scope: &ReadScope,
    ) -> Result<(ObjectMeta, Content), ReadBackError> {
        let file_name = object.location.filename().unwrap_or_default();
        let (first, last) = scope.sequences.clone().into_inner();
        let content = match (Name::parse(file_name), FileFormat::of_batch(file_name)) {
            (Some(name), _) if !name.overlaps(first, last) => Content::default(),
            (Some(_), None) if is_text(file_name) => {
                let object = &object.location;
                return Err(ReadBackError::Refused(format!(
                    "object {object} {TEXT_IS_NOT_READ}, so its messages cannot be audited"
                )));
            }
            (Some(_), None) => Content::unread("was not read: its extension is unknown"),
            (None, None) => Content::default(),
            (None, Some(_)) if object.size > MAX_FOREIGN_BYTES => {
                Content::unread("was not read: it is large, and its name is not one of jetsink's")
            }
            (Some(_) | None, Some(format)) => self.download(&object, format).await?,
        };
        Ok((object, content))
    }

    async fn download(
        &self,
        object: &ObjectMeta,
        format: FileFormat,
    ) -> Result<Content, ReadBackError> {
        let mib = u8::try_from(object.size >> 20).unwrap_or(u8::MAX);
        let _reserved = self
            .memory_budget
            .acquire_many(mib.clamp(1, MAX_IN_FLIGHT_MIB).into())
            .await;
        let (client, path) = (self.store.client(), &object.location);
        let Some(download) = Download::begin(&*client, path).await? else {
            return Ok(Content::unread("was deleted meanwhile"));
        };
        let bytes = download.into_bytes().await?;
        let stream = Arc::clone(&self.stream);
        spawn_blocking(move || format.read_identities(bytes, &stream))
            .await
            .map(|(messages, problem)| Content { messages, problem })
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

impl Content {
    fn unread(problem: &str) -> Self {
        Self {
            messages: Vec::new(),
            problem: Some(problem.to_owned()),
        }
    }
}
