//! Verifies the data file of a segment against its index, for the repair at startup. The index has
//! one frame for each batch, with the length and the checksum of the batch's data.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure};

use super::dedup::index_name;
use super::index::Frame;
use super::index_reader::open_index;

const CHUNK_BYTES: u64 = 256 << 10;

/// The byte offsets of one batch in the data file and in the index.
#[derive(Clone, Copy, Debug)]
struct IndexedBatch {
    data_start: u64,
    data_end: u64,
    data_crc: u32,
    index_start: u64,
    index_end: u64,
}

/// The complete frames of an index.
#[derive(Debug, Default)]
pub(super) struct LoadedIndex {
    /// The batches before any damage, in order.
    batches: Vec<IndexedBatch>,
    /// The index ends with the close frame, so every batch was synced.
    pub(super) closed: bool,
    /// A frame is damaged, and whole frames follow it.
    pub(super) has_gap: bool,
    /// The index has more bytes after its last frame.
    pub(super) has_trailing_bytes: bool,
    header_end: u64,
    /// Where the frame of the last batch ends in the index.
    pub(super) end: u64,
}

/// A byte offset in the data file and one in the index, at the same boundary between batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Offsets {
    pub(super) data: u64,
    pub(super) index: u64,
}

/// Batches that do not match the data. A crash leaves one at most.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mismatches {
    /// How many batches the data file does not contain completely.
    pub(super) missing: usize,
    /// How many batches are in the data file with other bytes.
    pub(super) changed: usize,
    /// Where the frame of the last batch that is not missing ends in the index.
    pub(super) present_end: u64,
}

impl LoadedIndex {
    /// Reads an index, up to `limit` if it was cut there after a failed write.
    pub(super) fn read(
        state_dir: &DirectoryHandle,
        stem: &str,
        limit: Option<u64>,
    ) -> Result<Self, FileFailure> {
        let name = index_name(stem);
        let path = state_dir.path().join(&name);
        let Some((_, mut reader)) = open_index(state_dir, &name)? else {
            return Ok(Self::default());
        };
        let mut indexed = Self {
            header_end: reader.end(),
            end: reader.end(),
            ..Self::default()
        };
        let (mut index_start, mut data_start) = (reader.end(), 0_u64);
        while let Some(frame) = reader
            .next_frame()
            .map_err(|cause| FileFailure::new("read", &path, cause))?
        {
            let Frame::Batch(summary, _) = frame else {
                indexed.closed = true;
                break;
            };
            let index_end = reader.end();
            if limit.is_some_and(|limit| index_end > limit) {
                break;
            }
            indexed.end = index_end;
            if !reader.has_gap() {
                let data_end = data_start.saturating_add(summary.data_length);
                let data_crc = summary.data_crc;
                indexed.batches.push(IndexedBatch {
                    data_start,
                    data_end,
                    data_crc,
                    index_start,
                    index_end,
                });
                (index_start, data_start) = (index_end, data_end);
            }
        }
        indexed.has_gap = reader.has_gap();
        indexed.has_trailing_bytes =
            !indexed.closed && limit.is_none() && reader.has_trailing_bytes();
        Ok(indexed)
    }

    /// Where the last remaining batch ends, in both files.
    pub(super) fn ends(&self) -> Offsets {
        let without_batches = Offsets {
            data: 0,
            index: self.header_end,
        };
        self.batches
            .last()
            .map_or(without_batches, |batch| Offsets {
                data: batch.data_end,
                index: batch.index_end,
            })
    }

    /// Where the last remaining batch begins, in both files.
    pub(super) fn last_start(&self) -> Offsets {
        let without_batches = Offsets { data: 0, index: 0 };
        self.batches
            .last()
            .map_or(without_batches, |batch| Offsets {
                data: batch.data_start,
                index: batch.index_start,
            })
    }

    /// Whether the index contains no batch.
    pub(super) const fn is_empty(&self) -> bool {
        self.end == self.header_end
    }

    /// Removes the last batch from this list.
    pub(super) fn forget_last(&mut self) {
        self.batches.pop();
        self.end = self.ends().index;
    }

    /// Removes batches from the end of the list until one matches the data file of `length` bytes.
    pub(super) fn retain_verified(&mut self, data: &File, length: u64) -> io::Result<Mismatches> {
        let listed = self.batches.len();
        while self
            .batches
            .last()
            .is_some_and(|batch| batch.data_end > length)
        {
            self.batches.pop();
        }
        let (present, present_end) = (self.batches.len(), self.ends().index);
        while let Some(batch) = self.batches.last() {
            if checksum(data, batch.data_start..batch.data_end)? == batch.data_crc {
                break;
            }
            self.batches.pop();
        }
        Ok(Mismatches {
            missing: listed - present,
            changed: present - self.batches.len(),
            present_end,
        })
    }

    /// Whether the data file contains the last batch of this index, with the right checksum.
    pub(super) fn fits(&self, data: &File) -> io::Result<bool> {
        let length = data.metadata()?.len();
        let Some(last) = self.batches.last() else {
            return Ok(true);
        };
        Ok(last.data_end <= length
            && checksum(data, last.data_start..last.data_end)? == last.data_crc)
    }
}

fn checksum(file: &File, range: Range<u64>) -> io::Result<u32> {
    let mut hasher = crc32fast::Hasher::new();
    each_chunk(file, range, |_, chunk| {
        hasher.update(chunk);
        Ok(())
    })?;
    Ok(hasher.finalize())
}

/// Writes the same bytes again. After a failed sync they are perhaps in the page cache only, and
/// the next sync would skip them.
pub(super) fn rewrite_in_place(file: &File, range: Range<u64>) -> io::Result<()> {
    each_chunk(file, range, |offset, chunk| {
        file.write_all_at(chunk, offset)
    })
}

fn each_chunk(
    file: &File,
    range: Range<u64>,
    mut visit: impl FnMut(u64, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut chunk = Vec::new();
    let mut offset = range.start;
    while offset < range.end {
        let length = CHUNK_BYTES.min(range.end - offset);
        chunk.resize(usize::try_from(length).unwrap_or(0), 0);
        file.read_exact_at(&mut chunk, offset)?;
        visit(offset, &chunk)?;
        offset += length;
    }
    Ok(())
}
