//! Moves data that no segment index accounts for to `.jetsink/orphans/`. The data is not deleted,
//! since it can belong to an operator.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::ops::Range;
use std::path::PathBuf;

use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure, temporary_name};
use rustix::io::Errno;

use crate::compare::has_same_content;
use crate::settings::Compression;

const ORPHANS_DIRECTORY: &str = "orphans";
/// How many files with the same name are kept.
const MAX_COPIES: u32 = 10_000;

/// Moves a file to `.jetsink/orphans/`, syncs the directory and returns the new path.
pub(crate) fn move_to_orphans(
    directory: &DirectoryHandle,
    name: &str,
    state_dir: &DirectoryHandle,
) -> Result<PathBuf, FileFailure> {
    let (orphans, _) = state_dir.open_or_create_subdirectory(ORPHANS_DIRECTORY)?;
    for candidate in candidate_names(name) {
        match directory.rename_new(name, &orphans, &candidate) {
            Err(failure) if failure.errno() == Some(Errno::EXIST) => {}
            Err(failure) if failure.errno() == Some(Errno::XDEV) => {
                let file = directory.open_to_read(name)?;
                let copy =
                    copy_to_orphans(&file, std::slice::from_ref(&(0..u64::MAX)), name, state_dir)?;
                directory.remove(name)?;
                return Ok(copy);
            }
            other => {
                other?;
                orphans.sync()?;
                state_dir.sync()?;
                return Ok(orphans.path().join(candidate));
            }
        }
    }
    Err(FileFailure::new(
        "find a free name like",
        &orphans.path().join(name),
        Errno::EXIST,
    ))
}

/// Copies parts of a file to `.jetsink/orphans/`, syncs the copy and returns its path. A second
/// call changes nothing, since jetsink repeats a start that fails.
pub(crate) fn copy_to_orphans(
    mut file: &File,
    ranges: &[Range<u64>],
    name: &str,
    state_dir: &DirectoryHandle,
) -> Result<PathBuf, FileFailure> {
    let (orphans, _) = state_dir.open_or_create_subdirectory(ORPHANS_DIRECTORY)?;
    let temporary = temporary_name(name);
    orphans.remove(&temporary)?;
    let mut copy = orphans.create(&temporary)?;
    let copied = ranges.iter().try_for_each(|range| {
        file.seek(SeekFrom::Start(range.start))?;
        io::copy(&mut file.take(range.end - range.start), &mut copy).map(|_| ())
    });
    if let Err(cause) = copied.and_then(|()| copy.sync_all()) {
        orphans.remove(&temporary)?;
        return Err(FileFailure::new(
            "write",
            &orphans.path().join(temporary),
            cause,
        ));
    }
    for candidate in candidate_names(name) {
        match orphans.rename_new(&temporary, &orphans, &candidate) {
            Err(failure) if failure.errno() == Some(Errno::EXIST) => {
                let existing = orphans.open_to_read(&candidate)?;
                if !has_same_content(&copy, &existing, Compression::None) {
                    continue;
                }
                orphans.remove(&temporary)?;
            }
            other => other?,
        }
        orphans.sync()?;
        state_dir.sync()?;
        return Ok(orphans.path().join(candidate));
    }
    Err(FileFailure::new(
        "find a free name like",
        &orphans.path().join(name),
        Errno::EXIST,
    ))
}

/// `name`, `name.1`, `name.2`, …
fn candidate_names(name: &str) -> impl Iterator<Item = String> {
    std::iter::once(name.into())
        .chain((1..MAX_COPIES).map(move |number| format!("{name}.{number}")))
}
