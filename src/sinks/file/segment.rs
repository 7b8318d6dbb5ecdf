//! Appends batches to one open segment of the file sink.
//!
//! A segment has two files, whose names share a stem. The data file `STEM.ndjson.open` has the
//! records. The index `.jetsink/STEM.index` has a header, and a frame for each batch with its
//! checksum and the identities of its messages. An identity is a message's stream sequence and
//! timestamp.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use jetsink_message::record::RecordContent;
use jetsink_sinks_kit::disk::{DirectoryHandle, EncodedPartition, FileFailure, FileJob};
use rustix::io::Errno;
use tokio::time::Instant;

use super::compare::begins_with;
use super::dedup::{SegmentKey, index_name};
use super::index::{self, Cut, Header};
use super::indexed::Offsets;

/// The extension of a segment with raw payloads. It is part of the stem, so that the name of an
/// index determines the name of its data file.
pub(super) const TEXT_EXTENSION: &str = ".txt";

/// The name of a segment that can still grow.
pub(super) fn open_name(stem: &str) -> String {
    format!("{}.open", final_name(stem))
}

/// The name of a closed segment.
pub(super) fn final_name(stem: &str) -> String {
    if stem.ends_with(TEXT_EXTENSION) {
        stem.to_owned()
    } else {
        format!("{stem}.ndjson")
    }
}

/// The stem of a closed segment's name. `None` for any other name.
pub(super) fn stem_of(final_name: &str) -> Option<&str> {
    let text_stem = final_name.ends_with(TEXT_EXTENSION).then_some(final_name);
    final_name.strip_suffix(".ndjson").or(text_stem)
}

/// Gives an open segment its final name. If an operator's copy has that name, it is replaced when
/// the segment contains all of it. Any other file stays, and the segment keeps its open name.
pub(super) fn give_final_name(directory: &DirectoryHandle, stem: &str) -> Result<(), FileFailure> {
    let from = open_name(stem);
    let to = final_name(stem);
    let name_taken = match directory.rename_new(&from, directory, &to) {
        Err(failure) if failure.errno() == Some(Errno::EXIST) => failure,
        other => return other,
    };
    if !directory.contains_file(&to)? {
        return Err(name_taken);
    }
    let (segment, existing) = (directory.open_to_read(&from)?, directory.open_to_read(&to)?);
    match begins_with(&segment, &existing) {
        Ok(true) => directory.rename(&from, directory, &to),
        Ok(false) => Err(name_taken),
        Err(cause) => Err(FileFailure::new(
            "compare",
            &directory.path().join(to),
            cause,
        )),
    }
}

/// A segment that can still grow.
#[derive(Debug)]
pub(super) struct Segment {
    /// The key of the segment in the deduplication index.
    pub(super) key: SegmentKey,
    pub(super) stem: String,
    /// The path of its directory, relative to the sink's directory.
    pub(super) partition: Arc<str>,
    pub(super) created_at: Timestamp,
    /// When jetsink closes the segment because of its age.
    pub(super) rotate_at: Instant,
    /// The end of the last stored batch in both files.
    pub(super) ends: Offsets,
    /// The index has frames that are written but not synced.
    pub(super) has_unsynced_frames: bool,
    /// The open files; `None` while they are closed because too many are open.
    pub(super) files: Option<SegmentFiles>,
    /// The header, until it is written and the names of both files are synced.
    pub(super) pending_header: Option<Header>,
    /// The store's use counter at the last write. The least recently used files are closed first.
    pub(super) last_use: u64,
}

/// The open files of a segment.
#[derive(Clone, Debug)]
pub(super) struct SegmentFiles {
    pub(super) data: Arc<File>,
    pub(super) index: Arc<File>,
}

impl SegmentFiles {
    /// Creates both files. Fails if one of them exists.
    pub(super) fn create(
        directory: &DirectoryHandle,
        state_dir: &DirectoryHandle,
        stem: &str,
    ) -> Result<Self, FileFailure> {
        let index = state_dir.create(&index_name(stem))?;
        match directory.create(&open_name(stem)) {
            Ok(data) => Ok(Self {
                data: Arc::new(data),
                index: Arc::new(index),
            }),
            Err(failure) => {
                state_dir.remove(&index_name(stem))?;
                Err(failure)
            }
        }
    }

