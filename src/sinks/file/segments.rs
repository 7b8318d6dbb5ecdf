//! Writes the batches of the file sink into segments.
//!
//! A segment is an append-only data file, with an index in `.jetsink/` that lists its messages.
//! Each partition (subdirectory) has at most one open segment, and a batch arrives as one
//! [`EncodedPartition`] for each partition. After a failed write a segment is *damaged*: it is
//! truncated to its last synced batch and closed.
//!
//! Everything here blocks, and only one caller works at a time. jetsink looks up, writes, syncs and
//! remembers a batch in one step. So two copies of a message give one line.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_delivery::{SinkNotice, SinkNotices};
use jetsink_disposition::Fault;
use jetsink_message::envelope::Identity;
use jetsink_message::record::RecordContent;
use jetsink_sinks_kit::disk::{
    CommitResults, DirectoryHandle, EncodedBatch, EncodedPartition, FailureProbe, FileFailure,
    FileJob, FsyncPool, Lock, LockedDirectory, stem, with_parents,
};
use rustix::process::{Resource, getrlimit};
use tokio::time::Instant;

use super::compress::{ClosedSegment, Compressor, compressed_names, warn_of_compressed_copies};
use super::damaged::Damaged;
use super::dedup::{DedupIndex, index_name};
use super::forgotten::Forgotten;
use super::index::{Cut, Header};
use super::indexed::Offsets;
use super::recovery::{OpenSegment, Recovered, Repair};
use super::removed::restore_if_removed;
use super::rotation::PendingRename;
use super::segment::{Segment, SegmentFiles, TEXT_EXTENSION, final_name, open_name};
use super::settings::{Compression, FileSettings};

/// Threads that sync in parallel when a batch goes to several segments.
const MAX_THREADS: usize = 8;

/// How often jetsink writes a batch again because somebody moved its segments away. After that the
/// batch has failed.
const MAX_RETRIES_AFTER_MOVE: usize = 10;

/// The only writer of the sink's directory.
#[derive(Debug)]
pub(super) struct SegmentStore {
    pub(super) settings: Arc<FileSettings>,
    stream: String,
    /// The configured directory.
    pub(super) base_dir: Arc<DirectoryHandle>,
    /// Its subdirectory `.jetsink`, for the files that are not records.
    pub(super) state_dir: Arc<DirectoryHandle>,
    /// The messages that the segments contain.
    pub(super) dedup: DedupIndex,
    /// Up to where old messages were dropped from `dedup`.
    pub(super) forgotten: Forgotten,
    pub(super) notices: Arc<SinkNotices>,
    /// The open segment of each partition.
    pub(super) segments: HashMap<Arc<str>, Segment>,
    /// The damaged segments that are not truncated yet.
    damaged: Vec<Damaged>,
    /// The closed segments whose names still end in `.open`.
    pub(super) pending_renames: Vec<PendingRename>,
    /// The truncations that no synced index records yet. They go into the header of the next index,
    /// so that a start can repeat them if they did not reach the disk.
    cuts: Vec<Cut>,
    /// The test write that shows whether the last failure is over. `None` after a success.
    failure_probe: Option<FailureProbe>,
    /// How many segments can have open files. Each has two.
    max_open_segments: usize,
    /// Counts the writes to segments, to find the least recently used.
    use_counter: u64,
    fsync_pool: FsyncPool,
    pub(super) compressor: Compressor,
    #[expect(dead_code, reason = "the store keeps the lock")]
    lock: Arc<Lock>,
}

/// A part of a batch that is being written to its segment.
struct PendingWrite {
    part: EncodedPartition,
    growth: Growth,
    /// How many jobs write it.
    job_count: usize,
}

/// How a segment grows by a batch.
struct Growth {
    /// Whether this is the first batch of the segment, so that its file names need a sync.
    is_new: bool,
    /// The ends of its files after the batch.
    ends: Offsets,
}

