//! Writes the files of a local directory.
//!
//! A file is written and synced in `.jetsink/`, where no reader looks, and then renamed.

use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::OpenError;
use jetsink_sinks_kit::disk::{
    DirectoryHandle, FailureProbe, FileFailure, LockedDirectory, Owner, looks_writable,
    temporary_name,
};
use object_store::PutPayload;
use object_store::path::Path as ObjectPath;
use tokio::sync::Mutex;

use super::{blocking, split, sync_names};

/// The only writer of a directory.
#[derive(Debug)]
pub(crate) struct DirectoryWriter {
    directory: Arc<LockedDirectory>,
    /// Held for each rename, listing and probe. A rename continues if its write is aborted, and
    /// the retry would store the messages again if its listing did not wait for that rename.
    turn: Arc<Mutex<()>>,
    staged_files: AtomicU64,
    /// How much the next probe must write: the size of the largest file that has failed. It is 0
    /// while the disk works, so that an idle daemon writes nothing.
    probe_bytes: AtomicU64,
}

/// A complete file that readers cannot see yet. It is removed when this value is dropped.
struct StagedFile {
    directory: Arc<LockedDirectory>,
    name: String,
}

impl DirectoryWriter {
    /// Takes the lock, and removes the unfinished files of an earlier process. Blocks.
    pub(crate) fn open(
        path: &Path,
        source: &SourceNames,
        owner: &Owner,
    ) -> Result<Self, OpenError> {
        let directory = LockedDirectory::open(path, source, owner)?;
        directory.state_dir.clean_and_list_files()?;
        Ok(Self {
            directory: Arc::new(directory),
            turn: Arc::default(),
            staged_files: AtomicU64::new(0),
            probe_bytes: AtomicU64::new(1),
        })
    }

    pub(crate) fn base_dir(&self) -> &Arc<DirectoryHandle> {
        &self.directory.base_dir
    }

    /// Creates a file that survives a power cut.
    pub(crate) async fn put(
        &self,
        object: &ObjectPath,
        content: PutPayload,
    ) -> Result<(), FileFailure> {
        let bytes = u64::try_from(content.content_length()).unwrap_or(u64::MAX);
        let directory = Arc::clone(&self.directory);
        let number = self.staged_files.fetch_add(1, Ordering::Relaxed);
        let object = object.clone();
        let writing = async {
            let staged = blocking(move || StagedFile::write(directory, number, &content)).await?;
            self.in_turn(move || staged.publish(&object)).await
        };
        writing.await.inspect_err(|_| {
            self.probe_bytes.fetch_max(bytes, Ordering::Relaxed);
        })
    }

    /// Tests whether the disk would now take the files that have failed.
    pub(crate) async fn probe(&self) -> Result<(), FileFailure> {
        let bytes = self.probe_bytes.load(Ordering::Relaxed);
        let directory = Arc::clone(&self.directory);
        self.in_turn(move || {
            if bytes == 0 && looks_writable(&directory.base_dir) {
                return Ok(());
            }
            let probe = FailureProbe {
                bytes,
                partitions: Vec::new(),
            };
            probe.probe(&directory.base_dir, &directory.state_dir)
        })
        .await?;
        let _larger_file_may_have_failed =
            self.probe_bytes
                .compare_exchange(bytes, 0, Ordering::Relaxed, Ordering::Relaxed);
        Ok(())
    }

    /// Runs blocking work while no other work changes the names in the directory.
    pub(super) async fn in_turn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, FileFailure> + Send + 'static,
    ) -> Result<T, FileFailure> {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        blocking(move || {
            let _turn = turn;
            work()
        })
        .await
    }
}

impl StagedFile {
    fn write(
        directory: Arc<LockedDirectory>,
        number: u64,
        content: &PutPayload,
    ) -> Result<Self, FileFailure> {
        let name = temporary_name(&number.to_string());
        let mut file = directory.state_dir.create(&name)?;
        let staged = Self { directory, name };
        // The error names the directory, so that the log recognizes a repeated failure.
        let path = staged.directory.base_dir.path();
        for chunk in content.iter() {
            file.write_all(chunk)
                .map_err(|cause| FileFailure::new("write a file in", path, cause))?;
        }
        file.sync_data()
            .map_err(|cause| FileFailure::new("sync a file in", path, cause))?;
        Ok(staged)
    }

    /// Gives the file its name, and syncs that name.
    fn publish(self, object: &ObjectPath) -> Result<(), FileFailure> {
        let LockedDirectory {
            base_dir,
            state_dir,
            ..
        } = &*self.directory;
        let (partition, name) = split(object);
        base_dir.check_not_moved()?;
        let (target, _is_new) = base_dir.open_or_create_partition(partition, usize::MAX)?;
        // A file of this name has the same messages, which may be acknowledged already.
        let replaces = target.contains(name)?;
        state_dir.rename(&self.name, &target, name)?;
        let synced = sync_names(base_dir, partition);
        if synced.is_err() && !replaces {
            // A repeated sync can succeed without writing anything, so the retry must start anew.
            let _best_effort = target.remove(name);
        }
        synced
    }
}

impl Drop for StagedFile {
    fn drop(&mut self) {
        let _or_at_next_start = self.directory.state_dir.remove(&self.name);
    }
}
