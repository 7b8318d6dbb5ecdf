//! Closes segments by size, by age and when jetsink stops. Forgets old ones.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::compress::Closed;
use super::dedup::SegmentKey;
use super::forgotten::Forgotten;
use super::removed::restore;
use super::segment::{Segment, give_final_name};
use super::segments::SegmentStore;
use super::settings::Compression;
use crate::base::clock::{Clock as _, SystemClock};
use crate::disposition::Fault;
use crate::sinks::kit::disk::{FileFailure, Folder, side_by_side};

/// How many segments jetsink closes before it checks the deadline again.
const CLOSED_AT_ONCE: usize = 256;

/// A closed segment that still has its open name.
#[derive(Debug)]
pub(super) struct Unnamed {
    pub(super) key: SegmentKey,
    pub(super) segment: Closed,
    /// The failed rename has been logged.
    pub(super) is_told: bool,
}

impl Unnamed {
    pub(super) const fn new(key: SegmentKey, segment: Closed) -> Self {
        Self {
            key,
            segment,
            is_told: false,
        }
    }
}

impl From<Segment> for Closed {
    fn from(segment: Segment) -> Self {
        Self {
            partition: segment.partition,
            stem: segment.stem,
        }
    }
}

/// Closes a segment for writing.
fn end(segment: &Segment, base: &Arc<Folder>, state: &Arc<Folder>) {
    if let Some(files) = &segment.files {
        let closed = Closed {
            partition: Arc::clone(&segment.partition),
            stem: segment.stem.clone(),
        };
        restore(base, state, &closed, &files.data, segment.ends.data);
    }
    if let Err(failure) = segment.write_close(state) {
        tracing::warn!(%failure, segment = segment.stem, "jetsink cannot mark a segment as closed, so the next start checks it. Nothing is lost");
    }
}

fn give_name(segment: &Closed, base: &Arc<Folder>) -> Result<(), FileFailure> {
    let folder = match base.partition(&segment.partition) {
        Err(failure) if failure.is_gone() => return Ok(()),
        other => other?,
    };
    match give_final_name(&folder, &segment.stem) {
        Err(failure) if failure.is_gone() => Ok(()),
        Err(failure) => Err(failure),
        Ok(()) => folder.sync(),
    }
}

impl SegmentStore {
    /// Closes segments that are large or old enough, and those that an operator removed. A failure is only logged, since their
    /// records are stored.
    pub(super) fn rotate(&mut self) {
        let now = Instant::now();
        let is_due = |segment: &Segment| {
            segment.ends.data >= self.settings.rotate_bytes.0
                || segment.due_at <= now
                || segment.is_removed(&self.base)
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
        let (base, state) = (&self.base, &self.state);
        side_by_side(&segments, |segment| end(segment, base, state));
        #[cfg(feature = "testing")]
        crate::base::failpoint::hit("file.before_rename");
        self.name_segments(
            segments
                .into_iter()
                .map(|segment| Unnamed::new(segment.key, segment.into()))
                .collect(),
        );
    }

    /// Gives closed segments their final names. A failed rename is tried again with each new ack floor. Until then the index is
    /// kept, since a start needs it to understand the open name.
    pub(super) fn name_segments(&mut self, segments: Vec<Unnamed>) {
        let base = &self.base;
        let named = side_by_side(&segments, |unnamed| give_name(&unnamed.segment, base));
        for (mut unnamed, result) in segments.into_iter().zip(named) {
            match result {
                Ok(()) => {
                    self.memory.close_segment(unnamed.key);
                    self.offer_compression(unnamed.segment);
                }
                Err(failure) => {
                    if !std::mem::replace(&mut unnamed.is_told, true) {
                        tracing::warn!(%failure, segment = unnamed.segment.stem, "jetsink cannot rename a closed segment yet; it tries again");
                    }
                    self.unnamed.push(unnamed);
                }
            }
        }
    }

    fn offer_compression(&self, segment: Closed) {
        if self.settings.compression != Compression::None {
            self.compressor.add(segment);
        }
    }

    /// Notes the ack floor. Forgets segments that it passed `dedup_horizon` ago.
    pub(super) fn forget_up_to(&mut self, floor: u64) {
        self.rotate();
        let unnamed = std::mem::take(&mut self.unnamed);
        self.name_segments(unnamed);
        let now = Instant::now();
        self.memory.note_ack_floor(floor, now);
        let mut expired = self.memory.expired(self.settings.dedup_horizon.0, now);
        expired.retain(|key| {
            self.memory
                .segment(*key)
                .is_some_and(|facts| !self.compressor.holds(&facts.stem))
        });
        if expired.is_empty() {
            return;
        }
        self.note_forgotten(&expired, floor);
        if let Err(failure) = self.memory.forget(&expired, &self.state) {
            tracing::warn!(%failure, "jetsink cannot delete old indexes yet; it tries again");
        }
    }

    /// Saves up to where the sink is about to forget its messages.
    fn note_forgotten(&mut self, expired: &[SegmentKey], floor: u64) {
        let segments = expired.iter().filter_map(|key| self.memory.segment(*key));
        let highest = segments.map(|facts| facts.highest).max().unwrap_or(0);
        // The durable has gone back, so these messages are no longer settled.
        if highest > floor {
            return;
        }
        self.forgotten = Forgotten {
            // An earlier sequence above the floor belongs to an earlier stream.
            sequence: highest.max(self.forgotten.sequence).min(floor),
            settled_by: SystemClock.now().0,
        };
        if let Err(failure) = self.forgotten.save(&self.state) {
            tracing::debug!(%failure, "jetsink cannot save which messages it has forgotten");
        }
    }

    /// Closes all segments and waits for their compression, until the deadline.
    pub(super) fn finish(&mut self, deadline: Duration) -> Result<(), Fault> {
        let until = Instant::now() + deadline;
        let mut open: Vec<_> = std::mem::take(&mut self.segments).into_values().collect();
        while !open.is_empty() && Instant::now() < until {
            let later = open.split_off(open.len().min(CLOSED_AT_ONCE));
            self.close_segments(std::mem::replace(&mut open, later));
        }
        let left = open.len();
        self.settle().map_err(|failure| failure.fault())?;
        let unnamed = std::mem::take(&mut self.unnamed);
        self.name_segments(unnamed);
        let compressed = self
            .compressor
            .finish(until.saturating_duration_since(Instant::now()));
        if left == 0 && compressed {
            Ok(())
        } else {
            Err(Fault::transient(format!(
                "the shutdown timed out with {left} segments still open, or with compression \
                 unfinished; jetsink completes this work at the next start"
            )))
        }
    }
}
