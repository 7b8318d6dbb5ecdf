//! Repairs a segment that was not closed properly: jetsink died while it wrote, or the index is damaged.
//!
//! - A batch is proven if its frame in the index and its data are both complete. After a crash only the data of the
//!   last batch can be incomplete, since each batch is synced before the next one is written. After a power cut the index can
//!   lack the frames of many batches of full records.
//! - Full records after the last proven batch are kept. Each record names its message, so jetsink neither loses nor doubles a
//!   record, whatever happened to the index. Payloads do not name their message: an incomplete batch of them is cut off, and
//!   the server sends it again.
//! - Data that may have been acknowledged is never deleted because an index is damaged or a few bytes differ.
//! - The last bytes of a killed process can be in the page cache only. A new sync can succeed without writing them. So the last
//!   batch is written again, byte for byte, before the files are synced.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use crate::sinks::file::dedup::index_name;
use crate::sinks::file::index::{self, Cut};
use crate::sinks::file::indexed::{Ends, Indexed, write_again};
use crate::sinks::file::lines::{Lines, copy_without, whole_lines_end};
use crate::sinks::file::recovery::orphans::put_ranges_aside;
use crate::sinks::file::segment::{final_name, open_name};
use crate::sinks::kit::disk::{FileFailure, Folder, temporary_name};

/// A segment to repair.
pub(in crate::sinks::file) struct Unfinished<'a> {
    pub(in crate::sinks::file) state: &'a Folder,
    pub(in crate::sinks::file) folder: &'a Folder,
    pub(in crate::sinks::file) stem: &'a str,
    /// The segment has its final name. jetsink no longer changes its data, except to repeat a cut.
    pub(in crate::sinks::file) is_final: bool,
    /// Where jetsink cut the segment after a failed write. The rest is in another segment.
    pub(in crate::sinks::file) cut: Option<&'a Cut>,
    /// The stream whose full records it holds; `None` if it holds payloads.
    pub(in crate::sinks::file) records_of: Option<&'a str>,
}

/// A repaired segment.
#[derive(Debug)]
pub(in crate::sinks::file) struct RecoveredSegment {
    pub(in crate::sinks::file) ends: Ends,
    /// jetsink adds no more records to the segment.
    pub(in crate::sinks::file) closed: bool,
}

/// What to do with a segment after its last proven batch.
struct Rest {
    /// Where the kept part of both files ends.
    keep: Ends,
    /// Frames to be added to the index.
    frames: Vec<u8>,
    /// The segment is closed, since its index does not know all lines that are kept.
    closed: bool,
}

