//! Compresses closed segments, one after another, in a thread of its own.
//!
//! A compressed file gets its name when it is complete and synced. Only then is the raw file removed. If a compressed file
//! exists already, it is read to its end first. If jetsink stops before all segments are compressed, it compresses the others
//! after the next start.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::{Condvar, Mutex};
use rustix::io::Errno;

use super::compare::holds_same;
use super::segment::final_name;
use super::settings::Compression;
use crate::base::pipeline_name;
use crate::sinks::kit::disk::{FileFailure, Folder, Lock, temporary_name};

const CHUNK_BYTES: usize = 256 << 10;
const ZSTD_LEVEL: i32 = 3;

/// A closed segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Closed {
    pub(super) partition: Arc<str>,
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

/// Warns about compressed files beside closed segments if `compression` is off. The operator's compression may have been
/// interrupted.
pub(super) fn tell_of_copies(base: &Arc<Folder>, closed: &[Closed]) {
    let has_copy = |segment: &&Closed| {
        let folder = base.partition(&segment.partition);
        folder.is_ok_and(|folder| {
            folder
                .holds_any(compressed_names(&segment.stem))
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

/// The queue of the thread. It contains names of closed segments, so it is never longer than their number.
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
    waiting: VecDeque<Closed>,
    in_work: Option<Closed>,
    /// jetsink tries these segments again when the next segment is closed.
    failed: Vec<Closed>,
    stopped: bool,
}

impl Compressor {
    /// Starts the thread. It keeps the lock of the directory until it has ended.
    pub(super) fn start(
        base: Arc<Folder>,
        compression: Compression,
        lock: Arc<Lock>,
    ) -> Result<Self, FileFailure> {
        let shared = Arc::new(Shared::default());
        let work = Work {
            base,
            compression,
            shared: Arc::clone(&shared),
        };
        let path = work.base.path().to_path_buf();
        std::thread::Builder::new()
            .name("jetsink-compress".into())
            .spawn(pipeline_name::inherited(move || {
                work.run();
                drop(lock);
            }))
            .map_err(|cause| FileFailure::new("start a thread for", &path, cause))?;
        Ok(Self { shared })
    }

    pub(super) fn add(&self, segment: Closed) {
        let mut queue = self.shared.queue.lock();
        let again = std::mem::take(&mut queue.failed);
        queue.waiting.extend(again);
        queue.waiting.push_back(segment);
        drop(queue);
        self.shared.changed.notify_all();
    }

    /// Whether the segment is not compressed yet.
    pub(super) fn holds(&self, stem: &str) -> bool {
        let queue = self.shared.queue.lock();
        queue
            .waiting
            .iter()
            .chain(&queue.in_work)
            .chain(&queue.failed)
            .any(|segment| segment.stem == stem)
    }

    /// Waits until the queue is empty, but not longer than `deadline`. Returns false if work is left.
    pub(super) fn finish(&self, deadline: Duration) -> bool {
        let mut queue = self.shared.queue.lock();
        let busy = |queue: &mut Queue| !queue.waiting.is_empty() || queue.in_work.is_some();
        !self
            .shared
            .changed
            .wait_while_for(&mut queue, busy, deadline)
            .timed_out()
    }
}

impl Drop for Compressor {
    fn drop(&mut self) {
        self.shared.queue.lock().stopped = true;
        self.shared.changed.notify_all();
    }
}

struct Work {
    base: Arc<Folder>,
    compression: Compression,
    shared: Arc<Shared>,
}

impl Work {
    fn run(&self) {
        while let Some(segment) = self.next() {
            let done = self.compress(&segment);
            let mut queue = self.shared.queue.lock();
            queue.in_work = None;
            if let Err(failure) = done {
                tracing::warn!(%failure, "jetsink could not compress a closed segment; it tries again when the next segment is closed");
                queue.failed.push(segment);
            }
            drop(queue);
            self.shared.changed.notify_all();
        }
    }

    fn next(&self) -> Option<Closed> {
        let mut queue = self.shared.queue.lock();
        loop {
            if queue.stopped {
                return None;
            }
            queue.in_work = queue.waiting.pop_front();
            if queue.in_work.is_some() {
                return queue.in_work.clone();
            }
            self.shared.changed.wait(&mut queue);
        }
    }

    fn compress(&self, segment: &Closed) -> Result<(), FileFailure> {
        let Some(target) = compressed_name(&segment.stem, self.compression) else {
            return Ok(());
        };
        let raw = final_name(&segment.stem);
        let found = self.base.partition(&segment.partition);
        let (folder, input) =
            match found.and_then(|folder| folder.open_to_read(&raw).map(|input| (folder, input))) {
                // An operator moved the segment away.
                Err(failure) if failure.is_gone() => return Ok(()),
                other => other?,
            };
        let path = folder.path().join(&raw);
        let before = facts(&input);
        let is_as_before = || folder.leads_to(&raw, &input) && facts(&input) == before;
        let compressed = || {
            compressed_names(&segment.stem)
                .filter(|name| folder.holds(name).unwrap_or(true))
                .count()
        };
        if !self.has_compressed(&segment.stem, &folder, &input)? {
            let others = compressed();
            let temporary = temporary_name(&target);
            if folder.holds(&target)? || !self.write(&folder, &input, &temporary, &path)? {
                return Ok(());
            }
            #[cfg(feature = "testing")]
            crate::base::failpoint::hit("file.before_rename");
            // An operator is perhaps compressing or moving this segment at the moment.
            let named = if is_as_before() && compressed() == others {
                folder.rename_new(&temporary, &folder, &target)
            } else {
                Err(FileFailure::new("compress", &path, Errno::BUSY))
            };
            if named.is_err() {
                folder.remove(&temporary)?;
            }
            named?;
            folder.sync()?;
        }
        if !is_as_before() {
            tracing::warn!(segment = %path.display(), "somebody changed a segment while jetsink compressed it; jetsink keeps both files. Compare them and remove one");
            return Ok(());
        }
        folder.remove(&raw)?;
        folder.sync()
    }

    /// Whether a compressed file on the disk contains the whole segment. The name alone proves nothing: an operator's compression
    /// may have been interrupted.
    fn has_compressed(
        &self,
        stem: &str,
        folder: &Folder,
        input: &File,
    ) -> Result<bool, FileFailure> {
        for compression in [Compression::Gzip, Compression::Zstd] {
            let Some(name) = compressed_name(stem, compression) else {
                continue;
            };
            if !folder.holds(&name)? {
                continue;
            }
            let path = folder.path().join(&name);
            let compressed = folder.open_to_read(&name)?;
            if holds_same(input, &compressed, compression) {
                compressed
                    .sync_all()
                    .map_err(|cause| FileFailure::new("sync", &path, cause))?;
                folder.sync()?;
                return Ok(true);
            }
            tracing::warn!(
                file = %path.display(),
                "a compressed file and the segment beside it have different contents; jetsink keeps both. Remove the compressed file if it is incomplete"
            );
        }
        Ok(false)
    }

    /// Writes the compressed file and syncs it. Returns false if jetsink is stopping. Then no part of the file is left.
    fn write(
        &self,
        folder: &Folder,
        input: &File,
        temporary: &str,
        path: &Path,
    ) -> Result<bool, FileFailure> {
        folder.remove(temporary)?;
        let output = folder.create(temporary)?;
        let done = self
            .write_to(&output, input)
            .and_then(|done| output.sync_all().map(|()| done));
        if !matches!(done, Ok(true)) {
            folder.remove(temporary)?;
        }
        done.map_err(|cause| FileFailure::new("compress", path, cause))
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

/// The size of a file and the time of its last change. They show whether somebody wrote to the file.
fn facts(file: &File) -> Option<(u64, SystemTime)> {
    let metadata = file.metadata().ok()?;
    Some((metadata.len(), metadata.modified().ok()?))
}
