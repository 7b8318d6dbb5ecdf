//! The repair of a directory at start, before the first write. The run before may have crashed anywhere, and operators move, copy
//! and compress files at any time.
//!
//! - jetsink does not touch a segment that was closed properly.
//! - Every other segment is repaired ([`super::recovery::segment`]).
//! - A segment that is missing was moved away by an operator. Its messages stay known.
//! - No file is removed or replaced because of its name alone.

pub(super) mod orphans;
pub(super) mod segment;
pub(super) mod unindexed;

use std::sync::Arc;

use rustix::io::Errno;

use super::compress::Closed;
use super::dedup::{DedupIndex, SegmentKey, index_name};
use super::index::{Cut, Header};
use super::index_reader::open_index;
use super::indexed::{Ends, Indexed};
use super::recovery::orphans::put_file_aside;
use super::recovery::segment::{RecoveredSegment, Unfinished};
use super::recovery::unindexed::Indexes;
use super::segment::{final_name, open_name};
use crate::base::clock::Timestamp;
use crate::sinks::kit::disk::{FileFailure, Folder, side_by_side, with_parents};

/// What was found and repaired.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) memory: DedupIndex,
    /// Segments that can take more records.
    pub(super) open: Vec<OpenSegment>,
    /// Closed segments that still have their open names.
    pub(super) unnamed: Vec<(SegmentKey, Closed)>,
    /// Closed segments that are not compressed.
    pub(super) closed: Vec<Closed>,
}

/// A segment that can take more records.
#[derive(Debug)]
pub(super) struct OpenSegment {
    pub(super) key: SegmentKey,
    pub(super) stem: String,
    pub(super) partition: Arc<str>,
    pub(super) created_at: Timestamp,
    pub(super) ends: Ends,
}

/// Repairs a directory and loads its memory.
pub(super) struct Repair<'a> {
    pub(super) base: &'a Arc<Folder>,
    pub(super) state: &'a Folder,
    /// The stream whose full records are here; `None` if payloads are.
    pub(super) records_of: Option<&'a str>,
    /// How many levels of folders hold segments.
    pub(super) depth: usize,
    found: Found,
}

/// The state of a segment after its repair. `index_end` is the end of the good part of its index.
#[derive(Clone, Copy)]
enum Fate {
    /// The segment was empty.
    Empty,
    MovedAway {
        index_end: u64,
    },
    Closed {
        index_end: u64,
        is_final: bool,
    },
    /// The segment can take more records.
    Open(Ends),
}

impl<'a> Repair<'a> {
    pub(super) fn new(
        base: &'a Arc<Folder>,
        state: &'a Folder,
        records_of: Option<&'a str>,
        depth: usize,
    ) -> Self {
        Self {
            base,
            state,
            records_of,
            depth,
            found: Found::default(),
        }
    }

    /// Repairs everything. `is_new`: the directory has no owner, since no sink has used it or an operator deleted `.jetsink/`.
    pub(super) fn run(mut self, is_new: bool) -> Result<Found, FileFailure> {
        let mut indexes = Indexes::default();
        for name in self.state.files()? {
            if name.ends_with(".tmp") {
                self.state.remove(&name)?;
            } else if let Some(stem) = name.strip_suffix(".index") {
                match open_index(self.state, &name)? {
                    Some((header, _)) => drop(indexes.headers.insert(stem.into(), header)),
                    None => drop(indexes.void.insert(stem.into())),
                }
            }
        }
        let forget = is_new && indexes.headers.is_empty() && indexes.void.is_empty();
        self.collect_strays(&mut indexes, forget)?;
        let cuts: Vec<_> = indexes
            .headers
            .values()
            .flat_map(|header| header.cuts.clone())
            .collect();
        let segments: Vec<_> = indexes.headers.iter().collect();
        let fates = side_by_side(&segments, |(stem, header)| {
            let of_this = cuts
                .iter()
                .filter(|cut| cut.stem == **stem && cut.created_at == header.created_at);
            self.segment(stem, header, of_this.min_by_key(|cut| cut.index_end))
        });
        for ((stem, header), fate) in segments.into_iter().zip(fates) {
            self.remember(stem, header, fate?)?;
        }
        self.state.sync()?;
        self.base.sync()?;
        Ok(self.found)
    }

