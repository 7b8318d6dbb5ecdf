//! Cleans up a segment after a failed write or sync. A segment is a data file with an index in
//! `.jetsink/`, and both can end with a part of the failed batch.

use std::sync::Arc;

use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure};

use super::compress::ClosedSegment;
use super::dedup::{SegmentKey, index_name};
use super::indexed::Offsets;
use super::segment::{SegmentFiles, open_name};

/// A segment whose write or sync failed. It is cut to the end of its last synced batch and never
/// written again.
#[derive(Debug)]
pub(super) struct Damaged {
    pub(super) key: SegmentKey,
    pub(super) segment: ClosedSegment,
    pub(super) files: SegmentFiles,
    /// The lengths of both files after the last synced batch.
    pub(super) ends: Offsets,
}

impl Damaged {
    /// Truncates both files, so that readers see no partial record, and removes them if no batch
    /// remains. Returns true if they are durably removed.
    ///
    /// A sync after a failed sync proves nothing. So the caller records the truncation in the index
    /// of the next segment, and the next start repeats it.
    pub(super) fn roll_back(
        &self,
        base_dir: &Arc<DirectoryHandle>,
        state_dir: &DirectoryHandle,
    ) -> Result<bool, FileFailure> {
        let ClosedSegment { partition, stem } = &self.segment;
        let directory = match base_dir.partition(partition) {
            Err(failure) if failure.is_gone() => Arc::clone(base_dir),
            found => found?,
        };
        self.files
            .truncate(self.ends, &directory.path().join(open_name(stem)))?;
        if self.ends.data > 0 {
            return Ok(false);
        }
        // jetsink removes the data first, since an index without data is harmless, but data without
        // an index is not.
        if directory.is_same_file(&open_name(stem), &self.files.data) {
            directory.remove(&open_name(stem))?;
        }
        state_dir.remove(&index_name(stem))?;
        Ok(state_dir.sync().is_ok())
    }
}
