//! Closes the segments (data files) of the file sink by size, by age and at shutdown.
//!
//! Closing marks the segment's index as complete, removes `.open` from the file name, and queues
//! the compression. The index serves deduplication until the segment's messages have been settled
//! for `dedup_horizon`. Then it is deleted, and the sink has forgotten them.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_disposition::Fault;
use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure, parallel_map};
use tokio::time::Instant;

use super::compress::ClosedSegment;
use super::dedup::SegmentKey;
use super::forgotten::Forgotten;
use super::removed::restore_if_removed;
use super::segment::{Segment, give_final_name};
use super::segments::SegmentStore;
use super::settings::Compression;

/// How many segments jetsink closes before it checks the deadline again.
const SEGMENTS_PER_DEADLINE_CHECK: usize = 256;

/// A closed segment that still has its open name.
#[derive(Debug)]
pub(super) struct PendingRename {
    pub(super) key: SegmentKey,
    pub(super) segment: ClosedSegment,
    /// The failed rename has been logged.
    pub(super) is_logged: bool,
}

impl PendingRename {
    pub(super) const fn new(key: SegmentKey, segment: ClosedSegment) -> Self {
        Self {
            key,
            segment,
            is_logged: false,
        }
    }
}

impl From<Segment> for ClosedSegment {
    fn from(segment: Segment) -> Self {
        Self {
            partition: segment.partition,
            stem: segment.stem,
        }
    }
}

/// Restores the data file if somebody removed it, and marks the index as closed.
fn seal(segment: &Segment, base_dir: &Arc<DirectoryHandle>, state_dir: &Arc<DirectoryHandle>) {
    if let Some(files) = &segment.files {
        let closed = ClosedSegment {
            partition: Arc::clone(&segment.partition),
            stem: segment.stem.clone(),
        };
        restore_if_removed(base_dir, state_dir, &closed, &files.data, segment.ends.data);
    }
    if let Err(failure) = segment.write_close(state_dir) {
        tracing::debug!(%failure, segment = segment.stem, "jetsink cannot mark a segment as closed, so the next start checks it. Nothing is lost");
    }
}

/// Gives a segment its final name and syncs it. A segment that was moved away is no error.
fn rename_to_final(
    segment: &ClosedSegment,
    base_dir: &Arc<DirectoryHandle>,
) -> Result<(), FileFailure> {
    let directory = match base_dir.partition(&segment.partition) {
        Err(failure) if failure.is_gone() => return Ok(()),
        other => other?,
    };
    match give_final_name(&directory, &segment.stem) {
        Err(failure) if failure.is_gone() => Ok(()),
        Err(failure) => Err(failure),
        Ok(()) => directory.sync(),
    }
}

impl SegmentStore {
    /// Closes segments that are large or old enough, and those that an operator removed. A failure
    /// is only logged, since their records are stored.
    pub(super) fn rotate(&mut self) {
        let now = Instant::now();
        let is_due = |segment: &Segment| {
            segment.ends.data >= self.settings.rotate_bytes.0
                || segment.rotate_at <= now
                || segment.is_removed(&self.base_dir)
        };
        let due = self
            .segments
            .extract_if(|_, segment| is_due(segment))
            .map(|(_, segment)| segment)
            .collect();
        self.close_segments(due);
    }

    /// Closes segments: writes the close frame, gives the final name, queues the compression.
    pub(super) fn close_segments(&mut self, segments: Vec<Segment>) {
        if segments.is_empty() {
            return;
        }
        let (base_dir, state_dir) = (&self.base_dir, &self.state_dir);
        parallel_map(&segments, |segment| seal(segment, base_dir, state_dir));
        jetsink_base::failpoint::hit("file.before_rename");
        self.rename_segments(
            segments
                .into_iter()
                .map(|segment| PendingRename::new(segment.key, segment.into()))
                .collect(),
        );
    }

