//! Repairs the directory of the file sink at startup, before the first write. The previous run may
//! have crashed anywhere, and operators move, copy and compress files at any time.
//!
//! A segment is a data file, `STEM.ndjson.open` at first and `STEM.ndjson` when it is closed. Its
//! index, `.jetsink/STEM.index`, lists its batches and says whether it was closed.
//!
//! - jetsink does not touch a segment that was closed properly.
//! - Every other segment is repaired: its data and its index are made to agree, and synced.
//! - A segment that is missing was moved away by an operator. Its messages stay known.
//! - No file is removed or replaced because of its name alone.

pub(super) mod orphans;
pub(super) mod segment;
pub(super) mod unindexed;

use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure, parallel_map, with_parents};
use rustix::io::Errno;

use super::compress::ClosedSegment;
use super::dedup::{DedupIndex, SegmentKey, index_name};
use super::index::{Cut, Header};
use super::index_reader::open_index;
use super::indexed::{LoadedIndex, Offsets};
use super::recovery::orphans::move_to_orphans;
use super::recovery::segment::{RecoveredSegment, UnfinishedSegment};
use super::recovery::unindexed::Indexes;
use super::segment::{final_name, open_name};

/// What was found and repaired.
#[derive(Debug, Default)]
pub(super) struct Recovered {
    pub(super) dedup: DedupIndex,
    /// Segments that can take more records.
    pub(super) open: Vec<OpenSegment>,
    /// Closed segments that still have their open names.
    pub(super) pending_renames: Vec<(SegmentKey, ClosedSegment)>,
    /// Closed segments that are not compressed.
    pub(super) closed: Vec<ClosedSegment>,
}

/// A segment that can take more records.
#[derive(Debug)]
pub(super) struct OpenSegment {
    pub(super) key: SegmentKey,
    pub(super) stem: String,
    pub(super) partition: Arc<str>,
    pub(super) created_at: Timestamp,
    pub(super) ends: Offsets,
}

/// Repairs a directory and loads the identities of its messages.
pub(super) struct Repair<'a> {
    pub(super) base_dir: &'a Arc<DirectoryHandle>,
    pub(super) state_dir: &'a DirectoryHandle,
    /// The name of the stream if the segments contain full records; `None` for bare payloads.
    pub(super) full_record_stream: Option<&'a str>,
    /// How many levels of directories hold segments.
    pub(super) depth: usize,
    recovered: Recovered,
}

/// The state of a segment after its repair. `index_end` is the end of the good part of its index.
#[derive(Clone, Copy)]
enum SegmentState {
    /// The segment was empty.
    Empty,
    MovedAway {
        index_end: u64,
    },
    Closed {
        index_end: u64,
        /// Whether the data file has its final name.
        is_final: bool,
    },
    /// The segment can take more records.
    Open(Offsets),
}

impl<'a> Repair<'a> {
    pub(super) fn new(
        base_dir: &'a Arc<DirectoryHandle>,
        state_dir: &'a DirectoryHandle,
        full_record_stream: Option<&'a str>,
        depth: usize,
    ) -> Self {
        Self {
            base_dir,
            state_dir,
            full_record_stream,
            depth,
            recovered: Recovered::default(),
        }
    }

    /// Repairs everything. `is_new`: the directory has no owner, since no sink has used it or an
    /// operator deleted `.jetsink/`.
    pub(super) fn run(mut self, is_new: bool) -> Result<Recovered, FileFailure> {
        let mut indexes = Indexes::default();
        for name in self.state_dir.files()? {
            if name.ends_with(".tmp") {
                self.state_dir.remove(&name)?;
            } else if let Some(stem) = name.strip_suffix(".index") {
                match open_index(self.state_dir, &name)? {
                    Some((header, _)) => drop(indexes.headers.insert(stem.into(), header)),
                    None => drop(indexes.headerless.insert(stem.into())),
                }
            }
        }
        let was_state_deleted =
            is_new && indexes.headers.is_empty() && indexes.headerless.is_empty();
        self.repair_unindexed(&mut indexes, was_state_deleted)?;
        // A cut is the truncation of a segment after a failed write. It may not have reached the
        // disk, so the index header of a later segment records it. The repair repeats each
        // segment's lowest cut; `created_at` tells apart segments with the same name.
        let cuts: Vec<_> = indexes
            .headers
            .values()
            .flat_map(|header| header.cuts.clone())
            .collect();
        let segments: Vec<_> = indexes.headers.iter().collect();
        let results = parallel_map(&segments, |(stem, header)| {
            let segment_cuts = cuts
                .iter()
                .filter(|cut| cut.stem == **stem && cut.created_at == header.created_at);
            self.repair_segment(stem, header, segment_cuts.min_by_key(|cut| cut.index_end))
        });
        for ((stem, header), segment_state) in segments.into_iter().zip(results) {
            self.register_segment(stem, header, segment_state?)?;
        }
        self.state_dir.sync()?;
        self.base_dir.sync()?;
        Ok(self.recovered)
    }

