//! The probe after a failure: it tries exactly what failed.

use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use rustix::fs::{Access, access, statvfs};

use super::Partition;
use super::encode::Part;
use super::error::FileFailure;
use super::folder::Folder;
use super::name::STATE_FOLDER;
use crate::base::backoff::Rng;

const PROBE_NAME: &str = "probe.tmp";
/// The name of a probe file in folders with records. Readers do not see hidden files.
const HIDDEN_PROBE_NAME: &str = ".jetsink-probe.tmp";
const PROBE_CHUNK_BYTES: usize = 64 << 10;
/// A probe writes this much more, since new names and blocks need room too.
const PROBE_SLACK_BYTES: u64 = 8 << 10;
/// How many bytes a record needs in the index, at most.
const INDEX_BYTES: u64 = 24;

/// What failed last, and so what a probe must be able to do.
#[derive(Clone, Debug, Default)]
pub(in crate::sinks) struct FailureProbe {
    /// Bytes that were to be written.
    pub(in crate::sinks) bytes: u64,
    /// The folders that failed. Empty if messages of the same time go to different folders, since the other folders still
    /// work.
    pub(in crate::sinks) partitions: Vec<Arc<str>>,
}

impl FailureProbe {
    pub(in crate::sinks) fn of(parts: &[Part], by: &Partition) -> Self {
        let bytes = parts.iter().map(|part| {
            let lines = u64::try_from(part.lines.len()).unwrap_or(u64::MAX);
            let data = u64::try_from(part.data.len()).unwrap_or(u64::MAX);
            data.saturating_add(lines.saturating_mul(INDEX_BYTES))
        });
        let shared = parts.iter().filter(|_| !by.separates_messages());
        Self {
            bytes: bytes.fold(0, u64::saturating_add),
            partitions: shared.map(|part| Arc::clone(&part.partition)).collect(),
        }
    }

    /// Joins the needs of two failures. Batches of different sizes can fail at the same time, and the disk needs room for the
    /// largest.
    pub(in crate::sinks) fn joined_with(mut self, earlier: Option<&Self>) -> Self {
        if let Some(earlier) = earlier {
            self.bytes = self.bytes.max(earlier.bytes);
            let known: Vec<_> = earlier
                .partitions
                .iter()
                .filter(|own| !self.partitions.contains(own))
                .cloned()
                .collect();
            self.partitions.extend(known);
        }
        self
    }

    /// Writes and syncs as many bytes as failed, and creates and removes a file in every folder that failed.
    pub(in crate::sinks) fn probe(
        &self,
        base: &Arc<Folder>,
        state: &Folder,
    ) -> Result<(), FileFailure> {
        base.check_is_in_place()?;
        try_write(state, PROBE_NAME, self.bytes + PROBE_SLACK_BYTES)?;
        if self.partitions.is_empty() {
            try_write(base, HIDDEN_PROBE_NAME, 1)?;
        }
        for partition in &self.partitions {
            try_write(
                &*base.durable_partition(partition, usize::MAX)?,
                HIDDEN_PROBE_NAME,
                1,
            )?;
        }
        Ok(())
    }
}

/// Whether the directory is in place, may be written and has room. Writes nothing.
pub(super) fn looks_writable(base: &Folder) -> bool {
    let may_write = |path: &Path| access(path, Access::WRITE_OK | Access::EXEC_OK).is_ok();
    let has_room = statvfs(base.path()).is_ok_and(|disk| {
        // Some file systems do not count inodes.
        disk.f_bavail.saturating_mul(disk.f_frsize) > 2 * PROBE_SLACK_BYTES
            && (disk.f_files == 0 || disk.f_favail > 0)
    });
    has_room
        && base.check_is_in_place().is_ok()
        && may_write(base.path())
        && may_write(&base.path().join(STATE_FOLDER))
}

fn try_write(folder: &Folder, name: &str, bytes: u64) -> Result<(), FileFailure> {
    folder.remove(name)?;
    let file = folder.create(name)?;
    let path = folder.path().join(name);
    // Random bytes, since some file systems need no room for zeros.
    let mut random = Rng::seeded(bytes);
    let chunk: Vec<u8> = std::iter::repeat_with(|| random.next_u64().to_le_bytes())
        .take(PROBE_CHUNK_BYTES / 8)
        .flatten()
        .collect();
    let mut at = 0;
    let mut result = Ok(());
    while at < bytes && result.is_ok() {
        let left = usize::try_from(bytes - at)
            .unwrap_or(usize::MAX)
            .min(chunk.len());
        result = file.write_all_at(chunk.get(..left).unwrap_or_default(), at);
        at += u64::try_from(left).unwrap_or(u64::MAX);
    }
    let result = result
        .map_err(|cause| FileFailure::new("write", &path, cause))
        .and_then(|()| {
            file.sync_data()
                .map_err(|cause| FileFailure::new("sync", &path, cause))
        });
    folder.remove(name)?;
    result
}
