//! A handle of an open directory, through which the sinks access their files. The base directory is
//! the configured one, and a partition is a directory below it.
//!
//! Names are made from subjects, and other users can create links. So every file is opened relative
//! to an open directory, by a name without slashes and without following symbolic links. Nothing
//! outside the base directory can be reached.

use std::fs::File;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{self, AtFlags, Dir, FileType, FlockOperation, Mode, OFlags, RenameFlags};
use rustix::io::Errno;

use super::error::FileFailure;
use super::unnamed;

const FILE_MODE: Mode = Mode::from_raw_mode(0o640);
const DIRECTORY_MODE: Mode = Mode::from_raw_mode(0o750);
const TEMPORARY_PREFIX: &str = ".jetsink-";
const TEMPORARY_SUFFIX: &str = ".tmp";
const DIRECTORY_FLAGS: OFlags = OFlags::RDONLY
    .union(OFlags::DIRECTORY)
    .union(OFlags::CLOEXEC);
/// With `NONBLOCK` a named pipe cannot block the open. It has no effect on regular files.
const FILE_FLAGS: OFlags = OFlags::NOFOLLOW
    .union(OFlags::CLOEXEC)
    .union(OFlags::NONBLOCK);

/// Runs `open`, and gives the file the mode of an archive if `open` has created it. Creating the
/// file beforehand is not safe for SQLite, because closing a file drops the locks of the process.
pub fn with_archive_mode<T>(file: &Path, open: impl FnOnce() -> T) -> T {
    let is_new = !file.exists();
    let opened = open();
    if is_new && let Ok(created) = fs::stat(file) {
        // Only a file system without modes refuses this to the owner.
        let _unsupported = fs::chmod(file, Mode::from_raw_mode(created.st_mode) & FILE_MODE);
    }
    opened
}

/// The name of an unfinished file. It is hidden from readers, and the next start removes it.
pub fn temporary_name(name: &str) -> String {
    format!("{TEMPORARY_PREFIX}{name}{TEMPORARY_SUFFIX}")
}

/// Returns the relative paths from the base directory down to a partition. For `a/b` these are the
/// empty path, `a` and `a/b`.
pub fn with_parents(path: &str) -> impl Iterator<Item = &str> {
    let parents = path
        .match_indices('/')
        .filter_map(|(end, _)| path.get(..end));
    std::iter::once("")
        .chain(parents)
        .chain(std::iter::once(path))
}

/// A directory that is held open.
#[derive(Debug)]
pub struct DirectoryHandle {
    fd: File,
    path: PathBuf,
}

/// Identifies a file or directory, whatever its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Inode {
    device: fs::Dev,
    number: u64,
}

impl DirectoryHandle {
    /// Opens the base directory, and creates it if it is missing. Its path can contain links.
    pub fn open_base(path: &Path) -> Result<Self, FileFailure> {
        let absolute =
            std::path::absolute(path).map_err(|cause| FileFailure::new("resolve", path, cause))?;
        let missing: Vec<&Path> = absolute
            .ancestors()
            .take_while(|ancestor| !ancestor.exists())
            .collect();
        for directory in missing.into_iter().rev() {
            match fs::mkdir(directory, DIRECTORY_MODE) {
                Ok(()) | Err(Errno::EXIST) => {}
                Err(errno) => return Err(FileFailure::new("create", directory, errno)),
            }
            if let Some(parent) = directory.parent() {
                Self::open_path(parent)?.sync()?;
            }
        }
        Self::open_path(&absolute)
    }

    /// Like [`DirectoryHandle::open_base`], but fails if the directory is missing.
    pub fn open_path(path: &Path) -> Result<Self, FileFailure> {
        let fd = fs::open(path, DIRECTORY_FLAGS, Mode::empty())
            .map_err(|errno| FileFailure::new("open", path, errno))?;
        Ok(Self {
            fd: fd.into(),
            path: path.into(),
        })
    }