    /// Repairs and syncs one segment; `cut` is where it was truncated after a failed write.
    fn repair_segment(
        &self,
        stem: &str,
        header: &Header,
        cut: Option<&Cut>,
    ) -> Result<SegmentState, FileFailure> {
        let indexed = LoadedIndex::read(self.state_dir, stem, cut.map(|cut| cut.index_end))?;
        let Some(directory) = self.open_partition(&header.partition, indexed.closed)? else {
            return self.handle_missing_file(stem, indexed, cut.is_some());
        };
        let Some(is_final) = self.has_final_name(&directory, stem, &indexed)? else {
            return self.handle_missing_file(stem, indexed, cut.is_some());
        };
        if indexed.closed {
            if indexed.has_gap {
                tracing::warn!(
                    segment = stem,
                    "the index of a segment is damaged: if the server delivers messages of this segment again, jetsink may write them twice"
                );
            }
            return Ok(SegmentState::Closed {
                index_end: indexed.end,
                is_final,
            });
        }
        let (state_dir, full_record_stream) = (self.state_dir, self.full_record_stream);
        let unfinished = UnfinishedSegment {
            state_dir,
            directory: &directory,
            stem,
            is_final,
            cut,
            full_record_stream,
        };
        let repaired = unfinished.repair(indexed)?;
        // The names of the segment and of its directories are perhaps not synced yet. `run` syncs
        // the base directory at the end.
        with_parents(&header.partition)
            .skip(1)
            .try_for_each(|path| self.base_dir.partition(path)?.sync())?;
        Ok(match repaired {
            None => SegmentState::Empty,
            Some(RecoveredSegment { ends, closed: true }) => SegmentState::Closed {
                index_end: ends.index,
                is_final,
            },
            Some(RecoveredSegment {
                ends,
                closed: false,
            }) => SegmentState::Open(ends),
        })
    }

    /// Loads the messages of a repaired segment for deduplication, and lists it by its state.
    fn register_segment(
        &mut self,
        stem: &str,
        header: &Header,
        segment_state: SegmentState,
    ) -> Result<(), FileFailure> {
        let (partition, stem) = (header.partition.as_str().into(), stem.to_owned());
        let mut load = |index_end| {
            self.recovered
                .dedup
                .load_segment(self.state_dir, &stem, index_end)
        };
        match segment_state {
            SegmentState::Empty => {}
            SegmentState::Open(ends) => {
                let key = load(ends.index)?;
                let created_at = header.created_at;
                self.recovered.open.push(OpenSegment {
                    key,
                    stem,
                    partition,
                    created_at,
                    ends,
                });
            }
            SegmentState::Closed {
                index_end,
                is_final: false,
            } => {
                let key = load(index_end)?;
                self.recovered
                    .pending_renames
                    .push((key, ClosedSegment { partition, stem }));
            }
            SegmentState::Closed {
                index_end,
                is_final: true,
            } => {
                let key = load(index_end)?;
                self.recovered.dedup.close_segment(key);
                self.recovered
                    .closed
                    .push(ClosedSegment { partition, stem });
            }
            SegmentState::MovedAway { index_end } => {
                let key = load(index_end)?;
                self.recovered.dedup.close_segment(key);
            }
        }
        Ok(())
    }

    /// Opens the directory of a partition. `None`: an operator moved it away or replaced it with a
    /// link or a file, or it is unreadable and `may_skip_unreadable` is set.
    pub(super) fn open_partition(
        &self,
        partition: &str,
        may_skip_unreadable: bool,
    ) -> Result<Option<Arc<DirectoryHandle>>, FileFailure> {
        match self.base_dir.partition(partition) {
            Ok(directory) => Ok(Some(directory)),
            Err(failure) if failure.is_gone() => Ok(None),
            Err(failure) if may_skip_unreadable && failure.errno() == Some(Errno::ACCESS) => {
                Ok(None)
            }
            Err(failure) => Err(failure),
        }
    }

    /// Whether the segment has its final name; `None` if its file is missing. Both names exist if
    /// an operator made a copy.
    fn has_final_name(
        &self,
        directory: &DirectoryHandle,
        stem: &str,
        indexed: &LoadedIndex,
    ) -> Result<Option<bool>, FileFailure> {
        let open_name = open_name(stem);
        let final_name = final_name(stem);
        let is_open = directory.contains_file(&open_name)?;
        let is_final = directory.contains_file(&final_name)?;
        if !(is_open && is_final) {
            return Ok((is_open || is_final).then_some(is_final));
        }
        let fits = |name: &str| {
            let file = directory.open_to_read(name)?;
            indexed
                .fits(&file)
                .map_err(|cause| FileFailure::new("read", &directory.path().join(name), cause))
        };
        // A file fits if it has the index's last batch, with the right checksum. If both or neither
        // fit, the index decides: a closed segment has the final name.
        let is_final = if indexed.closed {
            fits(&final_name)? || !fits(&open_name)?
        } else {
            !fits(&open_name)? && fits(&final_name)?
        };
        if is_final {
            let path = move_to_orphans(directory, &open_name, self.state_dir)?;
            tracing::warn!(file = %path.display(), "an open segment was a copy of a closed one. jetsink moved the copy to the path that this line names; you can delete it");
        }
        Ok(Some(is_final))
    }

    /// Handles a segment whose data file is missing. Unless it was closed or cut, its last batch
    /// may be incomplete and unacknowledged, so that batch is forgotten.
    fn handle_missing_file(
        &self,
        stem: &str,
        mut indexed: LoadedIndex,
        was_cut: bool,
    ) -> Result<SegmentState, FileFailure> {
        if !indexed.closed && !was_cut {
            indexed.forget_last();
        }
        if indexed.is_empty() {
            self.state_dir.remove(&index_name(stem))?;
            return Ok(SegmentState::Empty);
        }
        Ok(SegmentState::MovedAway {
            index_end: indexed.end,
        })
    }
}
