//! Implements [`Sink`] for the sinks that write files. It encodes each batch and passes it to a
//! [`Store`], which does the blocking I/O for one caller at a time.

use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::{
    BoxFuture, Guarantee, Memory, OlderStream, Sink, SinkNotice, SinkNotices, SinkProfile,
    StreamHistory, Turn, WriteBatch, WriteReport,
};
use jetsink_diagnostics::{Code, Finding};
use jetsink_disposition::{Destination, Fault, Refusal};
use jetsink_jetstream::preflight::DestinationHistory;
use jetsink_message::envelope::{Identity, SourceNames};
use jetsink_message::record::Record;
use jetsink_sinks_contract::{DestinationCheck, OpenError};
use tokio::sync::{Mutex, oneshot};

use super::OutputDirectory;
use super::encode::{BatchEncoder, EncodedBatch};
use super::error::FileFailure;
use super::failure_probe::looks_writable;
use super::handle::DirectoryHandle;
use super::lock::{Lock, Owner};
use super::name::STATE_DIRECTORY;
use super::origin::{note_stream, stream_created_at};
use super::outcome::CommitResults;
use crate::driver::{self, Call, Grouping, Writer};

/// The one writer of a directory. Every call blocks.
pub trait Store: Debug + Send + 'static {
    const NAME: &'static str;

    /// Writes and syncs the records.
    fn commit(&mut self, batch: EncodedBatch) -> CommitResults;

    /// Runs after the results of the batch are reported.
    fn after_commit(&mut self) {}

    /// Whether the message is stored. `None`: the store cannot tell now.
    fn remembers(&mut self, _identity: Identity) -> Option<bool> {
        Some(false)
    }

    /// How many stored messages have these sequences and timestamps. `None`: the store cannot tell
    /// now.
    fn count_remembered(
        &mut self,
        _sequences: &RangeInclusive<u64>,
        _period: &RangeInclusive<Timestamp>,
    ) -> Option<u64> {
        Some(0)
    }

    /// Checks with a test write whether the operation that failed last would work now.
    fn probe(&mut self) -> Result<(), FileFailure>;

    /// Tells the store that the server will not redeliver any message up to this stream sequence.
    fn note_ack_floor(&mut self, _sequence: u64) {}

    /// Returns the store's queue of notices for the operator. The sink empties that queue without
    /// locking the store.
    fn notices(&self) -> Arc<SinkNotices> {
        Arc::default()
    }

    /// Finishes open files before jetsink stops.
    fn close(&mut self, _deadline: Duration) -> Result<(), Fault> {
        Ok(())
    }
}

/// A directory whose lock is held.
#[derive(Debug)]
pub struct LockedDirectory {
    /// The configured directory.
    pub base_dir: Arc<DirectoryHandle>,
    /// Its subdirectory `.jetsink`, for the files that are not records.
    pub state_dir: Arc<DirectoryHandle>,
    pub lock: Lock,
    /// The name of the stream.
    pub stream: String,
}

impl LockedDirectory {
    /// Creates the directory if it is missing, and takes its lock. Blocks.
    pub fn open(path: &Path, source: &SourceNames, owner: &Owner) -> Result<Self, OpenError> {
        let base_dir = DirectoryHandle::open_base(path)?;
        let (state_dir, is_created) = base_dir.open_or_create_subdirectory(STATE_DIRECTORY)?;
        if is_created {
            base_dir.sync()?;
        }
        Ok(Self {
            lock: Lock::take(&base_dir, &state_dir, owner)?,
            base_dir: Arc::new(base_dir),
            state_dir: Arc::new(state_dir),
            stream: source.stream.clone(),
        })
    }
}

/// Writes records to the files of one directory.
#[derive(Debug)]
pub struct DiskSink<S> {
    directory: OutputDirectory,
    base_dir: Arc<DirectoryHandle>,
    /// Whether a probe has written to the disk and nothing has failed since. Further probes then
    /// only check permissions and free space, so that an idle daemon writes nothing.
    is_known_writable: AtomicBool,
    notices: Arc<SinkNotices>,
    pub store: Arc<Mutex<S>>,
}

/// Reports which stream has fed the directory, and whether another pipeline owns it. Does not take
/// the lock.
pub fn check_directory(directory: &OutputDirectory, source: &SourceNames) -> DestinationCheck {
    check_directory_for(&directory.path, &Owner::new(source, directory))
}

/// As [`check_directory`], for any pipeline that wants to own the directory.
pub fn check_directory_for(path: &Path, owner: &Owner) -> DestinationCheck {
    let past = match stream_created_at(path).filter(|_| !owner.would_take_over(path)) {
        Some(stream_created) => DestinationHistory::FedBy { stream_created },
        None => DestinationHistory::New,
    };
    let refused = owner.conflict_at(path);
    let findings = refused.map(|error| Finding::refusal(Code::CannotStart, error.to_string(), ""));
    DestinationCheck {
        past,
        findings: findings.into_iter().collect(),
        ..DestinationCheck::default()
    }
}

/// Saves in the locked directory when its stream was created.
pub async fn save_stream(path: PathBuf, created: i64) {
    let saved = tokio::task::spawn_blocking(move || note_stream(&path, created)).await;
    if let Ok(Err(error)) = saved {
        tracing::warn!(%error, "jetsink cannot save which stream this directory belongs to; it still stores messages, and tries again at the next start");
    }
}