    /// Opens both files again.
    pub(super) fn open(
        directory: &DirectoryHandle,
        state_dir: &DirectoryHandle,
        stem: &str,
    ) -> Result<Self, FileFailure> {
        let data = Arc::new(directory.open(&open_name(stem))?);
        let index = Arc::new(state_dir.open(&index_name(stem))?);
        Ok(Self { data, index })
    }

    /// Cuts both files after the last stored batch.
    pub(super) fn truncate(&self, ends: Offsets, path: &Path) -> Result<(), FileFailure> {
        truncate(&self.data, ends.data)
            .and_then(|()| self.truncate_index(ends))
            .map_err(|cause| FileFailure::new("cut", path, cause))
    }

    /// Cuts the index alone.
    pub(super) fn truncate_index(&self, ends: Offsets) -> io::Result<()> {
        truncate(&self.index, ends.index)
    }
}

/// Cuts a file. A shorter file is not extended.
fn truncate(file: &File, end: u64) -> io::Result<()> {
    if file.metadata()?.len() > end {
        file.set_len(end)
    } else {
        Ok(())
    }
}

impl Segment {
    /// Opens both files if they are closed. Returns false if an operator moved, replaced or changed
    /// them since the last batch.
    pub(super) fn open_files(
        &mut self,
        directory: &DirectoryHandle,
        state_dir: &DirectoryHandle,
    ) -> Result<bool, FileFailure> {
        if self.files.is_none() {
            self.files = match SegmentFiles::open(directory, state_dir, &self.stem) {
                Err(failure) if matches!(failure.errno(), Some(Errno::NOENT | Errno::LOOP)) => None,
                other => Some(other?),
            };
        }
        let Some(files) = &self.files else {
            return Ok(false);
        };
        Ok(is_unchanged(
            &files.data,
            self.ends.data,
            directory,
            &open_name(&self.stem),
        )? && is_unchanged(
            &files.index,
            self.ends.index,
            state_dir,
            &index_name(&self.stem),
        )?)
    }

    /// The jobs that write and sync the records of `part`, and the new ends of the files. The frame
    /// is written first, so a kill never leaves data without a frame.
    ///
    /// The frames of full records need no sync: after a power cut the repair makes them again from
    /// the records (adr/0022). It needs the header for that, so the first batch syncs the index.
    pub(super) fn write_jobs(
        &mut self,
        part: &EncodedPartition,
        record: RecordContent,
        directory: &Arc<DirectoryHandle>,
        state_dir: &Arc<DirectoryHandle>,
    ) -> Option<(Vec<FileJob>, Offsets)> {
        let files = self.files.clone()?;
        let data = Arc::clone(&part.data);
        let identities: Vec<Identity> = part.lines.iter().map(|line| line.identity).collect();
        let mut frame = Vec::new();
        if let Some(header) = &self.pending_header {
            header.encode(&mut frame);
        }
        let data_length = u64::try_from(data.len()).ok()?;
        index::encode_batch(data_length, crc32fast::hash(&data), &identities, &mut frame);
        let ends = self.ends;
        let new_ends = Offsets {
            data: ends.data + data_length,
            index: ends.index + u64::try_from(frame.len()).ok()?,
        };
        let data_location = FileLocation {
            directory: Arc::clone(directory),
            name: open_name(&self.stem),
        };
        let index_location = FileLocation {
            directory: Arc::clone(state_dir),
            name: index_name(&self.stem),
        };
        let write_data = move || data_location.write_data(&files.data, &data, ends.data);
        let written = index_location.write(&files.index, &frame, ends.index);
        self.has_unsynced_frames = record == RecordContent::Full && self.pending_header.is_none();
        let jobs: Vec<FileJob> = if self.has_unsynced_frames {
            let check_index = move || index_location.check_not_moved(&files.index);
            vec![Box::new(move || {
                written
                    .and_then(|()| write_data())
                    .and_then(|()| check_index())
            })]
        } else {
            let sync_index = move || written.and_then(|()| index_location.sync_index(&files.index));
            vec![Box::new(write_data), Box::new(sync_index)]
        };
        Some((jobs, new_ends))
    }

