//! Segments without a usable index: jetsink died during the first batch, or an operator removed the index.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::FileExt as _;

use rustix::io::Errno;

use crate::base::clock::Timestamp;
use crate::sinks::file::dedup::index_name;
use crate::sinks::file::index::Header;
use crate::sinks::file::lines::{Lines, whole_lines_end};
use crate::sinks::file::recovery::Repair;
use crate::sinks::file::recovery::orphans::put_file_aside;
use crate::sinks::file::segment::{give_final_name, stem_of};
use crate::sinks::kit::disk::{FileFailure, Folder};

/// The indexes of a directory.
#[derive(Debug, Default)]
pub(in crate::sinks::file) struct Indexes {
    pub(in crate::sinks::file) headers: BTreeMap<String, Header>,
    /// Indexes without a complete header. jetsink cannot use them.
    pub(in crate::sinks::file) void: BTreeSet<String>,
}

impl Repair<'_> {
    /// Gives every open segment an index, or moves it to `.jetsink/orphans/`. `forget`: an operator deleted `.jetsink/`.
    pub(in crate::sinks::file) fn collect_strays(
        &self,
        indexes: &mut Indexes,
        forget: bool,
    ) -> Result<(), FileFailure> {
        self.strays_in(self.base, "", indexes, forget)?;
        for partition in self.base.partitions(self.depth)? {
            if let Some(folder) = self.folder_of(&partition, true)? {
                self.strays_in(&folder, &partition, indexes, forget)?;
            }
        }
        for stem in std::mem::take(&mut indexes.void) {
            self.drop_index(&stem)?;
        }
        Ok(())
    }

    fn strays_in(
        &self,
        folder: &Folder,
        partition: &str,
        indexes: &mut Indexes,
        forget: bool,
    ) -> Result<(), FileFailure> {
        for name in folder.finished_files()? {
            let stem = match (name.strip_suffix(".open").and_then(stem_of), stem_of(&name)) {
                (Some(stem), _) => stem,
                // Only if the index is damaged. A closed segment without any index is old, and jetsink has forgotten its
                // messages.
                (None, Some(stem)) if indexes.void.contains(stem) => stem,
                _ => continue,
            };
            if indexes.headers.contains_key(stem) {
                continue;
            }
            if forget {
                close_at_last_line(folder, &name, stem)?;
            } else if self.has_records(folder, &name, indexes.void.contains(stem))? {
                // Each full record names its message, so `mend` can fill a new index.
                let header = Header {
                    created_at: Timestamp(0),
                    partition: partition.into(),
                    cuts: Vec::new(),
                };
                self.begin_index(stem, &header)?;
                indexes.void.remove(stem);
                indexes.headers.insert(stem.into(), header);
            } else if name.ends_with(".open") && !remove_empty(folder, &name)? {
                let file = put_file_aside(folder, &name, self.state)?;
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

    /// Whether jetsink can make an index from the file. If the index was begun, the file can be empty after an early crash.
    fn has_records(
        &self,
        folder: &Folder,
        name: &str,
        was_begun: bool,
    ) -> Result<bool, FileFailure> {
        let Some(stream) = self.records_of else {
            return Ok(false);
        };
        let file = folder.open_to_read(name)?;
        let failure = |cause| FileFailure::new("read", &folder.path().join(name), cause);
        let length = file.metadata().map_err(failure)?.len();
        Ok(was_begun
            || Lines::read(&file, 0..length, stream)
                .map_err(failure)?
                .records
                > 0)
    }

    fn begin_index(&self, stem: &str, header: &Header) -> Result<(), FileFailure> {
        let name = index_name(stem);
        self.state.remove(&name)?;
        let index = self.state.create(&name)?;
        let mut bytes = Vec::new();
        header.encode(&mut bytes);
        index
            .write_all_at(&bytes, 0)
            .map_err(|cause| FileFailure::new("write", &self.state.path().join(&name), cause))
    }

    /// Moves an index without a header to `.jetsink/orphans/`, where a person can examine it.
    fn drop_index(&self, stem: &str) -> Result<(), FileFailure> {
        let name = index_name(stem);
        if remove_empty(self.state, &name)? {
            return Ok(());
        }
        let file = put_file_aside(self.state, &name, self.state)?;
        tracing::warn!(
            file = %file.display(),
            "jetsink moved a damaged index away; it will write messages of this segment twice if the server delivers them again"
        );
        Ok(())
    }
}

/// Removes an empty file. Returns whether it was empty.
fn remove_empty(folder: &Folder, name: &str) -> Result<bool, FileFailure> {
    let file = folder.open_to_read(name)?;
    let length = file
        .metadata()
        .map_err(|cause| FileFailure::new("inspect", &folder.path().join(name), cause))?
        .len();
    if length == 0 {
        folder.remove(name)?;
    }
    Ok(length == 0)
}

/// Closes a segment after `.jetsink/` was deleted. Its whole lines are kept.
fn close_at_last_line(folder: &Folder, name: &str, stem: &str) -> Result<(), FileFailure> {
    let path = folder.path().join(name);
    let failure = |cause| FileFailure::new("repair", &path, cause);
    let file = folder.open(name)?;
    let length = file.metadata().map_err(failure)?.len();
    let end = whole_lines_end(&file).map_err(failure)?;
    tracing::warn!(segment = %path.display(), bytes = length - end, "a segment has no index any more: jetsink cuts off its last line if that is incomplete, and closes the segment");
    if end == 0 {
        return folder.remove(name);
    }
    file.set_len(end).map_err(failure)?;
    file.sync_all().map_err(failure)?;
    match give_final_name(folder, stem) {
        Err(failure) if failure.errno() == Some(Errno::EXIST) => {
            tracing::warn!(%failure, "another file has the final name of a segment, so the segment stays `.open`. Move the other file away and rename the segment before the next start");
            Ok(())
        }
        other => other,
    }
}
