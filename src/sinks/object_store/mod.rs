//! The object_store sink: writes each batch as an object into a bucket (docs/guides/object-storage.md).
//!
//! The bucket is the memory of the sink (adr/0026). The name of an object says which sequences it can have, and its content says which
//! messages it has. So jetsink needs no local state, and any number of daemons can write into one bucket.

mod format;
mod memory;
mod name;
mod parquet;
mod provider;
mod settings;
#[cfg(test)]
mod tests;
mod trial;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::task::{spawn_blocking, yield_now};

pub use format::Format;
pub use parquet::{Column, ColumnType};
pub use settings::ObjectStoreSettings;

use self::format::Object;
use self::memory::{Content, Memory, Place};
use self::name::{Name, StreamTag};
use self::provider::fault;
use self::trial::Access;
use crate::delivery::{BoxFuture, Guarantee, Sink, SinkLimits, Turn, WriteBatch, WriteReport};
use crate::disposition::Fault;
use crate::envelope::{Envelope, Identity, SourceNames};

/// Uploads of one batch at the same time. A batch has an object for each folder.
const UPLOADS: usize = 8;
/// After this many bytes the encoder lets other tasks run.
const BYTES_PER_TURN: usize = 256 << 10;

struct Bucket {
    store: Mutex<Arc<dyn ObjectStore>>,
    /// The folder of the URL.
    root: Path,
    settings: ObjectStoreSettings,
    source: Arc<SourceNames>,
    /// When the stream was created, in nanoseconds since 1970; 0 = not known.
    created: AtomicI64,
    /// Whether a trial since the start has shown that the key may read. Until then jetsink looks for no message in the bucket.
    may_read: AtomicBool,
    memory: Memory,
}

/// Messages of a batch for one folder, sorted by identity, each with its index in the batch.
type Group<'batch> = Vec<(usize, &'batch Envelope)>;

/// Indexes in the batch, and the result that these messages share.
type Outcome = (Vec<usize>, Result<(), Fault>);

/// Whether the bucket works. jetsink tries that once for a batch, after its first failure.
type Trial = OnceCell<Result<(), Fault>>;

impl Bucket {
    fn open(settings: &ObjectStoreSettings, source: &Arc<SourceNames>) -> Result<Self, String> {
        let (store, root) = provider::open(settings)?;
        Ok(Self {
            store: Mutex::new(store),
            root,
            settings: settings.clone(),
            source: Arc::clone(source),
            created: AtomicI64::new(0),
            may_read: AtomicBool::new(false),
            memory: Memory::default(),
        })
    }

    /// Tries whether the bucket works. A running daemon never lowers its guarantee.
    async fn try_out(&self) -> Result<(), Fault> {
        let may_read = Access::try_out(&*self.store(), &self.root).await? == Access::ReadAndWrite;
        let could_read = self.may_read.fetch_or(may_read, Ordering::Relaxed);
        if could_read && !may_read {
            return Err(Fault::sink_down(
                "the key may no longer get objects; let it get and list objects again, \
                 or restart jetsink to store each message at least once",
            ));
        }
        Ok(())
    }

    fn store(&self) -> Arc<dyn ObjectStore> {
        Arc::clone(&self.store.lock())
    }

    /// The folder of the root with this path.
    fn folder(&self, path: &str) -> Path {
        // The names have no characters that a path cannot have.
        Path::parse(format!("{}/{path}", self.root)).unwrap_or_else(|_| self.root.clone())
    }

    fn stream(&self) -> Result<StreamTag, Fault> {
        let created = self.created.load(Ordering::Relaxed);
        if created == 0 {
            return Err(Fault::sink_down(format!(
                "jetsink does not know when stream {0} was created, so it cannot tell its objects from those of another stream; let it \
                 publish to $JS.API.STREAM.INFO.{0}",
                self.source.stream
            )));
        }
        Ok(StreamTag::of(&self.source.stream, created))
    }

    /// Which of these messages jetsink sees in the folder, in their order.
    async fn find(&self, folder: &Path, and_below: bool, messages: &[Identity]) -> Result<Vec<bool>, Fault> {
        if !self.may_read.load(Ordering::Relaxed) {
            return Ok(vec![false; messages.len()]);
        }
        self.memory
            .find(Place { store: self.store(), folder, and_below, stream: self.stream()? }, messages)
            .await
    }