    /// Writes and syncs the frame that ends an index. jetsink does not touch an index that somebody
    /// changed.
    pub(super) fn write_close(&self, state_dir: &Arc<DirectoryHandle>) -> Result<(), FileFailure> {
        let name = index_name(&self.stem);
        let index = match &self.files {
            Some(files) => Arc::clone(&files.index),
            None => Arc::new(state_dir.open(&name)?),
        };
        if !is_unchanged(&index, self.ends.index, state_dir, &name)? {
            return Ok(());
        }
        let mut frame = Vec::new();
        index::encode_close(&mut frame);
        let location = FileLocation {
            directory: Arc::clone(state_dir),
            name,
        };
        if self.has_unsynced_frames {
            // A start does not repair a closed index, so the close frame must not reach the disk
            // before the others.
            location.sync_index(&index)?;
        }
        location.write(&index, &frame, self.ends.index)?;
        location.sync_index(&index)
    }

    /// Where to truncate the segment after a failed write, in the form that lets the next start
    /// repeat the truncation.
    pub(super) fn as_cut(&self) -> Cut {
        Cut {
            stem: self.stem.clone(),
            created_at: self.created_at,
            data_end: self.ends.data,
            index_end: self.ends.index,
        }
    }
}

/// Whether the file still has the name and the length that jetsink gave it.
fn is_unchanged(
    file: &File,
    end: u64,
    directory: &DirectoryHandle,
    name: &str,
) -> Result<bool, FileFailure> {
    let length = file
        .metadata()
        .map_err(|cause| FileFailure::new("inspect", &directory.path().join(name), cause))?
        .len();
    Ok(length == end && directory.is_same_file(name, file))
}

/// The directory and the name of a file.
struct FileLocation {
    directory: Arc<DirectoryHandle>,
    name: String,
}

impl FileLocation {
    fn write_data(&self, file: &File, data: &[u8], offset: u64) -> Result<(), FileFailure> {
        jetsink_base::failpoint::hit("file.before_write");
        self.write(file, data, offset)?;
        jetsink_base::failpoint::hit("file.between_write_and_sync");
        file.sync_data()
            .map_err(|cause| self.failure("sync", cause))?;
        jetsink_base::failpoint::hit("file.after_data_sync");
        let length = file
            .metadata()
            .map_err(|cause| self.failure("inspect", cause))?
            .len();
        if usize::try_from(length.saturating_sub(offset)).is_ok_and(|written| written < data.len())
        {
            return Err(FileFailure::moved(&self.directory.path().join(&self.name)));
        }
        self.check_not_moved(file)
    }

    fn write(&self, file: &File, bytes: &[u8], offset: u64) -> Result<(), FileFailure> {
        file.write_all_at(bytes, offset)
            .map_err(|cause| self.failure("write", cause))
    }

    fn sync_index(&self, file: &File) -> Result<(), FileFailure> {
        file.sync_data()
            .map_err(|cause| self.failure("sync", cause))?;
        jetsink_base::failpoint::hit("file.after_index_sync");
        self.check_not_moved(file)
    }

    /// A file that was moved or removed during the write is a failure: nobody would look for the
    /// new records there.
    fn check_not_moved(&self, file: &File) -> Result<(), FileFailure> {
        if self.directory.is_same_file(&self.name, file) {
            return Ok(());
        }
        Err(FileFailure::moved(&self.directory.path().join(&self.name)))
    }

    fn failure(&self, operation: &'static str, cause: std::io::Error) -> FileFailure {
        FileFailure::new(operation, &self.directory.path().join(&self.name), cause)
    }
}
