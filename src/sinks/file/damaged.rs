//! Segments whose write or sync failed.

use std::sync::Arc;

use super::compress::Closed;
use super::dedup::{SegmentKey, index_name};
use super::indexed::Ends;
use super::segment::{SegmentFiles, open_name};
use crate::sinks::kit::disk::{FileFailure, Folder};

/// A segment whose write or sync failed. It is cut to the end of its last synced batch and never written again.
#[derive(Debug)]
pub(super) struct Damaged {
    pub(super) key: SegmentKey,
    pub(super) segment: Closed,
    pub(super) files: SegmentFiles,
    pub(super) ends: Ends,
}

impl Damaged {
    /// Cuts the files, so that readers see no half record. A sync after a failed sync proves nothing. So the index of the next
    /// segment notes the cut, and the next start repeats it. Returns true when nothing is left of the segment.
    pub(super) fn settle(&self, base: &Arc<Folder>, state: &Folder) -> Result<bool, FileFailure> {
        let Closed { partition, stem } = &self.segment;
        let folder = match base.partition(partition) {
            Err(failure) if failure.is_gone() => Arc::clone(base),
            found => found?,
        };
        self.files
            .cut(self.ends, &folder.path().join(open_name(stem)))?;
        if self.ends.data > 0 {
            return Ok(false);
        }
        // jetsink removes the data first, since an index without data is harmless, but data without an index is not.
        if folder.leads_to(&open_name(stem), &self.files.data) {
            folder.remove(&open_name(stem))?;
        }
        state.remove(&index_name(stem))?;
        Ok(state.sync().is_ok())
    }
}
