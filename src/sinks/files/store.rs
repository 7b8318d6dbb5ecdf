//! Writes the files of the files sink, one for each message. All functions block.
//!
//! A batch arrives as one [`EncodedPartition`] for each partition (subdirectory). Each record is
//! written to a temporary file, synced, and renamed. The directory is then synced once, before its
//! records are reported as stored. So a file with a final name is complete.

use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use super::dedup::{DedupIndex, if_readable};
use super::settings::FilesSettings;
use crate::sinks::kit::disk::{
    CommitResults, DirectoryHandle, EncodedBatch, EncodedPartition, EncodedRecord, FailureProbe,
    FileFailure, FileJob, FsyncPool, Lock, LockedDirectory, Partition, parallel_map,
    temporary_name,
};

/// Threads that write and sync files in parallel.
const THREADS: usize = 8;

/// The only writer of the sink's directory.
#[derive(Debug)]
pub(in crate::sinks) struct FilesStore {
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
            let records: Vec<usize> = part.lines.iter().map(|line| line.record).collect();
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
                    Err(failure) => {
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

    /// Writes the files of one partition into its directory. An error applies to all of them.
    fn commit_part(
        &mut self,
        part: &EncodedPartition,
        directory: &Arc<DirectoryHandle>,
    ) -> Result<(), FileFailure> {
        let files = self.missing_files(part, directory)?;
        if files.is_empty() {
            return Ok(());
        }
        // A rename works only within one file system, so the temporary files must be on the same
        // one as their final directory.
        let staging_dir = Arc::clone(if directory.is_on_same_file_system(&self.state_dir)? {
            &self.state_dir
        } else {
            directory
        });
        self.write_temporary_files(&files, &part.data, &staging_dir)?;
        self.move_into_place(files, &staging_dir, directory)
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
        for line in &part.lines {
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
                    start,
                    line: *line,
                });
            }
            start = line.end;
        }
        Ok(files)
    }

    /// Writes and syncs the files in parallel, under temporary names. Removes them after a failure.
    fn write_temporary_files(
        &mut self,
        files: &[PendingFile],
        data: &Arc<Vec<u8>>,
        staging_dir: &Arc<DirectoryHandle>,
    ) -> Result<(), FileFailure> {
        let files_per_job = files.len().div_ceil(THREADS + 1);
        let jobs: Vec<FileJob> = files
            .chunks(files_per_job)
            .map(|files| {
                let files = files.to_vec();
                let data = Arc::clone(data);
                let staging_dir = Arc::clone(staging_dir);
                let job: FileJob = Box::new(move || {
                    files
                        .iter()
                        .try_for_each(|file| file.write(&data, &staging_dir))
                });
                job
            })
            .collect();
        if let Some(failure) = self.fsync_pool.run(jobs).into_iter().find_map(Result::err) {
            for file in files {
                staging_dir.remove(&temporary_name(&file.name))?;
            }
            return Err(failure);
        }
        Ok(())
    }

    /// Gives the temporary files their final names in `directory`, and syncs the names.
    fn move_into_place(
        &mut self,
        files: Vec<PendingFile>,
        staging_dir: &DirectoryHandle,
        directory: &DirectoryHandle,
    ) -> Result<(), FileFailure> {
        #[cfg(feature = "testing")]
        crate::base::failpoint::hit("file.before_rename");
        let mut renamed = files.iter().try_for_each(|file| {
            staging_dir.rename(&temporary_name(&file.name), directory, &file.name)
        });
        if renamed.is_ok() {
            renamed = directory.sync();
        }
        if let Err(failure) = renamed {
            for file in files {
                // If this fails too, the next write of the message or the next start removes it.
                let _removed = staging_dir.remove(&temporary_name(&file.name));
                // If jetsink cannot remove the file either, `unsynced_names` says that the file is
                // perhaps not on the disk.
                if directory.remove(&file.name).is_err() {
                    tracing::warn!(
                        file = file.name,
                        "jetsink cannot sync the directory of this file, so the file may be lost in a power failure: jetsink will write it again"
                    );
                }
                self.dedup.unsynced_names.insert(file.name);
            }
            return Err(failure);
        }
        for file in &files {
            self.dedup.unsynced_names.remove(&file.name);
        }
        Ok(())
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

/// One file to write.
#[derive(Clone, Debug)]
struct PendingFile {
    name: String,
    /// The offset of the record in the data of its part. `line` has the end.
    start: usize,
    line: EncodedRecord,
}

impl PendingFile {
    fn write(&self, data: &[u8], staging_dir: &DirectoryHandle) -> Result<(), FileFailure> {
        #[cfg(feature = "testing")]
        crate::base::failpoint::hit("file.before_write");
        let name = temporary_name(&self.name);
        let path = staging_dir.path().join(&name);
        staging_dir.remove(&name)?;
        let file = staging_dir.create(&name)?;
        let bytes = data.get(self.start..self.line.end).unwrap_or_default();
        file.write_all_at(bytes, 0)
            .map_err(|cause| FileFailure::new("write", &path, cause))?;
        #[cfg(feature = "testing")]
        crate::base::failpoint::hit("file.between_write_and_sync");
        file.sync_data()
            .map_err(|cause| FileFailure::new("sync", &path, cause))?;
        #[cfg(feature = "testing")]
        crate::base::failpoint::hit("file.after_data_sync");
        Ok(())
    }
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
