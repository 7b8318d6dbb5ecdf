//! Writes a batch into a bucket, as one object for each partition (directory). Messages that the
//! directory contains already are left out.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use jetsink_delivery::{BoxFuture, WriteBatch};
use jetsink_diagnostics::Detail;
use jetsink_disposition::{Destination, Fault, Refusal};
use jetsink_message::envelope::Identity;
use jetsink_message::record::{Record, RecordContent};
use jetsink_sinks_kit::driver::{Call, Grouping, Writer};
use tokio::sync::OnceCell;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::dedup::{Match, ObjectSummary, WantedMessage};
use super::format::Object;
use super::name::Name;
use super::settings::ObjectStoreSettings;
use super::{Bucket, text_index};

/// Uploads at the same time, over all batches.
const MAX_CONCURRENT_UPLOADS: usize = 24;

/// Writes one batch.
pub(super) struct BatchWriter<'a> {
    bucket: &'a Bucket,
    settings: &'a ObjectStoreSettings,
    timeout: Duration,
    /// Whether all messages of one second belong to the same partition.
    keeps_seconds_together: bool,
    /// The result of the test upload, which runs once for a batch, after its first failure.
    access_test: OnceCell<Result<(), Fault>>,
}

/// The messages of a batch for one directory.
pub(super) struct Upload {
    /// The path below the URL.
    directory: Arc<str>,
    destination: Destination,
    /// The encoded messages in the order of the batch. The first attempt takes them.
    object: Option<Object>,
}

impl<'a> BatchWriter<'a> {
    pub(super) fn new(bucket: &'a Bucket, batch: &WriteBatch) -> Self {
        let settings = &bucket.store.settings;
        Self {
            bucket,
            settings,
            // Shorter than the deadline of the driver, whose timeouts can count against a message.
            timeout: batch.pacing().request_timeout.mul_f64(0.95),
            keeps_seconds_together: settings.partition.keeps_seconds_together(),
            access_test: OnceCell::new(),
        }
    }

    /// Writes the messages that the directory does not have yet into one object.
    async fn write(&self, upload: &mut Upload, call: &Call<'_>) -> Result<(), Fault> {
        let mut messages = self.missing_messages(&upload.directory, call).await?;
        let is_unchanged = messages.len() == call.messages().len()
            && messages.is_sorted_by(|(previous, _), (next, _)| previous < next);
        let encoded = upload.object.take().filter(|_| is_unchanged);
        if encoded.is_none() {
            // One name must always mean the same content, whatever the order of the deliveries was.
            messages.sort_by_key(|(identity, _)| *identity);
            messages.dedup_by_key(|(identity, _)| *identity);
        }
        let (identities, messages): (Vec<_>, Vec<_>) = messages.into_iter().unzip();
        let Some(name) = Name::of(self.bucket.stream(), &identities) else {
            return Ok(());
        };
        let object = match encoded {
            Some(object) => object,
            None => self.encode_again(&messages).await?,
        };
        let bytes = spawn_blocking(move || object.finish())
            .await
            .unwrap_or_else(|error| Err(error.to_string()));
        let bytes = bytes.map_err(|error| cannot_encode(&error))?;
        let store = &self.bucket.store;
        let directory = store.directory(&upload.directory);
        let file_name = format!("{name}.{}", self.settings.extension());
        if self.settings.record == RecordContent::Raw {
            let index =
                text_index::encode(&messages).map_err(|error| cannot_encode(&error.to_string()))?;
            store
                .put(&text_index::path(directory.clone(), name), index.into())
                .await?;
        }
        let path = directory.join(file_name);
        jetsink_base::failpoint::hit("object_store.before_upload");
        store.put(&path, bytes.into()).await?;
        self.bucket
            .dedup
            .insert(path, Arc::new(ObjectSummary::of(&identities)));
        Ok(())
    }