    /// Sorts the messages into their folders. Refuses those that have no folder.
    fn groups<'a>(&self, batch: &'a WriteBatch, report: &mut WriteReport) -> BTreeMap<String, Group<'a>> {
        let mut messages: Group<'a> = batch.envelopes().enumerate().collect();
        messages.sort_by_key(|(_, message)| message.identity());
        // Formatting a time is slow, so messages of the same second share that work.
        let may_share = self.settings.partition.keeps_seconds_together();
        let second = |message: &Envelope| message.stored_at.0.div_euclid(1_000_000_000);
        let mut groups: BTreeMap<String, Group<'a>> = BTreeMap::new();
        for run in messages.chunk_by(|(_, one), (_, next)| may_share && second(one) == second(next)) {
            let Some((_, first)) = run.first() else { continue };
            match self.settings.folder_of(first) {
                Ok(folder) => groups.entry(folder).or_default().extend(run),
                Err(refusal) => run.iter().for_each(|(index, _)| report.refuse(*index, refusal.clone())),
            }
        }
        groups
    }

    /// Writes the messages of one folder, and finds out what is to blame for a failure. A store does not read objects, so no message is
    /// to blame. If the trial passes, the folder is down: jetsink counts no attempts for that, and so publishes no dead letters.
    async fn write_group(&self, folder: String, group: Group<'_>, trial: &Trial) -> Vec<Outcome> {
        let mut outcomes = self.write_into(&self.folder(&folder), group).await;
        for (_, result) in &mut outcomes {
            let Err(fault @ (Fault::Transient { .. } | Fault::SinkDown { .. })) = result else { continue };
            *fault = match trial.get_or_init(|| self.try_out()).await {
                Ok(()) => {
                    Fault::PlaceDown { place: format!("folder /{folder}"), detail: fault.detail().into() }
                }
                Err(down) => Fault::sink_down(down.detail()),
            };
        }
        outcomes
    }

    /// Writes the messages that the folder does not have yet into one object.
    async fn write_into(&self, folder: &Path, group: Group<'_>) -> Vec<Outcome> {
        let identities: Vec<_> = group.iter().map(|(_, message)| message.identity()).collect();
        let found = match self.find(folder, false, &identities).await {
            Ok(found) => found,
            Err(fault) => return vec![(group.iter().map(|(index, _)| *index).collect(), Err(fault))],
        };
        let mut object = Object::new(&self.settings, group.iter().map(|(_, message)| *message));
        let mut content = Vec::with_capacity(group.len());
        let (mut stored, mut added, mut outcomes) = (Vec::new(), Vec::with_capacity(group.len()), Vec::new());
        let mut bytes_in_turn = 0;
        for ((index, message), is_stored) in group.into_iter().zip(found) {
            if is_stored {
                stored.push(index);
            } else if content.last() == Some(&message.identity()) {
                // The batch has this message twice.
                added.push(index);
            } else if let Err(refusal) = object.add(message) {
                outcomes.push((vec![index], Err(Fault::Refused(refusal))));
            } else {
                content.push(message.identity());
                added.push(index);
            }
            bytes_in_turn += message.weight();
            if bytes_in_turn >= BYTES_PER_TURN {
                bytes_in_turn = 0;
                yield_now().await;
            }
        }
        outcomes.extend([(stored, Ok(())), (added, self.upload(folder, object, &content).await)]);
        outcomes
    }

    async fn upload(&self, folder: &Path, object: Object, messages: &[Identity]) -> Result<(), Fault> {
        let Some(name) = Name::of(self.stream()?, messages) else { return Ok(()) };
        let bytes = match spawn_blocking(move || object.finish()).await {
            Ok(bytes) => bytes,
            Err(error) => Err(error.to_string()),
        };
        let bytes =
            bytes.map_err(|error| Fault::transient(format!("the object cannot be encoded: {error}")))?;
        let path = folder.clone().join(format!("{name}.{}", self.settings.format.extension()));
        #[cfg(feature = "testing")]
        crate::failpoint::hit("object_store.before_upload");
        self.store().put(&path, bytes.into()).await.map_err(|error| fault(&error))?;
        self.memory.note(path, Arc::new(Content::of(messages)));
        Ok(())
    }
}

impl Sink for Bucket {
    fn name(&self) -> &'static str {
        "object_store"
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { max_records: 1_000_000, max_bytes: 256 << 20 }
    }

    fn guarantee(&self) -> Guarantee {
        Guarantee::OnceWithOneWriter
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(async move {
            let mut report = WriteReport::new(batch);
            let groups = self.groups(batch, &mut report);
            turn.wait().await;
            let window = if batch.keeps_order() { 1 } else { UPLOADS };
            let trial = Trial::new();
            let mut uploads = Vec::with_capacity(groups.len());
            for (folder, group) in groups {
                uploads.push(self.write_group(folder, group, &trial));
            }
            let mut uploads = stream::iter(uploads).buffer_unordered(window);
            while let Some(outcomes) = uploads.next().await {
                let mut has_failed = false;
                for (indexes, result) in outcomes {
                    match result {
                        Ok(()) => indexes.into_iter().for_each(|index| report.commit(index)),
                        Err(fault) => {
                            has_failed |= !matches!(fault, Fault::Refused(_));
                            indexes.into_iter().for_each(|index| report.fail(index, fault.clone()));
                        }
                    }
                }
                if has_failed && batch.stops_at_first_failure() {
                    break;
                }
            }
            report
        })
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            // New keys and certificates need no restart.
            if let Ok((store, _root)) = provider::open(&self.settings) {
                *self.store.lock() = store;
            }
            self.try_out().await
        })
    }

    fn remembers(&self, message: Identity) -> BoxFuture<'_, Option<bool>> {
        Box::pin(async move {
            // The subject is not known, so the message can be in any folder below those that its time names.
            let (path, and_below) = self.settings.partition.folder_at(message.stored_at);
            let found = self.find(&self.folder(&path), and_below, &[message]).await.ok()?;
            Some(found.contains(&true))
        })
    }

    fn note_stream(&self, created: i64) -> BoxFuture<'_, ()> {
        self.created.store(created, Ordering::Relaxed);
        Box::pin(std::future::ready(()))
    }

    fn close(&self, _deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(std::future::ready(Ok(())))
    }
}
