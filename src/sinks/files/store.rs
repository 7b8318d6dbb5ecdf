//! Writes the files of the files sink, one for each message. All functions block.
//!
//! A batch arrives as one [`EncodedPartition`] for each partition (subdirectory). A group of records
//! is written and synced, and the files then get their names in order. The names are synced before
//! the records are reported as stored. So a file with a final name is complete.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::{Arc, mpsc};

use jetsink_sinks_kit::disk::{
    CommitResults, DirectoryHandle, EncodedBatch, EncodedPartition, FailureProbe, FileFailure,
    FileJob, FsyncPool, Lock, LockedDirectory, Partition, parallel_map,
};

use super::dedup::{DedupIndex, if_readable};
use super::settings::FilesSettings;
use super::staging::{PendingFile, StagedFile, Staging};

/// Threads that write and sync files in parallel.
const THREADS: usize = 8;
/// An unnamed file stays open until it has its name, so this limits the open files.
const FILES_PER_GROUP: usize = 128;

/// The only writer of the sink's directory.
#[derive(Debug)]
pub struct FilesStore {
    /// Names the file of each message, and tracks the files whose names are not synced.
    pub(super) dedup: DedupIndex,
    /// The setting that assigns messages to subdirectories.
    partition: Partition,
    /// The configured directory.
    base_dir: Arc<DirectoryHandle>,
    /// Its subdirectory `.jetsink`, for the files that are not records.
    state_dir: Arc<DirectoryHandle>,
    /// The test write that shows whether the last failure is over. `None` after a success.
    failure_probe: Option<FailureProbe>,
    fsync_pool: FsyncPool,
    #[expect(dead_code, reason = "the store keeps the lock")]
    lock: Lock,
}

impl FilesStore {
    /// Removes unfinished files of an earlier run, and syncs the names of the finished ones.
    pub(super) fn open(
        settings: &FilesSettings,
        opened: LockedDirectory,
    ) -> Result<Self, FileFailure> {
        let LockedDirectory {
            base_dir,
            state_dir,
            lock,
            stream,
        } = opened;
        for name in state_dir
            .files()?
            .iter()
            .filter(|name| name.ends_with(".tmp"))
        {
            state_dir.remove(name)?;
        }
        parallel_map(
            &base_dir.partitions(settings.partition.depth().max(1))?,
            |name| recover_partition(&base_dir, &state_dir, name),
        )
        .into_iter()
        .collect::<Result<(), _>>()?;
        base_dir.sync()?;
        state_dir.sync()?;
        Ok(Self {
            dedup: DedupIndex::new(settings, &base_dir, &stream),
            partition: settings.partition.clone(),
            base_dir,
            state_dir,
            failure_probe: None,
            fsync_pool: FsyncPool::start(THREADS)?,
            lock,
        })
    }

    /// Stores a batch. Each partition succeeds or fails separately.
    pub(super) fn commit_batch(&mut self, batch: EncodedBatch) -> CommitResults {
        let mut outcome = CommitResults::default();
        let mut last_failure = None;
        for part in batch.parts {
            let probe = FailureProbe::of(std::slice::from_ref(&part), &self.partition);
            let partition = Arc::clone(&part.partition);
            let mut records: Vec<usize> = part.lines.iter().map(|line| line.record).collect();
            match self.open_partition(&part.partition) {
                Err(failure) => {
                    outcome.fail(
                        records,
                        &failure.fault_opening_partition(&self.partition, &partition),
                    );
                    last_failure = Some(probe);
                }
                Ok(directory) => match self.commit_part(&part, &directory) {
                    Ok(()) => outcome.commit(records),
                    Err(PartFailure { stored, failure }) => {
                        outcome.commit(records.drain(..stored));
                        outcome.fail(
                            records,
                            &failure.fault_in_partition(&self.partition, &partition),
                        );
                        last_failure = Some(probe);
                    }
                },
            }
        }
        self.failure_probe =
            last_failure.map(|last_failure| last_failure.merged_with(self.failure_probe.as_ref()));
        let has_written = !outcome.committed.is_empty();
        outcome.escalate_to_sink_down_unless(|| has_written || self.probe_disk().is_ok());
        outcome
    }

