//! Where an export goes. A file gets its name only when it is complete and synced.

use std::fs::{self, File, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use jetsink_base::input::expand_home;
use tempfile::TempPath;

use super::ExportError;

/// The mode of a new file, before the umask. Headers can have credentials, so others get no access.
const NEW_FILE_MODE: u32 = 0o660;

/// The destination of an export.
#[derive(Debug)]
pub enum ExportTarget {
    /// A pipe, a device, or a file that the caller has opened. What is written stays written.
    Open(File),
    NewFile(PathBuf),
    /// The new file gets the permissions of the old one.
    Replacement(PathBuf, Permissions),
}

/// A hidden file beside the target. It is deleted when this value is dropped.
#[derive(Debug)]
pub(super) struct PartialFile {
    temporary: TempPath,
    path: PathBuf,
    replaces: bool,
}

impl ExportTarget {
    /// Inspects `path` and returns its kind of target. An existing file is an error unless
    /// `may_replace` is set. A named pipe or a device is opened at once, which can block.
    pub fn at(path: &Path, may_replace: bool) -> Result<Self, ExportError> {
        let path = expand_home(path).into_owned();
        let cannot_create = |error| ExportError::Create(path.clone(), error);
        match fs::metadata(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::NewFile(path)),
            Err(error) => Err(cannot_create(error)),
            Ok(existing) if existing.is_dir() => Err(ExportError::Directory(path)),
            Ok(existing) if !existing.is_file() => {
                let opened = File::options().write(true).open(&path);
                opened.map(Self::Open).map_err(cannot_create)
            }
            Ok(existing) if may_replace => {
                // A symbolic link stays, and its file is replaced.
                let resolved = path.canonicalize().map_err(cannot_create)?;
                Ok(Self::Replacement(resolved, existing.permissions()))
            }
            Ok(_) => Err(ExportError::Exists(path)),
        }
    }

    /// Returns the file to write to. For a new or replaced file, that is a temporary file, and the
    /// returned [`PartialFile`] renames it at the end.
    pub(super) fn create(self) -> Result<(File, Option<PartialFile>), ExportError> {
        let (path, old_permissions) = match self {
            Self::Open(file) => return Ok((file, None)),
            Self::NewFile(path) => (path, None),
            Self::Replacement(path, permissions) => (path, Some(permissions)),
        };
        let replaces = old_permissions.is_some();
        let permissions = old_permissions.unwrap_or_else(|| Permissions::from_mode(NEW_FILE_MODE));
        let created = tempfile::Builder::new()
            .prefix(".jetsink-export.")
            .suffix(".partial")
            .permissions(permissions.clone())
            .tempfile_in(directory_of(&path));
        let created = created.map_err(|error| ExportError::Create(path.clone(), error));
        let (file, temporary) = created?.into_parts();
        if replaces {
            // The umask may have narrowed them. Some file systems have no permissions.
            let _best_effort = file.set_permissions(permissions);
        }
        let partial = PartialFile {
            temporary,
            path,
            replaces,
        };
        Ok((file, Some(partial)))
    }
}

impl PartialFile {
    /// Renames the temporary file to the target and syncs the directory. The caller has synced the
    /// data.
    pub(super) fn persist(self) -> Result<(), ExportError> {
        let renamed = if self.replaces {
            self.temporary.persist(&self.path)
        } else {
            self.temporary.persist_noclobber(&self.path)
        };
        match renamed.map_err(|failure| failure.error) {
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                return Err(ExportError::Exists(self.path));
            }
            Err(error) => return Err(ExportError::Create(self.path, error)),
        }
        // The file is whole either way, and some file systems cannot sync a directory.
        let _best_effort =
            File::open(directory_of(&self.path)).and_then(|directory| directory.sync_all());
        Ok(())
    }
}

fn directory_of(path: &Path) -> &Path {
    let parent = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or_else(|| Path::new("."))
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    fn begin(path: &Path, may_replace: bool) -> PartialFile {
        let (mut file, partial) = ExportTarget::at(path, may_replace)
            .unwrap()
            .create()
            .unwrap();
        file.write_all(b"new").unwrap();
        partial.unwrap()
    }

    #[test]
    fn a_file_appears_whole_or_not_at_all_and_replaces_none() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.csv");
        drop(begin(&path, false));
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 0);

        let first = begin(&path, false);
        let second = begin(&path, false);
        assert!(!path.exists());
        first.persist().unwrap();
        assert!(matches!(second.persist(), Err(ExportError::Exists(_))));
        assert!(matches!(
            ExportTarget::at(&path, false),
            Err(ExportError::Exists(_))
        ));
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
    }

    #[test]
    fn a_replacement_keeps_the_link_and_the_permissions() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.csv");
        let link = directory.path().join("latest.csv");
        fs::write(&path, "old").unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        std::os::unix::fs::symlink(&path, &link).unwrap();

        let partial = begin(&link, true);
        assert_eq!(fs::read(&path).unwrap(), b"old");
        partial.persist().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert!(link.is_symlink());
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}