    /// Locks the directory while this value keeps it open. Returns false if another process has the
    /// lock.
    pub(crate) fn lock(&self) -> Result<bool, FileFailure> {
        match fs::flock(&self.fd, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(true),
            Err(Errno::WOULDBLOCK) => Ok(false),
            Err(errno) => Err(FileFailure::new("lock", &self.path, errno)),
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Opens the directory `name` in this one.
    pub(crate) fn subdirectory(&self, name: &str) -> Result<Self, FileFailure> {
        let fd = fs::openat(
            &self.fd,
            name,
            DIRECTORY_FLAGS | OFlags::NOFOLLOW,
            Mode::empty(),
        )
        .map_err(|errno| self.failure("open", name, errno))?;
        Ok(Self {
            fd: fd.into(),
            path: self.path.join(name),
        })
    }

    /// Opens or creates the directory `name`. Returns true if it is new; then the caller must sync
    /// this directory.
    pub fn open_or_create_subdirectory(&self, name: &str) -> Result<(Self, bool), FileFailure> {
        let is_created = match fs::mkdirat(&self.fd, name, DIRECTORY_MODE) {
            Ok(()) => true,
            Err(Errno::EXIST) => false,
            Err(errno) => return Err(self.failure("create", name, errno)),
        };
        Ok((self.subdirectory(name)?, is_created))
    }

    /// Opens the directory at a relative path such as `a/b`. An empty path means this directory.
    pub fn partition(self: &Arc<Self>, path: &str) -> Result<Arc<Self>, FileFailure> {
        let mut names = path.split('/').filter(|name| !name.is_empty());
        names.try_fold(Arc::clone(self), |directory, name| {
            directory.subdirectory(name).map(Arc::new)
        })
    }

    /// Like [`DirectoryHandle::partition`], but creates missing directories, up to
    /// `max_directories` in one directory. Returns true if a directory is new. Then the caller must
    /// sync the directories of [`with_parents`].
    pub fn open_or_create_partition(
        self: &Arc<Self>,
        path: &str,
        max_directories: usize,
    ) -> Result<(Arc<Self>, bool), FileFailure> {
        let (mut directory, mut is_new) = (Arc::clone(self), false);
        for name in path.split('/').filter(|name| !name.is_empty()) {
            let next = match directory.subdirectory(name) {
                Err(failure) if failure.errno() == Some(Errno::NOENT) => {
                    if max_directories < usize::MAX
                        && directory.subdirectory_names()?.len() >= max_directories
                    {
                        return Err(directory.failure("create", name, Errno::MLINK));
                    }
                    is_new = true;
                    directory.open_or_create_subdirectory(name)?.0
                }
                found => found?,
            };
            directory = Arc::new(next);
        }
        Ok((directory, is_new))
    }

    /// Like [`DirectoryHandle::open_or_create_partition`], but also syncs the names of new
    /// directories.
    pub fn ensure_synced_partition(
        self: &Arc<Self>,
        path: &str,
        max_directories: usize,
    ) -> Result<Arc<Self>, FileFailure> {
        let (directory, is_new) = self.open_or_create_partition(path, max_directories)?;
        if is_new {
            with_parents(path).try_for_each(|path| self.partition(path)?.sync())?;
        }
        Ok(directory)
    }

    /// The paths of the directories below this one, down to `depth` levels.
    pub fn partitions(&self, depth: usize) -> Result<Vec<String>, FileFailure> {
        let mut found = Vec::new();
        for name in self.subdirectory_names()? {
            if depth > 1 {
                let inner = match self.subdirectory(&name) {
                    // The operator moved the directory away, or took jetsink's right to read it.
                    Err(failure) if failure.is_gone() || failure.errno() == Some(Errno::ACCESS) => {
                        Vec::new()
                    }
                    directory => directory?.partitions(depth - 1)?,
                };
                found.extend(inner.into_iter().map(|path| format!("{name}/{path}")));
            }
            found.push(name);
        }
        Ok(found)
    }

    /// Creates a file. Fails if the name exists.
    pub fn create(&self, name: &str) -> Result<File, FileFailure> {
        let flags = FILE_FLAGS | OFlags::CREATE | OFlags::EXCL | OFlags::RDWR;
        fs::openat(&self.fd, name, flags, FILE_MODE)
            .map(File::from)
            .map_err(|errno| self.failure("create", name, errno))
    }

    /// Creates a file that nobody can see until it is [linked](Self::link) as `name`. Returns `None`
    /// if the system has no such files.
    pub fn create_unnamed(&self, name: &str) -> Result<Option<File>, FileFailure> {
        match unnamed::create(&self.fd, FILE_MODE) {
            Ok(file) => Ok(Some(file)),
            Err(Errno::OPNOTSUPP | Errno::ISDIR | Errno::INVAL) => Ok(None),
            Err(errno) => Err(self.failure("create", name, errno)),
        }
    }

    /// Gives an unnamed file a name. Fails if the name exists.
    pub fn link(&self, file: &File, name: &str) -> Result<(), FileFailure> {
        unnamed::link(file, &self.fd, name).map_err(|errno| self.failure("create", name, errno))
    }

    /// Opens a regular file to read and write.
    pub fn open(&self, name: &str) -> Result<File, FileFailure> {
        self.open_regular(name, OFlags::RDWR)
    }

    /// Opens a regular file to read.
    pub fn open_to_read(&self, name: &str) -> Result<File, FileFailure> {
        self.open_regular(name, OFlags::RDONLY)
    }

    /// Opens a regular file to read. Creates it if it is missing.
    pub fn open_or_create(&self, name: &str) -> Result<File, FileFailure> {
        self.open_regular(name, OFlags::RDONLY | OFlags::CREATE)
    }

    fn open_regular(&self, name: &str, flags: OFlags) -> Result<File, FileFailure> {
        let file = fs::openat(&self.fd, name, FILE_FLAGS | flags, FILE_MODE)
            .map_err(|errno| self.failure("open", name, errno))?;
        let stat = fs::fstat(&file).map_err(|errno| self.failure("inspect", name, errno))?;
        if FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile {
            Ok(File::from(file))
        } else {
            Err(self.failure("use as a regular file", name, Errno::LOOP))
        }
    }

    /// Whether anything has this name.
    pub fn contains(&self, name: &str) -> Result<bool, FileFailure> {
        match fs::statat(&self.fd, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(_) => Ok(true),
            Err(Errno::NOENT) => Ok(false),
            Err(errno) => Err(self.failure("inspect", name, errno)),
        }
    }

    /// Whether anything has one of these names.
    pub fn contains_any(
        &self,
        names: impl IntoIterator<Item = String>,
    ) -> Result<bool, FileFailure> {
        names
            .into_iter()
            .try_fold(false, |any, name| Ok(any || self.contains(&name)?))
    }

    /// Whether a regular file has this name. Links and pipes do not count.
    pub fn contains_file(&self, name: &str) -> Result<bool, FileFailure> {
        match fs::statat(&self.fd, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(stat) => Ok(FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile),
            Err(Errno::NOENT) => Ok(false),
            Err(errno) => Err(self.failure("inspect", name, errno)),
        }
    }

    pub fn rename(&self, from: &str, target: &Self, to: &str) -> Result<(), FileFailure> {
        fs::renameat(&self.fd, from, &target.fd, to)
            .map_err(|errno| self.failure("rename", from, errno))
    }

    /// Like [`DirectoryHandle::rename`], but fails if the new name exists.
    pub fn rename_new(&self, from: &str, target: &Self, to: &str) -> Result<(), FileFailure> {
        match fs::renameat_with(&self.fd, from, &target.fd, to, RenameFlags::NOREPLACE) {
            // Some file systems cannot check the new name and rename in one step. jetsink then uses
            // two steps.
            Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) if !target.contains(to)? => {
                self.rename(from, target, to)
            }
            Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => {
                Err(self.failure("rename", from, Errno::EXIST))
            }
            other => other.map_err(|errno| self.failure("rename", from, errno)),
        }
    }

    /// Removes a file. A missing file is no error.
    pub fn remove(&self, name: &str) -> Result<(), FileFailure> {
        match fs::unlinkat(&self.fd, name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(errno) => Err(self.failure("remove", name, errno)),
        }
    }

    /// Sets the times of a file to now. A missing file is no error.
    pub(super) fn touch(&self, name: &str) -> Result<(), FileFailure> {
        let now = fs::Timespec {
            tv_sec: 0,
            tv_nsec: fs::UTIME_NOW,
        };
        let times = fs::Timestamps {
            last_access: now,
            last_modification: now,
        };
        match fs::utimensat(&self.fd, name, &times, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(errno) => Err(self.failure("touch", name, errno)),
        }
    }

    /// Removes unfinished files of an earlier run. Returns the names of the other regular files.
    pub fn clean_and_list_files(&self) -> Result<Vec<String>, FileFailure> {
        let mut names = self.files()?;
        for name in names.extract_if(.., |name| {
            name.starts_with(TEMPORARY_PREFIX) && name.ends_with(TEMPORARY_SUFFIX)
        }) {
            self.remove(&name)?;
        }
        Ok(names)
    }

    /// Syncs the directory's entries, so that new and renamed files survive a power cut.
    pub fn sync(&self) -> Result<(), FileFailure> {
        // On macOS a plain `fsync` leaves the data in the drive's cache; `sync_all` flushes it.
        self.fd
            .sync_all()
            .map_err(|cause| FileFailure::new("sync", &self.path, cause))
    }

    /// Lists the names of the regular files in this directory.
    pub fn files(&self) -> Result<Vec<String>, FileFailure> {
        self.list(FileType::RegularFile)
    }

    /// Lists the names of the subdirectories that are not hidden.
    pub fn subdirectory_names(&self) -> Result<Vec<String>, FileFailure> {
        let mut names = self.list(FileType::Directory)?;
        names.retain(|name| !name.starts_with('.'));
        Ok(names)
    }

    /// Lists the names of the entries of one type. jetsink writes only UTF-8 names, so other names
    /// are left out.
    fn list(&self, wanted: FileType) -> Result<Vec<String>, FileFailure> {
        let failure = |errno| FileFailure::new("list", &self.path, errno);
        let mut names = Vec::new();
        for entry in Dir::read_from(&self.fd).map_err(failure)? {
            let entry = entry.map_err(failure)?;
            let Ok(name) = entry.file_name().to_str() else {
                continue;
            };
            let mut kind = entry.file_type();
            if kind == FileType::Unknown {
                let stat =
                    fs::statat(&self.fd, name, AtFlags::SYMLINK_NOFOLLOW).map_err(failure)?;
                kind = FileType::from_raw_mode(stat.st_mode);
            }
            if kind == wanted {
                names.push(name.into());
            }
        }
        Ok(names)
    }

    /// Whether both directories are on one file system.
    pub fn is_on_same_file_system(&self, other: &Self) -> Result<bool, FileFailure> {
        let device = |directory: &Self| {
            let stat = fs::fstat(&directory.fd)
                .map_err(|errno| FileFailure::new("inspect", &directory.path, errno))?;
            Ok::<_, FileFailure>(inode(&stat).device)
        };
        Ok(device(self)? == device(other)?)
    }

    /// Fails if the path leads to another directory now.
    pub fn check_not_moved(&self) -> Result<(), FileFailure> {
        let opened =
            fs::fstat(&self.fd).map_err(|errno| FileFailure::new("inspect", &self.path, errno))?;
        let found =
            fs::stat(&self.path).map_err(|errno| FileFailure::new("find", &self.path, errno))?;
        let (opened, found) = (inode(&opened), inode(&found));
        if opened == found {
            return Ok(());
        }
        let same_disk = opened.device == found.device;
        let operation = if same_disk {
            "find the same directory at"
        } else {
            "find the same disk at"
        };
        Err(FileFailure::new(operation, &self.path, Errno::STALE))
    }

    /// Whether the name still leads to this open file.
    pub fn is_same_file(&self, name: &str, file: &File) -> bool {
        match (
            fs::fstat(file),
            fs::statat(&self.fd, name, AtFlags::SYMLINK_NOFOLLOW),
        ) {
            (Ok(opened), Ok(found)) => inode(&opened) == inode(&found),
            _ => false,
        }
    }

    /// Whether somebody deleted the open file while it had this name. False if somebody renamed the
    /// file first: jetsink adds nothing to a renamed file, so no record is missing in a copy of it.
    pub fn was_deleted_as(&self, name: &Path, file: &File) -> bool {
        if !fs::fstat(file).is_ok_and(|stat| stat.st_nlink == 0) {
            return false;
        }
        match (last_path(&self.fd), last_path(file)) {
            (Ok(directory), Ok(last)) => {
                let expected = directory.join(name);
                last.as_os_str().as_bytes().strip_suffix(DELETED_SUFFIX)
                    == Some(expected.as_os_str().as_bytes())
            }
            // The path is unknown. Assuming a deletion is safe: the caller then writes the records
            // again.
            _ => true,
        }
    }

    fn failure(&self, operation: &'static str, name: &str, errno: Errno) -> FileFailure {
        FileFailure::new(operation, &self.path.join(name), errno)
    }
}

const fn inode(stat: &fs::Stat) -> Inode {
    Inode {
        device: stat.st_dev,
        number: stat.st_ino,
    }
}

/// What [`last_path`] appends to the path of a deleted file.
const DELETED_SUFFIX: &[u8] = if cfg!(target_os = "macos") {
    b""
} else {
    b" (deleted)"
};

/// Asks the kernel for the path of an open file, which it still knows after a deletion.
#[cfg(not(target_os = "macos"))]
fn last_path(file: &File) -> std::io::Result<PathBuf> {
    use std::os::fd::AsRawFd as _;
    std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

#[cfg(target_os = "macos")]
fn last_path(file: &File) -> std::io::Result<PathBuf> {
    Ok(std::ffi::OsStr::from_bytes(fs::getpath(file)?.as_bytes()).into())
}