    /// Opens the directory of a partition, and creates it if necessary.
    fn open_partition(&self, partition: &str) -> Result<Arc<DirectoryHandle>, FileFailure> {
        self.base_dir.check_not_moved()?;
        self.base_dir
            .ensure_synced_partition(partition, self.partition.max_directories())
    }

    /// The directory of this partition under the name that version 0.1.0 gave it, if that name
    /// differs and still exists. Messages in it are not written again.
    fn legacy_directory(
        &self,
        partition: &str,
    ) -> Result<Option<Arc<DirectoryHandle>>, FileFailure> {
        let Some(legacy_dir) = self.partition.legacy_directory(partition) else {
            return Ok(None);
        };
        if_readable(self.base_dir.partition(&legacy_dir))
    }

    /// Writes the files of one partition into its directory.
    fn commit_part(
        &mut self,
        part: &EncodedPartition,
        directory: &Arc<DirectoryHandle>,
    ) -> Result<(), PartFailure> {
        let after = |stored| move |failure| PartFailure { stored, failure };
        let files = self.missing_files(part, directory).map_err(after(0))?;
        let is_beside_state = directory.is_on_same_file_system(&self.state_dir);
        let temporary_dir = if is_beside_state.map_err(after(0))? {
            &self.state_dir
        } else {
            directory
        };
        let staging = Arc::new(Staging {
            data: Arc::clone(&part.data),
            directory: Arc::clone(directory),
            temporary_dir: Arc::clone(temporary_dir),
        });
        for group in files.chunks(FILES_PER_GROUP) {
            let stored = group.first().map_or(0, |file| file.position);
            self.write_files(group, &staging)
                .and_then(|staged| self.move_into_place(group, staged, &staging))
                .map_err(after(stored))?;
        }
        Ok(())
    }

    /// The files to write: those of the records in `part` that are not durably stored yet.
    fn missing_files(
        &mut self,
        part: &EncodedPartition,
        directory: &DirectoryHandle,
    ) -> Result<Vec<PendingFile>, FileFailure> {
        let legacy_dir = self.legacy_directory(&part.partition)?;
        let mut files = Vec::new();
        let mut start = 0;
        for (position, line) in part.lines.iter().enumerate() {
            self.dedup.insert(line.identity);
            let name = self.dedup.name(line.identity);
            let record = part.data.get(start..line.end).unwrap_or_default();
            let is_in_legacy_dir = legacy_dir.as_ref().map_or(Ok(false), |legacy_dir| {
                is_record_stored(legacy_dir, &name, record)
            })?;
            if !is_in_legacy_dir
                && (self.dedup.unsynced_names.contains(&name)
                    || !is_record_stored(directory, &name, record)?)
            {
                files.push(PendingFile {
                    name,
                    position,
                    content: start..line.end,
                });
            }
            start = line.end;
        }
        Ok(files)
    }

    /// Writes and syncs the files in parallel, without their names. A failure leaves none behind.
    fn write_files(
        &mut self,
        files: &[PendingFile],
        staging: &Arc<Staging>,
    ) -> Result<Vec<StagedFile>, FileFailure> {
        let shared = Arc::clone(staging);
        let staged = self.in_parallel(files.to_vec(), move |file| shared.write(&file));
        if staged.is_err() {
            for file in files {
                staging.remove_temporary(file)?;
            }
        }
        staged
    }

    /// Gives the files their final names, and syncs the names.
    fn move_into_place(
        &mut self,
        files: &[PendingFile],
        staged: Vec<StagedFile>,
        staging: &Staging,
    ) -> Result<(), FileFailure> {
        jetsink_base::failpoint::hit("file.before_rename");
        let directory = &staging.directory;
        let moved = files
            .iter()
            .zip(staged)
            .filter_map(|(file, staged)| staging.publish(file, staged).transpose())
            .collect::<Result<Vec<File>, _>>()
            .and_then(|linked| self.sync_names(linked, directory));
        if let Err(failure) = moved {
            for file in files {
                // If this fails too, the next write of the message or the next start removes it.
                let _removed = staging.remove_temporary(file);
                // If jetsink cannot remove the file either, `unsynced_names` says that the file is
                // perhaps not on the disk.
                if directory.remove(&file.name).is_err() {
                    tracing::warn!(
                        file = file.name,
                        "jetsink cannot sync the directory of this file, so the file may be lost in a power failure: jetsink will write it again"
                    );
                }
                self.dedup.unsynced_names.insert(file.name.clone());
            }
            return Err(failure);
        }
        for file in files {
            self.dedup.unsynced_names.remove(&file.name);
        }
        Ok(())
    }

