//! Repairs a segment that was not closed properly: jetsink died while it wrote, or the index is
//! damaged. A segment is a data file with one record in each line. Its index in `.jetsink/` has a
//! frame for each batch, with the length and checksum of the batch's data.
//!
//! - A batch is verified if its frame in the index and its data are both complete. After a crash
//!   only the data of the last batch can be incomplete, since each batch is synced before the next
//!   one is written. After a power cut the index can lack the frames of many batches of full
//!   records.
//! - Full records after the last verified batch are kept. Each record names its message, so jetsink
//!   neither loses nor doubles a record, whatever happened to the index. Payloads do not name their
//!   message: an incomplete batch of them is cut off, and the server sends it again.
//! - Data that may have been acknowledged is never deleted because an index is damaged or a few
//!   bytes differ.
//! - The last bytes of a killed process can be in the page cache only. A new sync can succeed
//!   without writing them. So the last batch is written again, byte for byte, before the files are
//!   synced.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure, temporary_name};

use crate::dedup::index_name;
use crate::index::{self, Cut};
use crate::indexed::{LoadedIndex, Offsets, rewrite_in_place};
use crate::lines::{Lines, copy_without, whole_lines_end};
use crate::recovery::orphans::copy_to_orphans;
use crate::segment::{final_name, open_name};

/// A segment to repair.
pub(crate) struct UnfinishedSegment<'a> {
    pub(crate) state_dir: &'a DirectoryHandle,
    /// The directory of the data file.
    pub(crate) directory: &'a DirectoryHandle,
    /// The file name without its extension.
    pub(crate) stem: &'a str,
    /// The segment has its final name. jetsink no longer changes its data, except to repeat a cut.
    pub(crate) is_final: bool,
    /// Where jetsink cut the segment after a failed write. The rest is in another segment.
    pub(crate) cut: Option<&'a Cut>,
    /// The name of the stream if the segment contains full records; `None` for bare payloads.
    pub(crate) full_record_stream: Option<&'a str>,
}

/// A repaired segment.
#[derive(Debug)]
pub(crate) struct RecoveredSegment {
    /// Where the last batch ends, in the data file and in the index.
    pub(crate) ends: Offsets,
    /// jetsink adds no more records to the segment.
    pub(crate) closed: bool,
}

/// What to do with a segment after its last verified batch.
struct RepairPlan {
    /// Where the kept part of both files ends.
    keep: Offsets,
    /// Frames to be added to the index.
    frames: Vec<u8>,
    /// The segment is closed, since its index does not know all lines that are kept.
    closed: bool,
}

