//! Rescues the records of an open segment (the file that the sink is appending to) after an
//! operator has removed or replaced it, and reports a truncation.
//!
//! `gzip`, and `mv` to another disk, copy a file and then remove it. Messages that were
//! acknowledged in between are only in the removed file, which jetsink still has open. So jetsink
//! writes the whole segment again, as a closed one.
//!
//! If the operator renamed the file before its removal, jetsink does not write it again: jetsink
//! adds nothing to a renamed file, so the operator's copy is complete.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure, temporary_name};

use super::compress::ClosedSegment;
use super::lines::copy_without;
use super::recovery::orphans::copy_to_orphans;
use super::segment::{Segment, final_name, open_name};

impl Segment {
    /// Whether somebody removed the data file while it had its open name.
    pub(super) fn is_removed(&self, base_dir: &DirectoryHandle) -> bool {
        self.files
            .as_ref()
            .is_some_and(|files| was_removed(base_dir, &self.partition, &self.stem, &files.data))
    }
}

fn was_removed(base_dir: &DirectoryHandle, partition: &str, stem: &str, data: &File) -> bool {
    base_dir.was_deleted_as(&Path::new(partition).join(open_name(stem)), data)
}

/// Writes a segment of `end` bytes again if it was removed. If that fails, jetsink gives up the
/// segment: the operator may have removed it to free space. A truncated segment cannot be restored,
/// so jetsink logs the loss.
pub(super) fn restore_if_removed(
    base_dir: &Arc<DirectoryHandle>,
    state_dir: &DirectoryHandle,
    segment: &ClosedSegment,
    data: &File,
    end: u64,
) {
    let ClosedSegment { partition, stem } = segment;
    if data.metadata().is_ok_and(|metadata| metadata.len() < end) {
        tracing::error!(
            segment = stem,
            %partition,
            "an open segment was truncated; the truncated records are lost unless you have a copy. \
             jetsink audit finds them. Never truncate a segment, and do not use logrotate's copytruncate"
        );
        return;
    }
    if end == 0 || !was_removed(base_dir, partition, stem, data) {
        return;
    }
    match copy_removed_file(base_dir, state_dir, segment, data, end) {
        Ok(path) => tracing::warn!(
            segment = stem,
            %partition,
            copy = %path.display(),
            "an open segment was removed or replaced; jetsink wrote all its records again to the \
             file that this line names. Keep that file, because a copy that you made can lack the \
             last records"
        ),
        Err(failure) => {
            tracing::error!(%failure, segment = stem, %partition, "an open segment was removed, and jetsink cannot write its records again: they are lost, unless you have a copy");
        }
    }
}

/// Copies the removed file to its open name, and returns the path that it will have once the caller
/// has closed it. If an editor has left another file under that name, the copy goes to
/// `.jetsink/orphans/`.
fn copy_removed_file(
    base_dir: &Arc<DirectoryHandle>,
    state_dir: &DirectoryHandle,
    segment: &ClosedSegment,
    data: &File,
    end: u64,
) -> Result<PathBuf, FileFailure> {
    // The directory may have been removed as well.
    let directory = base_dir.ensure_synced_partition(&segment.partition, usize::MAX)?;
    let name = open_name(&segment.stem);
    let closed_name = final_name(&segment.stem);
    if directory.contains(&name)? {
        return copy_to_orphans(
            data,
            std::slice::from_ref(&(0..end)),
            &closed_name,
            state_dir,
        );
    }
    let temporary = temporary_name(&name);
    directory.remove(&temporary)?;
    let copy = directory.create(&temporary)?;
    let written = copy_without(data, std::iter::empty(), end, &copy)
        .and_then(|()| copy.sync_all())
        .map_err(|cause| FileFailure::new("write", &directory.path().join(&name), cause))
        .and_then(|()| directory.rename_new(&temporary, &directory, &name));
    if written.is_err() {
        directory.remove(&temporary)?;
    }
    written.map(|()| directory.path().join(closed_name))
}