    fn sync_names(
        &mut self,
        linked: Vec<File>,
        directory: &DirectoryHandle,
    ) -> Result<(), FileFailure> {
        let path = directory.path().to_owned();
        self.in_parallel(linked, move |file| {
            file.sync_all()
                .map_err(|cause| FileFailure::new("sync a file in", &path, cause))
        })?;
        directory.sync()
    }

    /// Calls `work` for the items on the threads of the pool. Returns the results in order.
    fn in_parallel<Item: Send + 'static, Done: Send + 'static>(
        &mut self,
        mut items: Vec<Item>,
        work: impl Fn(Item) -> Result<Done, FileFailure> + Clone + Send + 'static,
    ) -> Result<Vec<Done>, FileFailure> {
        let items_per_job = items.len().div_ceil(THREADS + 1);
        let mut jobs: Vec<FileJob> = Vec::new();
        let mut results = Vec::new();
        while !items.is_empty() {
            let share: Vec<_> = items.drain(..items_per_job.min(items.len())).collect();
            let (sender, receiver) = mpsc::sync_channel(1);
            let work = work.clone();
            jobs.push(Box::new(move || {
                let done: Vec<_> = share.into_iter().map(work).collect::<Result<_, _>>()?;
                // The receiver outlives the job.
                drop(sender.send(done));
                Ok(())
            }));
            results.push(receiver);
        }
        self.fsync_pool
            .run(jobs)
            .into_iter()
            .collect::<Result<(), _>>()?;
        Ok(results.into_iter().flatten().flatten().collect())
    }

    /// Checks with a test write whether the operation that failed last would work now.
    pub(super) fn probe_disk(&self) -> Result<(), FileFailure> {
        self.failure_probe
            .clone()
            .unwrap_or_default()
            .probe(&self.base_dir, &self.state_dir)
    }
}

/// Removes unfinished files from the directory of a partition and syncs the names in it.
fn recover_partition(
    base_dir: &Arc<DirectoryHandle>,
    state_dir: &DirectoryHandle,
    name: &str,
) -> Result<(), FileFailure> {
    let Some(directory) = if_readable(base_dir.partition(name))? else {
        return Ok(());
    };
    if !directory.is_on_same_file_system(state_dir)? {
        directory.clean_and_list_files()?;
    }
    directory.sync()
}

/// The failure of a partition's write.
struct PartFailure {
    /// So many records are stored all the same, from the first one on.
    stored: usize,
    failure: FileFailure,
}

/// Whether the message is stored: the file exists and is not only the beginning of the record. A
/// file that somebody changed counts as stored.
fn is_record_stored(
    directory: &DirectoryHandle,
    name: &str,
    record: &[u8],
) -> Result<bool, FileFailure> {
    if !directory.contains_file(name)? {
        return Ok(false);
    }
    let path = directory.path().join(name);
    let failure = |cause| FileFailure::new("read", &path, cause);
    let file = directory.open_to_read(name)?;
    let length = usize::try_from(file.metadata().map_err(failure)?.len()).unwrap_or(usize::MAX);
    let Some(prefix) = record
        .get(..length)
        .filter(|prefix| prefix.len() < record.len())
    else {
        return Ok(true);
    };
    let mut content = vec![0; length];
    file.read_exact_at(&mut content, 0).map_err(failure)?;
    if content == prefix {
        tracing::warn!(file = %path.display(), "a file holds only the beginning of its record; jetsink writes it again");
    }
    Ok(content != prefix)
}