    /// Repairs and syncs one segment; `cut` is where it was cut after a failed write.
    fn segment(&self, stem: &str, header: &Header, cut: Option<&Cut>) -> Result<Fate, FileFailure> {
        let indexed = Indexed::read(self.state, stem, cut.map(|cut| cut.index_end))?;
        let Some(folder) = self.folder_of(&header.partition, indexed.closed)? else {
            return self.moved_away(stem, indexed, cut.is_some());
        };
        let Some(is_final) = self.has_final_name(&folder, stem, &indexed)? else {
            return self.moved_away(stem, indexed, cut.is_some());
        };
        if indexed.closed {
            if indexed.has_gap {
                tracing::warn!(
                    segment = stem,
                    "the index of a segment is damaged: if the server delivers messages of this segment again, jetsink may write them twice"
                );
            }
            return Ok(Fate::Closed {
                index_end: indexed.end,
                is_final,
            });
        }
        let (state, records_of) = (self.state, self.records_of);
        let unfinished = Unfinished {
            state,
            folder: &folder,
            stem,
            is_final,
            cut,
            records_of,
        };
        let mended = unfinished.mend(indexed)?;
        // The names of the segment and of its folders are perhaps not synced yet. `run` syncs the base directory at the end.
        with_parents(&header.partition)
            .skip(1)
            .try_for_each(|path| self.base.partition(path)?.sync())?;
        Ok(match mended {
            None => Fate::Empty,
            Some(RecoveredSegment { ends, closed: true }) => Fate::Closed {
                index_end: ends.index,
                is_final,
            },
            Some(RecoveredSegment {
                ends,
                closed: false,
            }) => Fate::Open(ends),
        })
    }

    /// Loads the messages of a segment.
    fn remember(&mut self, stem: &str, header: &Header, fate: Fate) -> Result<(), FileFailure> {
        let (partition, stem) = (header.partition.as_str().into(), stem.to_owned());
        let mut load = |index_end| self.found.memory.load_segment(self.state, &stem, index_end);
        match fate {
            Fate::Empty => {}
            Fate::Open(ends) => {
                let key = load(ends.index)?;
                let created_at = header.created_at;
                self.found.open.push(OpenSegment {
                    key,
                    stem,
                    partition,
                    created_at,
                    ends,
                });
            }
            Fate::Closed {
                index_end,
                is_final: false,
            } => {
                let key = load(index_end)?;
                self.found.unnamed.push((key, Closed { partition, stem }));
            }
            Fate::Closed {
                index_end,
                is_final: true,
            } => {
                let key = load(index_end)?;
                self.found.memory.close_segment(key);
                self.found.closed.push(Closed { partition, stem });
            }
            Fate::MovedAway { index_end } => {
                let key = load(index_end)?;
                self.found.memory.close_segment(key);
            }
        }
        Ok(())
    }

    /// The folder of a partition. `None`: the operator moved it away, or took jetsink's right to read a closed one. A link or
    /// an archive perhaps has its name now.
    pub(super) fn folder_of(
        &self,
        partition: &str,
        closed: bool,
    ) -> Result<Option<Arc<Folder>>, FileFailure> {
        match self.base.partition(partition) {
            Ok(folder) => Ok(Some(folder)),
            Err(failure) if failure.is_gone() => Ok(None),
            Err(failure) if closed && failure.errno() == Some(Errno::ACCESS) => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Whether the segment has its final name; `None` if its file is missing. Both names exist if an operator made a copy.
    fn has_final_name(
        &self,
        folder: &Folder,
        stem: &str,
        indexed: &Indexed,
    ) -> Result<Option<bool>, FileFailure> {
        let names = [open_name(stem), final_name(stem)];
        let [is_open, is_final] = [folder.holds_file(&names[0])?, folder.holds_file(&names[1])?];
        if !(is_open && is_final) {
            return Ok((is_open || is_final).then_some(is_final));
        }
        let fits = |name: &str| {
            let file = folder.open_to_read(name)?;
            indexed
                .fits(&file)
                .map_err(|cause| FileFailure::new("read", &folder.path().join(name), cause))
        };
        let is_final = if indexed.closed {
            fits(&names[1])? || !fits(&names[0])?
        } else {
            !fits(&names[0])? && fits(&names[1])?
        };
        if is_final {
            let path = put_file_aside(folder, &names[0], self.state)?;
            tracing::warn!(file = %path.display(), "an open segment was a copy of a closed one. jetsink moved the copy to the path that this line names; you can delete it");
        }
        Ok(Some(is_final))
    }

    /// A segment without its file. If it was not closed properly, its last batch was perhaps not acknowledged, so jetsink
    /// forgets this batch.
    fn moved_away(
        &self,
        stem: &str,
        mut indexed: Indexed,
        last_is_known: bool,
    ) -> Result<Fate, FileFailure> {
        if !indexed.closed && !last_is_known {
            indexed.forget_last();
        }
        if indexed.is_empty() {
            self.state.remove(&index_name(stem))?;
            return Ok(Fate::Empty);
        }
        Ok(Fate::MovedAway {
            index_end: indexed.end,
        })
    }
}