impl Unfinished<'_> {
    /// Repairs and syncs the segment. `None`: the segment contains nothing.
    pub(in crate::sinks::file) fn mend(
        &self,
        mut indexed: Indexed,
    ) -> Result<Option<RecoveredSegment>, FileFailure> {
        let path = self.path();
        let failure = |cause| FileFailure::new("repair", &path, cause);
        let is_ours = !self.is_final || self.cut.is_some();
        let mut data = if is_ours {
            self.folder.open(&self.name())?
        } else {
            self.folder.open_to_read(&self.name())?
        };
        let length = data.metadata().map_err(failure)?.len();
        let limit = self.cut.map_or(length, |cut| cut.data_end.min(length));
        let doubts = indexed.keep_proven(&data, limit).map_err(failure)?;
        let is_damaged = indexed.has_gap || doubts.missing + doubts.changed > 1;
        if is_damaged {
            tracing::error!(
                segment = %path.display(),
                "a segment and its index differ by more than a crash explains; every whole line is kept. If nobody edited or copied \
                 them while the daemon ran, check the disk"
            );
        }
        let proven = indexed.ends();
        let rest = match self.records_of {
            Some(stream) => {
                let lines = Lines::read(&data, proven.data..limit, stream).map_err(failure)?;
                if lines.records > 0 {
                    tracing::info!(segment = %path.display(), records = lines.records, "the index of a segment lacked records; jetsink added them");
                }
                if is_ours {
                    data = self.without_others(data, &lines)?;
                }
                let data_end = lines.end - lines.gaps().map(|gap| gap.end - gap.start).sum::<u64>();
                let keep = Ends {
                    data: data_end,
                    index: proven.index,
                };
                Rest {
                    keep,
                    frames: lines.frames,
                    closed: false,
                }
            }
            None if self.cut.is_none() && (self.is_final || is_damaged) => {
                let end = whole_lines_end(&data).map_err(failure)?;
                let index = if indexed.has_gap {
                    indexed.end
                } else {
                    doubts.present_end
                };
                Rest {
                    keep: Ends { data: end, index },
                    frames: Vec::new(),
                    closed: true,
                }
            }
            None => {
                // A kill leaves a frame that ends after the data file. In any other case something else happened, so jetsink
                // keeps a copy.
                if self.cut.is_none() && doubts.missing == 0 && proven.data < limit {
                    self.put_batch_aside(&data, &(proven.data..limit))?;
                }
                Rest {
                    keep: proven,
                    frames: Vec::new(),
                    closed: false,
                }
            }
        };
        let closed = rest.closed || self.is_final || self.cut.is_some();
        if is_ours {
            if rest.keep.data == 0 {
                self.folder.remove(&self.name())?;
                self.state.remove(&index_name(self.stem))?;
                return Ok(None);
            }
            let length = data.metadata().map_err(failure)?.len();
            if rest.keep.data < length {
                tracing::info!(segment = %path.display(), bytes = length - rest.keep.data, "jetsink cuts an unfinished write off the end of a segment; the server delivers its messages again");
                data.set_len(rest.keep.data).map_err(failure)?;
            }
            write_again(
                &data,
                indexed.last_start().data.min(rest.keep.data)..rest.keep.data,
            )
            .map_err(failure)?;
        }
        data.sync_all().map_err(failure)?;
        let index = self.renew_index(indexed.last_start().index, &rest, closed)?;
        Ok(Some(RecoveredSegment {
            ends: Ends {
                data: rest.keep.data,
                index,
            },
            closed,
        }))
    }

    /// Copies payloads that no frame confirms. A power cut can be the cause, but also a damaged disk, or an index that is
    /// older than the data.
    fn put_batch_aside(&self, data: &File, batch: &Range<u64>) -> Result<(), FileFailure> {
        let copy = put_ranges_aside(
            data,
            std::slice::from_ref(batch),
            &final_name(self.stem),
            self.state,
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

    /// Removes lines that are not records. If they contain text, jetsink keeps a copy.
    fn without_others(&self, data: File, lines: &Lines) -> Result<File, FileFailure> {
        let path = self.path();
        if lines.others_say_something {
            let copy = put_ranges_aside(&data, &lines.others, &final_name(self.stem), self.state)?;
            tracing::error!(
                segment = %path.display(),
                copy = %copy.display(),
                "jetsink moved lines that are not records of this stream into the file that this \
                 line names; all other lines stay. If nobody edited the segment, check the disk"
            );
        }
        if lines.gaps().next().is_none() {
            return Ok(data);
        }
        // jetsink writes a new file, so that after a crash the old or the new file contains all records.
        let temporary = temporary_name(&self.name());
        self.folder.remove(&temporary)?;
        let copy = self.folder.create(&temporary)?;
        let copied =
            copy_without(&data, lines.gaps(), lines.end, &copy).and_then(|()| copy.sync_all());
        if let Err(cause) = copied {
            self.folder.remove(&temporary)?;
            return Err(FileFailure::new(
                "write again without damaged lines",
                &path,
                cause,
            ));
        }
        self.folder.rename(&temporary, self.folder, &self.name())?;
        self.folder.sync()?;
        Ok(copy)
    }

    /// Cuts the index, writes the part after `from` again, adds the frames of `rest` and syncs. Returns where the last batch
    /// ends.
    fn renew_index(&self, from: u64, rest: &Rest, closed: bool) -> Result<u64, FileFailure> {
        let name = index_name(self.stem);
        let path = self.state.path().join(&name);
        let index = self.state.open(&name)?;
        let mut frames = rest.frames.clone();
        if closed {
            index::encode_close(&mut frames);
        }
        let end = rest.keep.index;
        index
            .set_len(end)
            .and_then(|()| write_again(&index, from.min(end)..end))
            .and_then(|()| index.write_all_at(&frames, end))
            .and_then(|()| index.sync_all())
            .map_err(|cause| FileFailure::new("repair", &path, cause))?;
        Ok(end + u64::try_from(rest.frames.len()).unwrap_or(0))
    }

    fn name(&self) -> String {
        if self.is_final {
            final_name(self.stem)
        } else {
            open_name(self.stem)
        }
    }

    fn path(&self) -> PathBuf {
        self.folder.path().join(self.name())
    }
}