impl UnfinishedSegment<'_> {
    /// Repairs and syncs the segment. `None`: the segment contains nothing.
    pub(crate) fn repair(
        &self,
        mut indexed: LoadedIndex,
    ) -> Result<Option<RecoveredSegment>, FileFailure> {
        let path = self.path();
        let failure = |cause| FileFailure::new("repair", &path, cause);
        let mut data = if self.may_change_data() {
            self.directory.open(&self.name())?
        } else {
            self.directory.open_to_read(&self.name())?
        };
        let length = data.metadata().map_err(failure)?.len();
        let limit = self.cut.map_or(length, |cut| cut.data_end.min(length));
        let mismatches = indexed.retain_verified(&data, limit).map_err(failure)?;
        let is_damaged = indexed.has_gap || mismatches.missing + mismatches.changed > 1;
        if is_damaged {
            tracing::error!(
                segment = %path.display(),
                "a segment and its index differ by more than a crash explains; every whole line is kept. If nobody edited or copied \
                 them while the daemon ran, check the disk"
            );
        }
        let verified = indexed.ends();
        let plan = match self.full_record_stream {
            Some(stream) => self.plan_for_full_records(&mut data, verified, limit, stream)?,
            // These payloads may have been acknowledged, so every whole line stays.
            None if self.cut.is_none() && (self.is_final || is_damaged) => {
                let end = whole_lines_end(&data).map_err(failure)?;
                let index = if indexed.has_gap {
                    indexed.end
                } else {
                    mismatches.present_end
                };
                RepairPlan {
                    keep: Offsets { data: end, index },
                    frames: Vec::new(),
                    closed: true,
                }
            }
            None => {
                // A kill leaves a frame that ends after the data file. In any other case something
                // else happened, so jetsink keeps a copy.
                if self.cut.is_none() && mismatches.missing == 0 && verified.data < limit {
                    self.copy_batch_to_orphans(&data, &(verified.data..limit))?;
                }
                RepairPlan {
                    keep: verified,
                    frames: Vec::new(),
                    closed: false,
                }
            }
        };
        let closed = plan.closed || self.is_final || self.cut.is_some();
        if self.may_change_data() {
            if plan.keep.data == 0 {
                self.directory.remove(&self.name())?;
                self.state_dir.remove(&index_name(self.stem))?;
                return Ok(None);
            }
            self.truncate_and_rewrite(&data, indexed.last_start().data, plan.keep.data)?;
        }
        data.sync_all().map_err(failure)?;
        let index = self.rewrite_index(indexed.last_start().index, &plan, closed)?;
        Ok(Some(RecoveredSegment {
            ends: Offsets {
                data: plan.keep.data,
                index,
            },
            closed,
        }))
    }

    /// Whether the repair may change the data file. Other programs can read a segment as soon as it
    /// has its final name.
    const fn may_change_data(&self) -> bool {
        !self.is_final || self.cut.is_some()
    }

    /// Plans to keep and index the full records between the last verified batch and the offset
    /// `limit`. Removes the other lines between them, if the data may be changed.
    fn plan_for_full_records(
        &self,
        data: &mut File,
        verified: Offsets,
        limit: u64,
        stream: &str,
    ) -> Result<RepairPlan, FileFailure> {
        let path = self.path();
        let failure = |cause| FileFailure::new("repair", &path, cause);
        let lines = Lines::read(data, verified.data..limit, stream).map_err(failure)?;
        if lines.records > 0 {
            tracing::info!(segment = %path.display(), records = lines.records, "the index of a segment lacked records; jetsink added them");
        }
        if self.may_change_data() {
            self.remove_invalid_lines(data, &lines)?;
        }
        let data_end = lines.end - lines.gaps().map(|gap| gap.end - gap.start).sum::<u64>();
        let keep = Offsets {
            data: data_end,
            index: verified.index,
        };
        Ok(RepairPlan {
            keep,
            frames: lines.frames,
            closed: false,
        })
    }

    /// Truncates the data file at `end`, and rewrites its bytes after `from`, so that the next sync
    /// includes them.
    fn truncate_and_rewrite(&self, data: &File, from: u64, end: u64) -> Result<(), FileFailure> {
        let path = self.path();
        let failure = |cause| FileFailure::new("repair", &path, cause);
        let length = data.metadata().map_err(failure)?.len();
        if end < length {
            tracing::info!(segment = %path.display(), bytes = length - end, "jetsink cuts an unfinished write off the end of a segment; the server delivers its messages again");
            data.set_len(end).map_err(failure)?;
        }
        rewrite_in_place(data, from.min(end)..end).map_err(failure)
    }

    /// Copies payloads that no frame confirms. A power cut can be the cause, but also a damaged
    /// disk, or an index that is older than the data.
    fn copy_batch_to_orphans(&self, data: &File, batch: &Range<u64>) -> Result<(), FileFailure> {
        let copy = copy_to_orphans(
            data,
            std::slice::from_ref(batch),
            &final_name(self.stem),
            self.state_dir,
        )?;
        tracing::error!(
            segment = %self.path().display(),
            copy = %copy.display(),
            "jetsink moved data that the index of a segment does not confirm into the file that \
             this line names. The server redelivers unacknowledged messages; if other messages are \
             missing, look for them in that file"
        );
        Ok(())
    }

    /// Replaces `data` with a file that has no invalid lines between its records. Invalid lines
    /// that contain text are saved in `.jetsink/orphans/`.
    fn remove_invalid_lines(&self, data: &mut File, lines: &Lines) -> Result<(), FileFailure> {
        let path = self.path();
        if lines.has_invalid_text {
            let copy = copy_to_orphans(
                data,
                &lines.invalid_lines,
                &final_name(self.stem),
                self.state_dir,
            )?;
            tracing::error!(
                segment = %path.display(),
                copy = %copy.display(),
                "jetsink moved lines that are not records of this stream into the file that this \
                 line names; all other lines stay. If nobody edited the segment, check the disk"
            );
        }
        if lines.gaps().next().is_none() {
            return Ok(());
        }
        // jetsink writes a new file, so that after a crash the old or the new file contains all
        // records.
        let temporary = temporary_name(&self.name());
        self.directory.remove(&temporary)?;
        let copy = self.directory.create(&temporary)?;
        let copied =
            copy_without(data, lines.gaps(), lines.end, &copy).and_then(|()| copy.sync_all());
        if let Err(cause) = copied {
            self.directory.remove(&temporary)?;
            return Err(FileFailure::new(
                "write again without damaged lines",
                &path,
                cause,
            ));
        }
        self.directory
            .rename(&temporary, self.directory, &self.name())?;
        self.directory.sync()?;
        *data = copy;
        Ok(())
    }

    /// Cuts the index, writes the part after `from` again, adds the frames of `plan` and syncs.
    /// Returns where the last batch ends.
    fn rewrite_index(
        &self,
        from: u64,
        plan: &RepairPlan,
        closed: bool,
    ) -> Result<u64, FileFailure> {
        let name = index_name(self.stem);
        let path = self.state_dir.path().join(&name);
        let index = self.state_dir.open(&name)?;
        let mut frames = plan.frames.clone();
        if closed {
            index::encode_close(&mut frames);
        }
        let end = plan.keep.index;
        index
            .set_len(end)
            .and_then(|()| rewrite_in_place(&index, from.min(end)..end))
            .and_then(|()| index.write_all_at(&frames, end))
            .and_then(|()| index.sync_all())
            .map_err(|cause| FileFailure::new("repair", &path, cause))?;
        Ok(end + u64::try_from(plan.frames.len()).unwrap_or(0))
    }

    fn name(&self) -> String {
        if self.is_final {
            final_name(self.stem)
        } else {
            open_name(self.stem)
        }
    }

    fn path(&self) -> PathBuf {
        self.directory.path().join(self.name())
    }
}