    /// Reports the messages that the bucket has as stored, and returns the others.
    async fn missing_messages<'m>(
        &self,
        directory: &str,
        call: &Call<'m>,
    ) -> Result<Vec<(Identity, &'m Record)>, Fault> {
        let messages = call.messages();
        let wanted = messages.iter().map(|message| WantedMessage {
            identity: message.identity(),
            subject: Some(&message.subject),
        });
        let wanted: Vec<_> = wanted.collect();
        let mut objects = self.bucket.find(directory, false, &wanted).await?;
        let legacy = messages
            .first()
            .and_then(|first| self.settings.partition.legacy_table_directory_of(first));
        if let Some(legacy) = legacy.filter(|legacy| legacy != directory) {
            objects.extend(self.bucket.find(&legacy, false, &wanted).await?);
        }
        let mut found = Vec::new();
        for Match { object, positions } in objects {
            self.bucket.note_skip(&object);
            found.extend(positions);
        }
        found.sort_unstable();
        let mut missing = Vec::with_capacity(messages.len());
        for (index, ((position, message), wanted)) in
            call.positions().zip(messages).zip(wanted).enumerate()
        {
            if found.binary_search(&index).is_ok() {
                call.report(position, Ok(()));
            } else {
                missing.push((wanted.identity, *message));
            }
        }
        Ok(missing)
    }

    /// Encodes messages that were encoded before, so none is refused.
    async fn encode_again(&self, messages: &[&Record]) -> Result<Object, Fault> {
        let mut object = self.bucket.encoding.object(messages.iter().copied());
        for message in messages {
            object
                .add(message)
                .map_err(|refusal| cannot_encode(&refusal.detail))?;
            tokio::task::coop::consume_budget().await;
        }
        Ok(object)
    }

    /// Attributes a failure to the directory or to the whole sink. A store does not parse objects,
    /// so no message can be the cause: if a test upload works, only the directory is down.
    async fn diagnose(&self, directory: &str, fault: Fault) -> Fault {
        if fault.is_throttling() {
            return fault;
        }
        match self
            .access_test
            .get_or_init(|| self.bucket.test_access())
            .await
        {
            Ok(()) => directory_down(directory, &fault),
            Err(busy) if busy.is_throttling() => busy.clone(),
            Err(down) => {
                self.bucket.has_failed.store(true, Ordering::Relaxed);
                Fault::sink_down(down)
            }
        }
    }
}

impl Writer for BatchWriter<'_> {
    type Request = Upload;

    fn grouping(&self) -> Grouping {
        Grouping::Partition
    }

    fn concurrency(&self) -> usize {
        MAX_CONCURRENT_UPLOADS
    }

    fn partition(&self, record: &Record) -> Result<Arc<str>, Refusal> {
        self.settings.directory_of(record).map(Arc::from)
    }

    fn have_same_partition(&self, previous: &Record, next: &Record) -> bool {
        let second = |record: &Record| record.stored_at.0.div_euclid(1_000_000_000);
        self.keeps_seconds_together && second(previous) == second(next)
    }

    fn begin(&self, messages: &[&Record]) -> Upload {
        let directory = messages
            .first()
            .and_then(|first| self.partition(first).ok())
            .unwrap_or_default();
        let object = Some(self.bucket.encoding.object(messages.iter().copied()));
        Upload {
            destination: Destination::named(&directory),
            directory,
            object,
        }
    }

    fn encode(&self, upload: &mut Upload, record: &Record) -> Result<Destination, Refusal> {
        if let Some(object) = &mut upload.object {
            object.add(record)?;
        }
        Ok(upload.destination)
    }

    fn store<'a>(
        &'a self,
        upload: &'a mut Upload,
        call: &'a Call<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let directory = Arc::clone(&upload.directory);
            let stored = async {
                let Err(fault) = self.write(upload, call).await else {
                    return Ok(());
                };
                Err(self.diagnose(&directory, fault).await)
            };
            timeout(self.timeout, stored).await.unwrap_or_else(|_| {
                Err(directory_down(
                    &directory,
                    format!("the upload did not finish within {:.0?}", self.timeout),
                ))
            })
        })
    }
}

fn directory_down(directory: &str, detail: impl Into<Detail>) -> Fault {
    Fault::PlaceDown {
        place: format!("directory /{directory}"),
        detail: detail.into(),
    }
}

fn cannot_encode(cause: &str) -> Fault {
    Fault::transient(format!("the object cannot be encoded: {cause}"))
}
