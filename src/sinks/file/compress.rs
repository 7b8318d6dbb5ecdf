//! Compresses closed segments (the NDJSON files of the file sink) one at a time, on a background
//! thread.
//!
//! A compressed file gets its name when it is complete and synced. Only then is the raw file
//! removed. If a compressed file exists already, it is read to its end first. If jetsink stops
//! before all segments are compressed, it compresses the others after the next start.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use jetsink_base::pipeline_name;
use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure, Lock, temporary_name};
use parking_lot::{Condvar, Mutex};
use rustix::io::Errno;

use super::compare::has_same_content;
use super::segment::final_name;
use super::settings::Compression;

const CHUNK_BYTES: usize = 256 << 10;
const ZSTD_LEVEL: i32 = 3;

/// A segment that gets no more records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClosedSegment {
    /// The path of its directory, relative to the sink's directory.
    pub(super) partition: Arc<str>,
    /// Its file name without the extension.
    pub(super) stem: String,
}

pub(super) fn compressed_name(stem: &str, compression: Compression) -> Option<String> {
    match compression {
        Compression::None => None,
        Compression::Gzip => Some(format!("{}.gz", final_name(stem))),
        Compression::Zstd => Some(format!("{}.zst", final_name(stem))),
    }
}

/// The names a segment can have once it is compressed.
pub(super) fn compressed_names(stem: &str) -> impl Iterator<Item = String> {
    [Compression::Gzip, Compression::Zstd]
        .into_iter()
        .filter_map(move |compression| compressed_name(stem, compression))
}

/// Warns about compressed files beside closed segments if `compression` is off. The operator's
/// compression may have been interrupted.
pub(super) fn warn_of_compressed_copies(base_dir: &Arc<DirectoryHandle>, closed: &[ClosedSegment]) {
    let has_copy = |segment: &&ClosedSegment| {
        let directory = base_dir.partition(&segment.partition);
        directory.is_ok_and(|directory| {
            directory
                .contains_any(compressed_names(&segment.stem))
                .unwrap_or(false)
        })
    };
    let mut with_copy = closed.iter().filter(has_copy);
    if let Some(first) = with_copy.next() {
        tracing::warn!(
            segment = first.stem,
            others = with_copy.count(),
            "closed segments have compressed files beside them; jetsink keeps both. An interrupted \
             compression leaves an incomplete file, so test the compressed file (gzip -t, zstd -t) \
             before you remove the uncompressed segment"
        );
    }
}

/// The handle of the compression thread. Its queue has at most one entry for each closed segment.
#[derive(Debug)]
pub(super) struct Compressor {
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<ClosedSegment>,
    in_progress: Option<ClosedSegment>,
    /// The segments whose compression failed. They are retried when the next segment is closed.
    failed: Vec<ClosedSegment>,
    stopped: bool,
}

impl Compressor {
    /// Starts the thread. It keeps the lock of the directory until it has ended.
    pub(super) fn start(
        base_dir: Arc<DirectoryHandle>,
        compression: Compression,
        lock: Arc<Lock>,
    ) -> Result<Self, FileFailure> {
        let shared = Arc::new(Shared::default());
        let work = Worker {
            base_dir,
            compression,
            shared: Arc::clone(&shared),
        };
        let path = work.base_dir.path().to_path_buf();
        std::thread::Builder::new()
            .name("jetsink-compress".into())
            .spawn(pipeline_name::inherited(move || {
                work.run();
                drop(lock);
            }))
            .map_err(|cause| FileFailure::new("start a thread for", &path, cause))?;
        Ok(Self { shared })
    }

    pub(super) fn add(&self, segment: ClosedSegment) {
        let mut queue = self.shared.queue.lock();
        let retries = std::mem::take(&mut queue.failed);
        queue.waiting.extend(retries);
        queue.waiting.push_back(segment);
        drop(queue);
        self.shared.changed.notify_all();
    }

    /// Whether the segment is not compressed yet.
    pub(super) fn is_pending(&self, stem: &str) -> bool {
        let queue = self.shared.queue.lock();
        queue
            .waiting
            .iter()
            .chain(&queue.in_progress)
            .chain(&queue.failed)
            .any(|segment| segment.stem == stem)
    }

    /// Waits until the queue is empty, but not longer than `timeout`. Returns false if work is
    /// left.
    pub(super) fn finish(&self, timeout: Duration) -> bool {
        let mut queue = self.shared.queue.lock();
        let is_busy = |queue: &mut Queue| !queue.waiting.is_empty() || queue.in_progress.is_some();
        !self
            .shared
            .changed
            .wait_while_for(&mut queue, is_busy, timeout)
            .timed_out()
    }
}

impl Drop for Compressor {
    fn drop(&mut self) {
        self.shared.queue.lock().stopped = true;
        self.shared.changed.notify_all();
    }
}

/// The state of the compression thread.
struct Worker {
    base_dir: Arc<DirectoryHandle>,
    compression: Compression,
    shared: Arc<Shared>,
}

impl Worker {
    fn run(&self) {
        while let Some(segment) = self.next() {
            let result = self.compress(&segment);
            let mut queue = self.shared.queue.lock();
            queue.in_progress = None;
            if let Err(failure) = result {
                tracing::warn!(%failure, "jetsink could not compress a closed segment; it tries again when the next segment is closed");
                queue.failed.push(segment);
            }
            drop(queue);
            self.shared.changed.notify_all();
        }
    }

