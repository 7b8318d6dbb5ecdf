//! Lists the files below a local directory, one subdirectory at a time. Hidden names, links and the
//! directories of other pipelines are left out.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;

use chrono::DateTime;
use jetsink_sinks_kit::disk::walk::unless_gone;
use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure, STATE_DIRECTORY};
use object_store::ObjectMeta;
use object_store::path::Path;
use rustix::io::Errno;

use super::sync_names;

/// A listing in progress.
pub(super) struct Listing {
    base_dir: Arc<DirectoryHandle>,
    start: Path,
    /// Only the paths that sort after this one are listed.
    offset: Path,
    /// The directories that remain to be read, the next one last.
    pending: Vec<Path>,
    /// Whether the names of the listed files are synced. The sink acknowledges the messages that
    /// it finds, and their writer may have been killed between its rename and its sync.
    syncs: bool,
}

impl Listing {
    pub(super) fn new(
        base_dir: Arc<DirectoryHandle>,
        start: Path,
        offset: Path,
        syncs: bool,
    ) -> Self {
        Self {
            base_dir,
            pending: vec![start.clone()],
            start,
            offset,
            syncs,
        }
    }

    /// The files of the next directory that has any; `None` at the end. Blocks.
    pub(super) fn next_page(&mut self) -> Result<Option<Vec<ObjectMeta>>, FileFailure> {
        while let Some(path) = self.pending.pop() {
            let directory = match self.base_dir.partition(path.as_ref()) {
                Err(failure) if failure.errno() == Some(Errno::NOENT) => continue,
                opened => opened?,
            };
            if path != self.start && directory.contains(STATE_DIRECTORY)? {
                continue;
            }
            self.queue_subdirectories(&directory, &path)?;
            let files = self.files(&directory, &path)?;
            if files.is_empty() {
                continue;
            }
            if self.syncs {
                sync_names(&self.base_dir, path.as_ref())?;
            }
            return Ok(Some(files));
        }
        Ok(None)
    }

    fn queue_subdirectories(
        &mut self,
        directory: &DirectoryHandle,
        path: &Path,
    ) -> Result<(), FileFailure> {
        let mut names = directory.subdirectory_names()?;
        // Only root can read this directory at the top of a file system.
        names.retain(|name| !path.is_root() || name != "lost+found");
        let mut paths = sorted_paths(path, &names);
        paths.retain(|path| can_have_files_after(path, &self.offset));
        self.pending.extend(paths.into_iter().rev());
        Ok(())
    }

    fn files(
        &self,
        directory: &DirectoryHandle,
        path: &Path,
    ) -> Result<Vec<ObjectMeta>, FileFailure> {
        let mut locations = sorted_paths(path, &directory.files()?);
        locations.retain(|location| *location > self.offset);
        let mut files = Vec::new();
        for location in locations {
            let file = directory
                .path()
                .join(location.filename().unwrap_or_default());
            let metadata = unless_gone(fs::symlink_metadata(&file))
                .map_err(|cause| FileFailure::new("inspect", &file, cause))?;
            files.extend(metadata.map(|metadata| object_meta(location, &metadata)));
        }
        Ok(files)
    }
}

/// Lets a search for recent messages skip the directories of earlier years.
fn can_have_files_after(directory: &Path, offset: &Path) -> bool {
    let prefix = format!("{directory}/");
    let offset: &str = offset.as_ref();
    offset < prefix.as_str() || offset.starts_with(&prefix)
}

/// The paths of the visible names in a directory. jetsink writes no name that a path cannot have.
fn sorted_paths(directory: &Path, names: &[String]) -> Vec<Path> {
    let visible = names.iter().filter(|name| !name.starts_with('.'));
    let mut paths: Vec<_> = visible
        .filter_map(|name| Path::parse(format!("{directory}/{name}")).ok())
        .collect();
    paths.sort_unstable();
    paths
}

pub(super) fn object_meta(location: Path, file: &Metadata) -> ObjectMeta {
    ObjectMeta {
        location,
        last_modified: DateTime::from_timestamp(file.mtime(), 0).unwrap_or_default(),
        size: file.len(),
        e_tag: None,
        version: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_directories_wholly_before_the_offset_are_skipped() {
        let offset = Path::from("dt=2/hour=5");
        for (directory, expected) in [
            ("dt=1", false),
            ("dt=2", true),
            ("dt=2/hour=4", false),
            ("dt=2/hour=5", true),
            ("dt=3", true),
        ] {
            let directory = Path::from(directory);
            assert_eq!(can_have_files_after(&directory, &offset), expected);
            assert!(can_have_files_after(&directory, &Path::default()));
        }
    }
}