/// How many segments can be open, with two files each. They use at most a quarter of the files that
/// the process can open.
fn open_segment_limit(max_open_files: usize) -> usize {
    let allowed = getrlimit(Resource::Nofile)
        .current
        .and_then(|limit| usize::try_from(limit / 4).ok());
    (max_open_files.min(allowed.unwrap_or(usize::MAX)) / 2).max(1)
}

impl SegmentStore {
    /// Repairs the directory and loads the deduplication index.
    pub(super) fn open(
        settings: &FileSettings,
        opened: LockedDirectory,
    ) -> Result<Self, FileFailure> {
        let LockedDirectory {
            base_dir,
            state_dir,
            lock,
            stream,
        } = opened;
        let lock = Arc::new(lock);
        let full_record_stream = (settings.record == RecordContent::Full).then_some(&*stream);
        let recovered = Repair::new(
            &base_dir,
            &state_dir,
            full_record_stream,
            settings.partition.depth().max(1),
        )
        .run(lock.is_new)?;
        let threads = if settings.partition.is_none() {
            1
        } else {
            MAX_THREADS
        };
        let fsync_pool = FsyncPool::start(threads)?;
        let compressor = Compressor::start(
            Arc::clone(&base_dir),
            settings.compression,
            Arc::clone(&lock),
        )?;
        let Recovered {
            dedup,
            open,
            pending_renames,
            closed,
        } = recovered;
        let mut store = Self {
            settings: Arc::new(settings.clone()),
            forgotten: Forgotten::read(&state_dir).unwrap_or_default(),
            notices: Arc::default(),
            stream,
            base_dir,
            state_dir,
            dedup,
            segments: HashMap::new(),
            damaged: Vec::new(),
            pending_renames: Vec::new(),
            cuts: Vec::new(),
            failure_probe: None,
            max_open_segments: open_segment_limit(settings.max_open_files),
            use_counter: 0,
            fsync_pool,
            compressor,
            lock,
        };
        if settings.compression == Compression::None {
            warn_of_compressed_copies(&store.base_dir, &closed);
        } else {
            closed
                .into_iter()
                .for_each(|segment| store.compressor.add(segment));
        }
        store.rename_segments(
            pending_renames
                .into_iter()
                .map(|(key, segment)| PendingRename::new(key, segment))
                .collect(),
        );
        let to_close = open
            .into_iter()
            .filter_map(|segment| store.resume(segment))
            .collect();
        store.close_segments(to_close);
        store.rotate();
        Ok(store)
    }

    /// Continues an open segment of the last run. Returns the segment if jetsink must close it: its
    /// partition has another open segment, or `partition` was switched on or off.
    fn resume(&mut self, recovered: OpenSegment) -> Option<Segment> {
        let age = SystemClock.now().0.saturating_sub(recovered.created_at.0);
        let age = Duration::from_nanos(u64::try_from(age).unwrap_or(0));
        let segment = Segment {
            key: recovered.key,
            stem: recovered.stem,
            partition: Arc::clone(&recovered.partition),
            created_at: recovered.created_at,
            rotate_at: Instant::now() + self.settings.rotate_age.0.saturating_sub(age),
            ends: recovered.ends,
            has_unsynced_frames: false,
            files: None,
            pending_header: None,
            last_use: 0,
        };
        let has_partitioning_changed =
            self.settings.partition.is_none() != recovered.partition.is_empty();
        if has_partitioning_changed || self.segments.contains_key(&recovered.partition) {
            return Some(segment);
        }
        self.segments.insert(recovered.partition, segment)
    }

