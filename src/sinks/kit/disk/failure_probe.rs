//! Tests whether a disk works again after a failed write. The probe writes as much as the failed
//! batch did, since a nearly full disk would pass a smaller test.

use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use jetsink_base::backoff::Rng;
use rustix::fs::{Access, access, statvfs};

use super::Partition;
use super::encode::EncodedPartition;
use super::error::FileFailure;
use super::handle::DirectoryHandle;
use super::name::STATE_DIRECTORY;

const PROBE_NAME: &str = "probe.tmp";
/// The name of a probe file in directories with records. Readers do not see hidden files.
const HIDDEN_PROBE_NAME: &str = ".jetsink-probe.tmp";
const PROBE_CHUNK_BYTES: usize = 64 << 10;
/// A probe writes this much more, since new names and blocks need room too.
const PROBE_SLACK_BYTES: u64 = 8 << 10;
/// An upper bound for a record's entry in the index, by which the sink recognizes stored messages.
const MAX_INDEX_BYTES_PER_RECORD: u64 = 24;

/// The size and the directories of a failed write, which a probe imitates.
#[derive(Clone, Debug, Default)]
pub struct FailureProbe {
    /// Bytes that were to be written.
    pub bytes: u64,
    /// The subdirectories to test. Empty if partitions depend on more than the time, since one
    /// failed partition then does not stop the others.
    pub partitions: Vec<Arc<str>>,
}

impl FailureProbe {
    /// The probe to use if writing these parts of a batch fails.
    pub fn of(parts: &[EncodedPartition], partitioning: &Partition) -> Self {
        let bytes = parts.iter().map(|part| {
            let lines = u64::try_from(part.lines.len()).unwrap_or(u64::MAX);
            let data = u64::try_from(part.data.len()).unwrap_or(u64::MAX);
            data.saturating_add(lines.saturating_mul(MAX_INDEX_BYTES_PER_RECORD))
        });
        let partitions = if partitioning.separates_messages() {
            Vec::new()
        } else {
            parts
                .iter()
                .map(|part| Arc::clone(&part.partition))
                .collect()
        };
        Self {
            bytes: bytes.fold(0, u64::saturating_add),
            partitions,
        }
    }

    /// Merges the probes of two failures. Batches of different sizes can fail at the same time, and
    /// the disk needs room for the largest.
    pub fn merged_with(mut self, earlier: Option<&Self>) -> Self {
        if let Some(earlier) = earlier {
            self.bytes = self.bytes.max(earlier.bytes);
            let additional: Vec<_> = earlier
                .partitions
                .iter()
                .filter(|partition| !self.partitions.contains(partition))
                .cloned()
                .collect();
            self.partitions.extend(additional);
        }
        self
    }

    /// Writes and syncs as many bytes as failed, and creates and removes a file in every directory
    /// that failed.
    pub fn probe(
        &self,
        base_dir: &Arc<DirectoryHandle>,
        state_dir: &DirectoryHandle,
    ) -> Result<(), FileFailure> {
        base_dir.check_not_moved()?;
        try_write(state_dir, PROBE_NAME, self.bytes + PROBE_SLACK_BYTES)?;
        if self.partitions.is_empty() {
            try_write(base_dir, HIDDEN_PROBE_NAME, 1)?;
        }
        for partition in &self.partitions {
            try_write(
                &*base_dir.ensure_synced_partition(partition, usize::MAX)?,
                HIDDEN_PROBE_NAME,
                1,
            )?;
        }
        Ok(())
    }
}

/// Whether the directory is in place, may be written and has room. Writes nothing.
pub fn looks_writable(base_dir: &DirectoryHandle) -> bool {
    let may_write = |path: &Path| access(path, Access::WRITE_OK | Access::EXEC_OK).is_ok();
    let has_room = statvfs(base_dir.path()).is_ok_and(|disk| {
        // Some file systems do not count inodes.
        disk.f_bavail.saturating_mul(disk.f_frsize) > 2 * PROBE_SLACK_BYTES
            && (disk.f_files == 0 || disk.f_favail > 0)
    });
    has_room
        && base_dir.check_not_moved().is_ok()
        && may_write(base_dir.path())
        && may_write(&base_dir.path().join(STATE_DIRECTORY))
}

/// Creates a file, writes and syncs `bytes` bytes, and removes the file again.
fn try_write(directory: &DirectoryHandle, name: &str, bytes: u64) -> Result<(), FileFailure> {
    directory.remove(name)?;
    // A program that collects files would take a named one.
    let file = match directory.create_unnamed(name)? {
        Some(file) => file,
        None => directory.create(name)?,
    };
    let path = directory.path().join(name);
    // Random bytes, since some file systems need no room for zeros.
    let mut random = Rng::seeded(bytes);
    let chunk: Vec<u8> = std::iter::repeat_with(|| random.next_u64().to_le_bytes())
        .take(PROBE_CHUNK_BYTES / 8)
        .flatten()
        .collect();
    let mut offset = 0;
    let mut result = Ok(());
    while offset < bytes && result.is_ok() {
        let length = usize::try_from(bytes - offset)
            .unwrap_or(usize::MAX)
            .min(chunk.len());
        result = file.write_all_at(chunk.get(..length).unwrap_or_default(), offset);
        offset += u64::try_from(length).unwrap_or(u64::MAX);
    }
    let result = result
        .map_err(|cause| FileFailure::new("write", &path, cause))
        .and_then(|()| {
            file.sync_data()
                .map_err(|cause| FileFailure::new("sync", &path, cause))
        });
    directory.remove(name)?;
    result
}
