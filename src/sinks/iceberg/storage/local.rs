//! Files on a local disk. Every function blocks.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;

use bytes::Bytes;
use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure, temporary_name};
use rustix::fs::Access;
use rustix::io::Errno;
use uuid::Uuid;

pub(super) fn get(path: &Path) -> Result<Bytes, FileFailure> {
    let content = fs::read(path).map_err(|cause| FileFailure::new("read", path, cause))?;
    Ok(content.into())
}

pub(super) fn size(path: &Path) -> Result<u64, FileFailure> {
    let file = fs::metadata(path).map_err(|cause| FileFailure::new("inspect", path, cause))?;
    Ok(file.len())
}

pub(super) fn has_files(directory: &Path, mut endings: Vec<&str>) -> Result<bool, FileFailure> {
    let failure = |cause: io::Error| FileFailure::new("list", directory, cause);
    for entry in fs::read_dir(directory).map_err(failure)? {
        let name = entry.map_err(failure)?.file_name();
        endings.retain(|ending| !name.to_string_lossy().ends_with(ending));
    }
    Ok(endings.is_empty())
}

/// Whether both paths lead to one directory.
pub(super) fn is_same(first: &Path, second: &Path) -> bool {
    let identity = |path: &Path| fs::metadata(path).ok().map(|one| (one.dev(), one.ino()));
    identity(first) == identity(second)
}

pub(super) fn ranges(path: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>, FileFailure> {
    let read = || -> io::Result<Vec<Bytes>> {
        let file = File::open(path)?;
        let size = file.metadata()?.len();
        let parts = ranges.iter().map(|range| read_range(&file, size, range));
        parts.collect()
    };
    read().map_err(|cause| FileFailure::new("read", path, cause))
}

/// The range can come from a damaged footer, so it is checked before memory is allocated for it.
fn read_range(file: &File, size: u64, range: &Range<u64>) -> io::Result<Bytes> {
    let length = range.end.checked_sub(range.start);
    let length = length.filter(|_| range.end <= size);
    let length = length.and_then(|length| usize::try_from(length).ok());
    let mut part = vec![0; length.ok_or(io::ErrorKind::UnexpectedEof)?];
    file.read_exact_at(&mut part, range.start)?;
    Ok(part.into())
}

pub(super) fn put(path: &Path, content: &[u8]) -> Result<(), FileFailure> {
    let name = path.file_name().and_then(|name| name.to_str());
    let Some((parent, name)) = path.parent().zip(name) else {
        return Err(FileFailure::new("create", path, Errno::INVAL));
    };
    let directory = DirectoryHandle::open_base(parent)?;
    // Several daemons can replace the same file at once.
    let temporary = temporary_name(&Uuid::new_v4().to_string());
    let mut file = directory.create(&temporary)?;
    let written = file
        .write_all(content)
        .and_then(|()| file.sync_all())
        .map_err(|cause| FileFailure::new("write", path, cause))
        .and_then(|()| directory.rename(&temporary, &directory, name));
    if let Err(failure) = written {
        // The first failure is the one that explains.
        let _removed = directory.remove(&temporary);
        return Err(failure);
    }
    directory.sync()
}

pub(super) fn delete(path: &Path) -> Result<(), FileFailure> {
    fs::remove_file(path).map_err(|cause| FileFailure::new("remove", path, cause))
}

/// Checks that jetsink may write into this directory, or may create it.
pub(super) fn check_access(directory: &Path) -> Result<(), FileFailure> {
    let existing = directory.ancestors().find(|ancestor| ancestor.exists());
    let existing = existing.unwrap_or(directory);
    let access = if existing.is_dir() {
        rustix::fs::access(existing, Access::WRITE_OK | Access::EXEC_OK)
    } else {
        Err(Errno::NOTDIR)
    };
    access.map_err(|errno| FileFailure::new("write into", existing, errno))
}