    /// Writes the records and syncs them.
    pub(super) fn commit_batch(&mut self, batch: EncodedBatch) -> CommitResults {
        let mut outcome = CommitResults::default();
        // An identity is a message's stream sequence and timestamp.
        let identities = batch
            .parts
            .iter()
            .flat_map(|part| part.lines.iter().map(|line| line.identity));
        let duplicates = self
            .roll_back_damaged()
            .and_then(|()| self.dedup.committed(identities, &self.state_dir));
        let duplicates = match duplicates {
            Ok(duplicates) => duplicates,
            Err(failure) => {
                self.failure_probe = Some(
                    FailureProbe::of(&batch.parts, &self.settings.partition)
                        .merged_with(self.failure_probe.as_ref()),
                );
                let records = batch
                    .parts
                    .iter()
                    .flat_map(|part| part.lines.iter().map(|line| line.record));
                outcome.fail(records, &failure.fault());
                return outcome;
            }
        };
        let mut parts = batch.parts;
        if !duplicates.is_empty() {
            for part in &mut parts {
                outcome.commit(part.remove_committed(|identity| duplicates.contains(&identity)));
            }
            parts.retain(|part| !part.lines.is_empty());
        }
        self.warn_of_forgotten(&parts);
        self.write_parts(parts, &mut outcome);
        outcome
    }

    /// Writes the parts in groups that stay within the limit on open files.
    fn write_parts(&mut self, parts: Vec<EncodedPartition>, outcome: &mut CommitResults) {
        let mut parts = VecDeque::from(parts);
        let mut retries = 0;
        while !parts.is_empty() {
            let group = parts
                .drain(..parts.len().min(self.max_open_segments))
                .collect();
            let to_retry = self.write_group(group, outcome, retries < MAX_RETRIES_AFTER_MOVE);
            retries += usize::from(!to_retry.is_empty());
            to_retry
                .into_iter()
                .rev()
                .for_each(|part| parts.push_front(part));
        }
    }

    /// Adds a notice if these parts have a message that was settled and then forgotten.
    fn warn_of_forgotten(&self, parts: &[EncodedPartition]) {
        let mut lines = parts.iter().flat_map(|part| &part.lines);
        if lines.any(|line| self.forgotten.covers(line.identity)) {
            let detail = format!(
                "the durable delivers messages that were settled more than \
                 sink.file.dedup_horizon ago, so the files in {} can get them a second time. The \
                 durable was reset or recreated, or the server has lost its state. Run `jetsink \
                 audit` to list the duplicates",
                self.base_dir.path().display()
            );
            self.notices.add(SinkNotice::NeedsAttention { detail });
        }
    }

    /// Writes parts of different partitions in parallel. With `may_retry` it returns the parts to
    /// write again at once, since an operator moved their segment.
    fn write_group(
        &mut self,
        parts: Vec<EncodedPartition>,
        outcome: &mut CommitResults,
        may_retry: bool,
    ) -> Vec<EncodedPartition> {
        let mut jobs: Vec<FileJob> = Vec::new();
        let mut pending: Vec<PendingWrite> = Vec::new();
        let group: Vec<Arc<str>> = parts
            .iter()
            .map(|part| Arc::clone(&part.partition))
            .collect();
        let probe = FailureProbe::of(&parts, &self.settings.partition);
        let mut has_failed = false;
        let mut to_retry = Vec::new();
        let mut has_written = false;
        for part in parts {
            match self.prepare(&part, &group) {
                Ok((part_jobs, growth)) => {
                    pending.push(PendingWrite {
                        part,
                        growth,
                        job_count: part_jobs.len(),
                    });
                    jobs.extend(part_jobs);
                }
                Err(fault) => {
                    has_failed |= !matches!(fault, Fault::Refused(_));
                    outcome.fail(part.lines.iter().map(|line| line.record), &fault);
                }
            }
        }
        let write_job_count = jobs.len();
        jobs.extend(self.directory_sync_jobs(&pending));
        let mut results = self.fsync_pool.run(jobs);
        let directory_failure = results
            .split_off(write_job_count)
            .into_iter()
            .find_map(Result::err);
        let mut results = VecDeque::from(results);
        for PendingWrite {
            part,
            growth,
            job_count,
        } in pending
        {
            let failure = results.drain(..job_count).find_map(Result::err);
            let failure = failure.as_ref().or(if growth.is_new {
                directory_failure.as_ref()
            } else {
                None
            });
            let records = part.lines.iter().map(|line| line.record);
            match failure {
                None => {
                    has_written = true;
                    self.record_synced(&part, growth.ends);
                    outcome.commit(records);
                }
                Some(failure) if may_retry && failure.is_moved() => {
                    self.abandon_damaged_segment(&part.partition);
                    to_retry.push(part);
                }
                Some(failure) => {
                    has_failed = true;
                    outcome.fail(
                        records,
                        &failure.fault_in_partition(&self.settings.partition, &part.partition),
                    );
                    self.abandon_damaged_segment(&part.partition);
                }
            }
        }
        let is_refusal = |(_, fault): &(usize, Fault)| matches!(fault, Fault::Refused(_));
        if has_failed {
            self.failure_probe = Some(probe.merged_with(self.failure_probe.as_ref()));
        } else if outcome.failed.iter().all(is_refusal) {
            // No earlier group of this batch has failed either.
            self.failure_probe = None;
        }
        outcome.escalate_to_sink_down_unless(|| has_written || self.probe_disk().is_ok());
        to_retry
    }

