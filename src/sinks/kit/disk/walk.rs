//! Walks the directory tree of a sink for audit and restore. They hold no lock, so files can be
//! renamed or removed during the walk.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::ReadBackError;

use super::OutputDirectory;
use super::lock::belongs_to_another;

impl OutputDirectory {
    /// Fails if the directory cannot be read or belongs to another pipeline. An audit of such a
    /// directory would report every message as missing.
    pub fn check_readable(&self, source: &SourceNames) -> Result<(), ReadBackError> {
        fs::read_dir(&self.path).map_err(|cause| cannot_read(&self.path, &cause))?;
        belongs_to_another(self, source).map_or(Ok(()), |refusal| {
            Err(ReadBackError::Refused(refusal.to_string()))
        })
    }
}

/// Calls `visit` for the directory and each directory below it, at any depth: `partition` may have
/// changed. It skips hidden directories and the directories of other pipelines, and follows no link
/// to a directory. Blocks.
pub fn each_directory(
    directory: &OutputDirectory,
    source: &SourceNames,
    visit: &mut dyn FnMut(&Path) -> Result<(), ReadBackError>,
) -> Result<(), ReadBackError> {
    let is_foreign = |path: &Path| {
        let nested = OutputDirectory {
            path: path.to_owned(),
            ..directory.clone()
        };
        belongs_to_another(&nested, source).is_some()
    };
    each_directory_unless(&directory.path, &is_foreign, visit)
}

/// Calls `visit` for `root` and each visible directory below it. A directory for which `is_skipped`
/// holds is left out with all that it contains. Blocks.
pub(crate) fn each_directory_unless(
    root: &Path,
    is_skipped: &dyn Fn(&Path) -> bool,
    visit: &mut dyn FnMut(&Path) -> Result<(), ReadBackError>,
) -> Result<(), ReadBackError> {
    let mut pending: Vec<PathBuf> = vec![root.to_owned()];
    while let Some(directory) = pending.pop() {
        if is_skipped(&directory) {
            continue;
        }
        visit(&directory)?;
        each_entry(&directory, &mut |name, is_directory| {
            // Only root can read this directory at the top of a file system.
            if is_directory && name != "lost+found" {
                pending.push(directory.join(name));
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// Calls `visit` with the name of each visible file in a directory. Blocks.
pub fn each_file(
    directory: &Path,
    visit: &mut dyn FnMut(&str) -> Result<(), ReadBackError>,
) -> Result<(), ReadBackError> {
    each_entry(directory, &mut |name, is_directory| {
        if is_directory { Ok(()) } else { visit(name) }
    })
}

/// Calls `visit` with the name of each visible directory and file, and whether it is a directory.
fn each_entry(
    directory: &Path,
    visit: &mut dyn FnMut(&str, bool) -> Result<(), ReadBackError>,
) -> Result<(), ReadBackError> {
    let failure = |cause| cannot_read(directory, &cause);
    let Some(entries) = unless_gone(fs::read_dir(directory)).map_err(failure)? else {
        return Ok(());
    };
    for entry in entries {
        let entry = entry.map_err(failure)?;
        let name = entry.file_name();
        let Some(name) = name.to_str().filter(|name| !name.starts_with('.')) else {
            continue;
        };
        match unless_gone(entry.file_type()).map_err(failure)? {
            Some(kind) if kind.is_dir() => visit(name, true)?,
            // Opening a pipe would block.
            Some(kind) if !kind.is_file() && !entry.path().is_file() => {}
            // A file that was renamed meanwhile is reported too, so that its reader can follow it.
            Some(_) | None => visit(name, false)?,
        }
    }
    Ok(())
}

/// Turns the error "not found" into `None`.
pub fn unless_gone<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// The error for a file or directory that cannot be read.
pub fn cannot_read(path: &Path, cause: &io::Error) -> ReadBackError {
    let remedy = if cause.kind() == ErrorKind::PermissionDenied {
        "; run the command as the user of the daemon"
    } else {
        ""
    };
    ReadBackError::Unavailable(format!("cannot read {}: {cause}{remedy}", path.display()))
}
