//! Repairs segments without a usable index: jetsink died during their first batch, or an operator
//! removed the index. A segment is the data file `STEM.ndjson`, with the suffix `.open` until it is
//! closed. Its index is `.jetsink/STEM.index`.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::FileExt as _;

use jetsink_base::clock::Timestamp;
use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure};
use rustix::io::Errno;

use crate::dedup::index_name;
use crate::index::Header;
use crate::lines::{Lines, whole_lines_end};
use crate::recovery::Repair;
use crate::recovery::orphans::move_to_orphans;
use crate::segment::{give_final_name, stem_of};

/// The indexes of a directory.
#[derive(Debug, Default)]
pub(crate) struct Indexes {
    /// The header of each usable index, by the stem of its segment.
    pub(crate) headers: BTreeMap<String, Header>,
    /// The stems of the indexes without a complete header, which cannot be used.
    pub(crate) headerless: BTreeSet<String>,
}

impl Repair<'_> {
    /// Gives every open segment an index, or moves it to `.jetsink/orphans/`. If an operator
    /// deleted `.jetsink/`, it closes these segments instead.
    pub(crate) fn repair_unindexed(
        &self,
        indexes: &mut Indexes,
        was_state_deleted: bool,
    ) -> Result<(), FileFailure> {
        self.repair_unindexed_in(self.base_dir, "", indexes, was_state_deleted)?;
        for partition in self.base_dir.partitions(self.depth)? {
            if let Some(directory) = self.open_partition(&partition, true)? {
                self.repair_unindexed_in(&directory, &partition, indexes, was_state_deleted)?;
            }
        }
        for stem in std::mem::take(&mut indexes.headerless) {
            self.discard_index(&stem)?;
        }
        Ok(())
    }

    fn repair_unindexed_in(
        &self,
        directory: &DirectoryHandle,
        partition: &str,
        indexes: &mut Indexes,
        was_state_deleted: bool,
    ) -> Result<(), FileFailure> {
        for name in directory.clean_and_list_files()? {
            let stem = match (name.strip_suffix(".open").and_then(stem_of), stem_of(&name)) {
                (Some(stem), _) => stem,
                // A closed segment needs repair only if its index is damaged. Without any index it
                // is old, and jetsink has forgotten its messages.
                (None, Some(stem)) if indexes.headerless.contains(stem) => stem,
                _ => continue,
            };
            if indexes.headers.contains_key(stem) {
                continue;
            }
            if was_state_deleted {
                close_at_last_line(directory, &name, stem)?;
            } else if self.can_rebuild_index(directory, &name, indexes.headerless.contains(stem))? {
                // Each full record names its message, so `repair` can fill a new index.
                let header = Header {
                    created_at: Timestamp(0),
                    partition: partition.into(),
                    cuts: Vec::new(),
                };
                self.create_index(stem, &header)?;
                indexes.headerless.remove(stem);
                indexes.headers.insert(stem.into(), header);
            } else if name.ends_with(".open") && !remove_if_empty(directory, &name)? {
                let file = move_to_orphans(directory, &name, self.state_dir)?;
                tracing::warn!(
                    file = %file.display(),
                    "an open segment had no index, and jetsink moved it to the path that this line \
                     names. If the daemon crashed right after creating the segment, none of its \
                     messages was acknowledged. If somebody removed the index, move the segment \
                     back and remove `.open` from its name"
                );
            }
        }
        Ok(())
    }

    /// Whether an index can be rebuilt from the file, which needs full records. If a partial index
    /// exists, the file can be empty after an early crash.
    fn can_rebuild_index(
        &self,
        directory: &DirectoryHandle,
        name: &str,
        has_partial_index: bool,
    ) -> Result<bool, FileFailure> {
        let Some(stream) = self.full_record_stream else {
            return Ok(false);
        };
        let file = directory.open_to_read(name)?;
        let failure = |cause| FileFailure::new("read", &directory.path().join(name), cause);
        let length = file.metadata().map_err(failure)?.len();
        Ok(has_partial_index
            || Lines::read(&file, 0..length, stream)
                .map_err(failure)?
                .records
                > 0)
    }

    fn create_index(&self, stem: &str, header: &Header) -> Result<(), FileFailure> {
        let name = index_name(stem);
        self.state_dir.remove(&name)?;
        let index = self.state_dir.create(&name)?;
        let mut bytes = Vec::new();
        header.encode(&mut bytes);
        index
            .write_all_at(&bytes, 0)
            .map_err(|cause| FileFailure::new("write", &self.state_dir.path().join(&name), cause))
    }

    /// Moves an index without a header to `.jetsink/orphans/`, where a person can examine it.
    fn discard_index(&self, stem: &str) -> Result<(), FileFailure> {
        let name = index_name(stem);
        if remove_if_empty(self.state_dir, &name)? {
            return Ok(());
        }
        let file = move_to_orphans(self.state_dir, &name, self.state_dir)?;
        tracing::warn!(
            file = %file.display(),
            "jetsink moved a damaged index away; it will write messages of this segment twice if the server delivers them again"
        );
        Ok(())
    }
}

/// Removes an empty file. Returns whether it was empty.
fn remove_if_empty(directory: &DirectoryHandle, name: &str) -> Result<bool, FileFailure> {
    let file = directory.open_to_read(name)?;
    let length = file
        .metadata()
        .map_err(|cause| FileFailure::new("inspect", &directory.path().join(name), cause))?
        .len();
    if length == 0 {
        directory.remove(name)?;
    }
    Ok(length == 0)
}

/// Closes a segment after `.jetsink/` was deleted. Its whole lines are kept.
fn close_at_last_line(
    directory: &DirectoryHandle,
    name: &str,
    stem: &str,
) -> Result<(), FileFailure> {
    let path = directory.path().join(name);
    let failure = |cause| FileFailure::new("repair", &path, cause);
    let file = directory.open(name)?;
    let length = file.metadata().map_err(failure)?.len();
    let end = whole_lines_end(&file).map_err(failure)?;
    tracing::warn!(segment = %path.display(), bytes = length - end, "a segment has no index any more: jetsink cuts off its last line if that is incomplete, and closes the segment");
    if end == 0 {
        return directory.remove(name);
    }
    file.set_len(end).map_err(failure)?;
    file.sync_all().map_err(failure)?;
    match give_final_name(directory, stem) {
        Err(failure) if failure.errno() == Some(Errno::EXIST) => {
            tracing::warn!(%failure, "another file has the final name of a segment, so the segment stays `.open`. Move the other file away and rename the segment before the next start");
            Ok(())
        }
        other => other,
    }
}