    /// Finds or creates the segment of a part. Returns the jobs that write it.
    fn prepare(
        &mut self,
        part: &EncodedPartition,
        group: &[Arc<str>],
    ) -> Result<(Vec<FileJob>, Growth), Fault> {
        let settings = Arc::clone(&self.settings);
        let partition = &part.partition;
        let partitioning = &settings.partition;
        if self
            .damaged
            .iter()
            .any(|damaged| damaged.segment.partition == *partition)
        {
            let detail =
                "a write to this directory failed, and jetsink cannot remove the incomplete lines \
                 from its segment yet; check the disk"
                    .into();
            return Err(Fault::PlaceDown {
                place: partition.to_string(),
                detail,
            });
        }
        // This does not sync the name of a new directory. jetsink syncs it when it creates the
        // first segment there.
        let directory = self
            .base_dir
            .open_or_create_partition(partition, partitioning.max_directories());
        let (directory, _) = directory
            .map_err(|failure| failure.fault_opening_partition(partitioning, partition))?;
        let first = part.lines.first().map_or(
            Identity {
                sequence: 0,
                stored_at: Timestamp(0),
            },
            |line| line.identity,
        );
        if self
            .segments
            .get(&part.partition)
            .is_none_or(|segment| segment.files.is_none())
        {
            self.close_least_recently_used(group);
        }
        self.open_segment(&part.partition, &directory, first)
            .map_err(|failure| failure.fault_in_partition(partitioning, partition))?;
        self.use_counter += 1;
        let missing = || Fault::transient("the segment could not be opened");
        let segment = self.segments.get_mut(&part.partition).ok_or_else(missing)?;
        segment.last_use = self.use_counter;
        let is_new = segment.pending_header.is_some();
        let (jobs, ends) = segment
            .write_jobs(part, settings.record, &directory, &self.state_dir)
            .ok_or_else(missing)?;
        Ok((jobs, Growth { is_new, ends }))
    }

    /// Finds or creates the segment of a partition and opens its files.
    fn open_segment(
        &mut self,
        partition: &Arc<str>,
        directory: &DirectoryHandle,
        first: Identity,
    ) -> Result<(), FileFailure> {
        if let Some(segment) = self.segments.get_mut(partition) {
            if segment.open_files(directory, &self.state_dir)? {
                return Ok(());
            }
            self.close_changed_segment(partition);
        }
        let stem = self.unused_stem(directory, first)?;
        let files = SegmentFiles::create(directory, &self.state_dir, &stem)?;
        let created_at = SystemClock.now();
        let header = Header {
            created_at,
            partition: partition.to_string(),
            cuts: self.cuts.clone(),
        };
        let key = self.dedup.add_segment(stem.clone());
        let segment = Segment {
            key,
            stem,
            partition: Arc::clone(partition),
            created_at,
            rotate_at: Instant::now() + self.settings.rotate_age.0,
            ends: Offsets::default(),
            has_unsynced_frames: false,
            files: Some(files),
            pending_header: Some(header),
            last_use: 0,
        };
        self.segments.insert(Arc::clone(partition), segment);
        Ok(())
    }