    /// Waits for the next segment. `None`: the compressor was dropped.
    fn next(&self) -> Option<ClosedSegment> {
        let mut queue = self.shared.queue.lock();
        loop {
            if queue.stopped {
                return None;
            }
            queue.in_progress = queue.waiting.pop_front();
            if queue.in_progress.is_some() {
                return queue.in_progress.clone();
            }
            self.shared.changed.wait(&mut queue);
        }
    }

    /// Replaces a segment with its compressed file, unless somebody changes the segment meanwhile.
    fn compress(&self, segment: &ClosedSegment) -> Result<(), FileFailure> {
        let Some(target) = compressed_name(&segment.stem, self.compression) else {
            return Ok(());
        };
        let raw_name = final_name(&segment.stem);
        let found = self.base_dir.partition(&segment.partition);
        let (directory, input) = match found.and_then(|directory| {
            directory
                .open_to_read(&raw_name)
                .map(|input| (directory, input))
        }) {
            // An operator moved the segment away.
            Err(failure) if failure.is_gone() => return Ok(()),
            other => other?,
        };
        let path = directory.path().join(&raw_name);
        let original_state = size_and_mtime(&input);
        let is_unchanged = || {
            directory.is_same_file(&raw_name, &input) && size_and_mtime(&input) == original_state
        };
        let count_compressed = || {
            compressed_names(&segment.stem)
                .filter(|name| directory.contains(name).unwrap_or(true))
                .count()
        };
        if !self.has_complete_copy(&segment.stem, &directory, &input)? {
            let compressed_before = count_compressed();
            let temporary = temporary_name(&target);
            if directory.contains(&target)? || !self.write(&directory, &input, &temporary, &path)? {
                return Ok(());
            }
            jetsink_base::failpoint::hit("file.before_rename");
            // An operator is perhaps compressing or moving this segment at the moment.
            let renamed = if is_unchanged() && count_compressed() == compressed_before {
                directory.rename_new(&temporary, &directory, &target)
            } else {
                Err(FileFailure::new("compress", &path, Errno::BUSY))
            };
            if renamed.is_err() {
                directory.remove(&temporary)?;
            }
            renamed?;
            directory.sync()?;
        }
        if !is_unchanged() {
            tracing::warn!(segment = %path.display(), "somebody changed a segment while jetsink compressed it; jetsink keeps both files. Compare them and remove one");
            return Ok(());
        }
        directory.remove(&raw_name)?;
        directory.sync()
    }

    /// Whether a compressed file on the disk contains the whole segment. The name alone proves
    /// nothing: an operator's compression may have been interrupted.
    fn has_complete_copy(
        &self,
        stem: &str,
        directory: &DirectoryHandle,
        input: &File,
    ) -> Result<bool, FileFailure> {
        for compression in [Compression::Gzip, Compression::Zstd] {
            let Some(name) = compressed_name(stem, compression) else {
                continue;
            };
            if !directory.contains(&name)? {
                continue;
            }
            let path = directory.path().join(&name);
            let compressed = directory.open_to_read(&name)?;
            if has_same_content(input, &compressed, compression) {
                compressed
                    .sync_all()
                    .map_err(|cause| FileFailure::new("sync", &path, cause))?;
                directory.sync()?;
                return Ok(true);
            }
            tracing::warn!(
                file = %path.display(),
                "a compressed file and the segment beside it have different contents; jetsink keeps both. Remove the compressed file if it is incomplete"
            );
        }
        Ok(false)
    }

    /// Writes the compressed file and syncs it. Returns false if jetsink is stopping. Then no part
    /// of the file is left.
    fn write(
        &self,
        directory: &DirectoryHandle,
        input: &File,
        temporary: &str,
        path: &Path,
    ) -> Result<bool, FileFailure> {
        directory.remove(temporary)?;
        let output = directory.create(temporary)?;
        let is_complete = self
            .write_to(&output, input)
            .and_then(|is_complete| output.sync_all().map(|()| is_complete));
        if !matches!(is_complete, Ok(true)) {
            directory.remove(temporary)?;
        }
        is_complete.map_err(|cause| FileFailure::new("compress", path, cause))
    }

    fn write_to(&self, output: &File, mut input: &File) -> io::Result<bool> {
        input.rewind()?;
        match self.compression {
            Compression::None => Ok(false),
            Compression::Gzip => {
                let mut encoder =
                    flate2::write::GzEncoder::new(output, flate2::Compression::default());
                match self.copy(input, &mut encoder) {
                    Ok(true) => encoder.finish().map(|_| true),
                    other => other,
                }
            }
            Compression::Zstd => {
                let mut encoder = zstd::stream::write::Encoder::new(output, ZSTD_LEVEL)?;
                match self.copy(input, &mut encoder) {
                    Ok(true) => encoder.finish().map(|_| true),
                    other => other,
                }
            }
        }
    }

    /// Copies in chunks. Returns false as soon as jetsink is stopping.
    fn copy(&self, mut input: &File, output: &mut impl Write) -> io::Result<bool> {
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            if self.shared.queue.lock().stopped {
                return Ok(false);
            }
            let read = input.read(&mut chunk)?;
            if read == 0 {
                return Ok(true);
            }
            output.write_all(chunk.get(..read).unwrap_or_default())?;
        }
    }
}

/// The size of a file and the time of its last change. They show whether somebody wrote to the
/// file.
fn size_and_mtime(file: &File) -> Option<(u64, SystemTime)> {
    let metadata = file.metadata().ok()?;
    Some((metadata.len(), metadata.modified().ok()?))
}