    /// Gives closed segments their final names. A failed rename is tried again with each new ack
    /// floor. Until then the index is kept, since a start needs it to understand the open name.
    pub(super) fn rename_segments(&mut self, segments: Vec<PendingRename>) {
        let base_dir = &self.base_dir;
        let results = parallel_map(&segments, |pending| {
            rename_to_final(&pending.segment, base_dir)
        });
        for (mut pending, result) in segments.into_iter().zip(results) {
            match result {
                Ok(()) => {
                    self.dedup.close_segment(pending.key);
                    self.queue_compression(pending.segment);
                }
                Err(failure) => {
                    if !std::mem::replace(&mut pending.is_logged, true) {
                        tracing::warn!(%failure, segment = pending.segment.stem, "jetsink cannot rename a closed segment yet; it tries again. If another file has its final name, move that file away; otherwise check the disk and the permissions of the directory");
                    }
                    self.pending_renames.push(pending);
                }
            }
        }
    }

    fn queue_compression(&self, segment: ClosedSegment) {
        if self.settings.compression != Compression::None {
            self.compressor.add(segment);
        }
    }

    /// Handles a new ack floor: closes the segments that are due, retries failed renames, and
    /// forgets the segments that the ack floor passed `dedup_horizon` ago.
    pub(super) fn on_ack_floor(&mut self, floor: u64) {
        self.rotate();
        let pending_renames = std::mem::take(&mut self.pending_renames);
        self.rename_segments(pending_renames);
        let now = Instant::now();
        self.dedup.note_ack_floor(floor, now);
        let mut expired = self.dedup.expired(self.settings.dedup_horizon.0, now);
        expired.retain(|key| {
            self.dedup
                .segment(*key)
                .is_some_and(|summary| !self.compressor.is_pending(&summary.stem))
        });
        if expired.is_empty() {
            return;
        }
        self.save_forgotten(&expired, floor);
        if let Err(failure) = self.dedup.forget(&expired, &self.state_dir) {
            tracing::warn!(%failure, "jetsink cannot delete old indexes yet; it tries again");
        }
    }

    /// Saves up to where the sink is about to forget its messages.
    fn save_forgotten(&mut self, expired: &[SegmentKey], floor: u64) {
        let segments = expired.iter().filter_map(|key| self.dedup.segment(*key));
        let highest = segments.map(|summary| summary.highest).max().unwrap_or(0);
        // The durable has gone back, so these messages are no longer settled.
        if highest > floor {
            return;
        }
        self.forgotten = Forgotten {
            // An earlier sequence above the floor belongs to an earlier stream.
            sequence: highest.max(self.forgotten.sequence).min(floor),
            settled_by: SystemClock.now().0,
        };
        if let Err(failure) = self.forgotten.save(&self.state_dir) {
            tracing::debug!(%failure, "jetsink cannot save which messages it has forgotten");
        }
    }

    /// Closes all segments and waits for their compression, until the deadline.
    pub(super) fn finish(&mut self, timeout: Duration) -> Result<(), Fault> {
        let deadline = Instant::now() + timeout;
        let mut open: Vec<_> = std::mem::take(&mut self.segments).into_values().collect();
        while !open.is_empty() && Instant::now() < deadline {
            let later = open.split_off(open.len().min(SEGMENTS_PER_DEADLINE_CHECK));
            self.close_segments(std::mem::replace(&mut open, later));
        }
        let still_open = open.len();
        // Truncates the segments in which a write failed.
        self.roll_back_damaged()
            .map_err(|failure| failure.fault())?;
        let pending_renames = std::mem::take(&mut self.pending_renames);
        self.rename_segments(pending_renames);
        let is_compressed = self
            .compressor
            .finish(deadline.saturating_duration_since(Instant::now()));
        if still_open == 0 && is_compressed {
            Ok(())
        } else {
            Err(Fault::transient(format!(
                "the shutdown timed out with {still_open} segments still open, or with compression \
                 unfinished; jetsink completes this work at the next start"
            )))
        }
    }
}