    /// Closes a segment that an operator moved or changed. jetsink still knows its messages.
    fn close_changed_segment(&mut self, partition: &Arc<str>) {
        let Some(segment) = self.segments.remove(partition) else {
            return;
        };
        if !segment.is_removed(&self.base_dir) {
            tracing::warn!(
                segment = segment.stem,
                "an open segment was moved or changed; jetsink leaves this file as it is, and writes new records to a new one. \
                 If the file was truncated, as by logrotate's copytruncate, records can be lost: jetsink audit finds them"
            );
        }
        if segment.ends.data == 0 {
            self.dedup.remove_segment(segment.key);
        } else {
            self.close_segments(vec![segment]);
        }
    }

    /// A file name without extension that no segment or index uses yet.
    fn unused_stem(
        &mut self,
        directory: &DirectoryHandle,
        first: Identity,
    ) -> Result<String, FileFailure> {
        let mut attempt = 0;
        loop {
            let mut stem = stem(&self.stream, first, attempt);
            if self.settings.record == RecordContent::Raw {
                stem.push_str(TEXT_EXTENSION);
            }
            let taken = self.state_dir.contains(&index_name(&stem))?
                || directory.contains(&open_name(&stem))?
                || directory.contains(&final_name(&stem))?
                || directory.contains_any(compressed_names(&stem))?;
            if !taken {
                return Ok(stem);
            }
            attempt += 1;
        }
    }

    /// Closes the files of the segments that were used longest ago, except those of the group.
    fn close_least_recently_used(&mut self, group: &[Arc<str>]) {
        let mut open: Vec<_> = self
            .segments
            .values()
            .filter(|segment| segment.files.is_some())
            .collect();
        let Some(excess) = (open.len() + 1).checked_sub(self.max_open_segments) else {
            return;
        };
        open.sort_unstable_by_key(|segment| segment.last_use);
        let idle = open
            .into_iter()
            .map(|segment| &segment.partition)
            .filter(|name| !group.contains(name));
        for partition in idle.take(excess).cloned().collect::<Vec<_>>() {
            match self.segments.get_mut(&partition) {
                Some(segment) if segment.is_removed(&self.base_dir) => {
                    self.close_changed_segment(&partition)
                }
                // The records are synced, so closing the files loses nothing.
                Some(segment) => segment.files = None,
                None => {}
            }
        }
    }

    /// Jobs that sync the names of new segments and of their directories.
    fn directory_sync_jobs(&self, pending: &[PendingWrite]) -> Vec<FileJob> {
        let new = pending.iter().filter(|pending| pending.growth.is_new);
        let directories: BTreeSet<&str> = new
            .flat_map(|pending| with_parents(&pending.part.partition))
            .collect();
        if directories.is_empty() {
            return Vec::new();
        }
        let state_dir = Arc::clone(&self.state_dir);
        let mut jobs: Vec<FileJob> = vec![Box::new(move || state_dir.sync())];
        for directory in directories {
            let (base_dir, directory) = (Arc::clone(&self.base_dir), directory.to_owned());
            jobs.push(Box::new(move || base_dir.partition(&directory)?.sync()));
        }
        jobs
    }

    /// Advances the segment past a synced part, and remembers its messages.
    fn record_synced(&mut self, part: &EncodedPartition, ends: Offsets) {
        let Some(segment) = self.segments.get_mut(&part.partition) else {
            return;
        };
        if let Some(header) = &segment.pending_header {
            // The header of this segment is synced now, and contains these cuts.
            self.cuts.retain(|cut| !header.cuts.contains(cut));
        }
        segment.pending_header = None;
        segment.ends = ends;
        self.dedup
            .insert(segment.key, part.lines.iter().map(|line| line.identity));
    }