/// Opens a sink on the blocking pool.
pub async fn open<S: Store>(
    open: impl FnOnce() -> Result<DiskSink<S>, OpenError> + Send + 'static,
) -> Result<Arc<dyn Sink>, OpenError> {
    match tokio::task::spawn_blocking(open).await {
        Ok(opened) => opened.map(|sink| Arc::new(sink) as _),
        Err(error) => Err(OpenError::Refused(error.into())),
    }
}

impl<S: Store> DiskSink<S> {
    /// Takes the lock of the directory, then opens the store. Blocks.
    pub fn new(
        directory: OutputDirectory,
        source: &SourceNames,
        store: impl FnOnce(LockedDirectory) -> Result<S, FileFailure>,
    ) -> Result<Self, OpenError> {
        let owner = Owner::new(source, &directory);
        let locked = LockedDirectory::open(&directory.path, source, &owner)?;
        let base_dir = Arc::clone(&locked.base_dir);
        let store = store(locked)?;
        Ok(Self {
            directory,
            base_dir,
            is_known_writable: AtomicBool::new(false),
            notices: store.notices(),
            store: Arc::new(Mutex::new(store)),
        })
    }

    /// Locks the store and runs `work` on the blocking pool. `afterwards` runs under the same lock,
    /// when the caller already has the result.
    async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut S) -> T + Send + 'static,
        afterwards: impl FnOnce(&mut S) + Send + 'static,
    ) -> Result<T, Fault> {
        let mut store = Arc::clone(&self.store).lock_owned().await;
        let (sender, receiver) = oneshot::channel();
        let _working = tokio::task::spawn_blocking(move || {
            // The caller may have stopped waiting. The work counts all the same.
            drop(sender.send(work(&mut store)));
            afterwards(&mut store);
        });
        receiver
            .await
            .map_err(|_| Fault::transient("the write thread ended without a result"))
    }
}

impl<'sink, S: Store> Writer for &'sink DiskSink<S> {
    type Request = BatchEncoder<'sink>;

    fn grouping(&self) -> Grouping {
        Grouping::Batch
    }

    fn begin(&self, messages: &[&Record]) -> Self::Request {
        BatchEncoder::new(&self.directory, messages)
    }

    fn encode(&self, request: &mut Self::Request, record: &Record) -> Result<Destination, Refusal> {
        request.add(record)
    }

    fn store<'a>(
        &'a self,
        request: &'a mut Self::Request,
        call: &'a Call<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        let mut encoded = request.finish();
        let copies = std::mem::take(&mut encoded.copies);
        Box::pin(async move {
            let was_writable = self.is_known_writable.swap(false, Ordering::Relaxed);
            let mut outcome = self
                .with_store(|store| store.commit(encoded), S::after_commit)
                .await?;
            self.is_known_writable
                .store(was_writable && outcome.failed.is_empty(), Ordering::Relaxed);
            outcome.apply_to_copies(&copies);
            outcome.report(call)
        })
    }
}

impl<S: Store> Sink for DiskSink<S> {
    fn profile(&self) -> SinkProfile {
        SinkProfile::new(S::NAME, Guarantee::EffectivelyOnce)
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(async move { driver::write(&self, batch, turn).await })
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        let base_dir = Arc::clone(&self.base_dir);
        let was_writable = self.is_known_writable.swap(false, Ordering::Relaxed);
        let probe = move |store: &mut S| {
            if was_writable && looks_writable(&base_dir) {
                Ok(())
            } else {
                store.probe()
            }
        };
        Box::pin(async move {
            self.with_store(probe, |_| ())
                .await?
                .map_err(|failure| failure.fault())?;
            self.is_known_writable.store(true, Ordering::Relaxed);
            Ok(())
        })
    }

    fn take_notices(&self) -> Vec<SinkNotice> {
        self.notices.take()
    }

    fn close(&self, deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            self.with_store(move |store| store.close(deadline), |_| ())
                .await?
        })
    }

    fn memory(&self) -> &dyn Memory {
        self
    }
}

impl<S: Store> Memory for DiskSink<S> {
    fn remembers(&self, identity: Identity) -> BoxFuture<'_, Option<bool>> {
        Box::pin(async move {
            self.with_store(move |store| store.remembers(identity), |_| ())
                .await
                .ok()
                .flatten()
        })
    }

    fn count_remembered(
        &self,
        sequences: RangeInclusive<u64>,
        period: RangeInclusive<Timestamp>,
    ) -> BoxFuture<'_, Option<u64>> {
        Box::pin(async move {
            let count = move |store: &mut S| store.count_remembered(&sequences, &period);
            self.with_store(count, |_| ()).await.ok().flatten()
        })
    }

    fn note_stream(
        &self,
        created: i64,
        _older: Option<OlderStream>,
        _history: Option<Arc<dyn StreamHistory>>,
    ) -> BoxFuture<'_, ()> {
        // This does not wait for the store. Otherwise a write that hangs would keep jetsink from
        // binding the durable.
        Box::pin(save_stream(self.directory.path.clone(), created))
    }

    fn note_ack_floor(&self, sequence: u64) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let _done = self
                .with_store(move |store| store.note_ack_floor(sequence), |_| ())
                .await;
        })
    }
}