    /// Cuts and closes a segment after a failed write or sync.
    pub(super) fn abandon_damaged_segment(&mut self, partition: &Arc<str>) {
        let Some(segment) = self.segments.remove(partition) else {
            return;
        };
        let cut = segment.as_cut();
        let closed = ClosedSegment {
            partition: segment.partition,
            stem: segment.stem,
        };
        if segment.ends.data == 0 {
            self.dedup.remove_segment(segment.key);
        }
        if let Some(files) = segment.files {
            if segment.has_unsynced_frames {
                // The segment gets its final name, and can be compressed or moved. Then only the
                // index knows its messages. If this sync fails too, a power cut can make jetsink
                // store them twice.
                let _synced = files.index.sync_data();
            }
            self.damaged.push(Damaged {
                key: segment.key,
                segment: closed,
                files,
                ends: segment.ends,
            });
        }
        self.cuts.push(cut);
        if let Err(failure) = self.roll_back_damaged() {
            tracing::warn!(%failure, "a write failed, and jetsink cannot remove its incomplete lines from the segment yet: it tries again, and writes nothing until then. Check the disk");
        }
    }

    /// Truncates and closes the damaged segments. This must precede every write and lookup.
    pub(super) fn roll_back_damaged(&mut self) -> Result<(), FileFailure> {
        self.base_dir.check_not_moved()?;
        let mut waiting = Vec::new();
        while let Some(damaged) = self.damaged.pop() {
            match damaged.roll_back(&self.base_dir, &self.state_dir) {
                Ok(true) => self.cuts.retain(|cut| cut.stem != damaged.segment.stem),
                Ok(false) => {}
                Err(_) if self.try_isolate(&damaged) => {
                    waiting.push(damaged);
                    continue;
                }
                Err(failure) => {
                    self.damaged.push(damaged);
                    self.damaged.append(&mut waiting);
                    return Err(failure);
                }
            }
            if let Damaged {
                key,
                segment,
                files,
                ends: Offsets {
                    data: end @ 1.., ..
                },
            } = damaged
            {
                restore_if_removed(&self.base_dir, &self.state_dir, &segment, &files.data, end);
                self.rename_segments(vec![PendingRename::new(key, segment)]);
            }
        }
        self.damaged = waiting;
        Ok(())
    }

    /// Tries to let the other partitions continue although a data file cannot be truncated. That
    /// needs independent partitions, and a truncated index, so that lookups are right.
    fn try_isolate(&self, damaged: &Damaged) -> bool {
        self.settings.partition.separates_messages()
            && damaged.files.truncate_index(damaged.ends).is_ok()
    }

    /// Whether the message is stored. `None` after a disk error, and while a damaged segment is not
    /// cut: its index can be wrong.
    pub(super) fn is_stored(&mut self, identity: Identity) -> Option<bool> {
        self.roll_back_damaged().ok()?;
        let duplicates = self
            .dedup
            .committed(std::iter::once(identity), &self.state_dir)
            .ok()?;
        Some(duplicates.contains(&identity))
    }

    /// How many messages with these sequences, which the stream stored in this time, are in the
    /// segments. `None` as for [`is_stored`](Self::is_stored).
    pub(super) fn count(
        &mut self,
        sequences: &RangeInclusive<u64>,
        period: &RangeInclusive<Timestamp>,
    ) -> Option<u64> {
        self.roll_back_damaged().ok()?;
        self.dedup.count(sequences, period, &self.state_dir).ok()
    }

    /// Checks with a test write whether the operation that failed last would work now.
    pub(super) fn probe_disk(&mut self) -> Result<(), FileFailure> {
        self.roll_back_damaged()?;
        self.failure_probe
            .clone()
            .unwrap_or_default()
            .probe(&self.base_dir, &self.state_dir)
    }
}
