//! The file `.jetsink/stream` says which stream feeds a directory. It contains the time at which
//! the stream was created.
//!
//! If the directory was fed by the same stream and the durable is missing, somebody deleted the
//! durable. A new one would deliver every message again, so jetsink does not create it (adr/0012).

use std::ffi::OsStr;
use std::io::Read as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use super::error::FileFailure;
use super::handle::DirectoryHandle;
use super::name::STATE_DIRECTORY;

pub(super) const STREAM_FILE: &str = "stream";
/// jetsink reads no more than this. The number is much shorter.
const MAX_BYTES: u64 = 64;

/// When the stream that fed this directory was created, in nanoseconds since 1970. `None`: no
/// stream has fed the directory, or the file cannot be read.
#[must_use]
pub fn stream_created_at(directory: &Path) -> Option<i64> {
    if !directory.join(STATE_DIRECTORY).is_dir() {
        return None;
    }
    let state_dir = DirectoryHandle::open_base(directory)
        .ok()?
        .subdirectory(STATE_DIRECTORY)
        .ok()?;
    let mut text = String::new();
    state_dir
        .open_to_read(STREAM_FILE)
        .ok()?
        .take(MAX_BYTES)
        .read_to_string(&mut text)
        .ok()?;
    text.trim().parse().ok()
}

/// Whether no durable has fed this directory, and it is missing or contains no visible file.
#[must_use]
pub fn is_unused(directory: &Path) -> bool {
    let is_hidden = |name: &OsStr| name.as_encoded_bytes().starts_with(b".");
    let mut entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    stream_created_at(directory).is_none() && entries.all(|entry| is_hidden(&entry.file_name()))
}

/// Saves when the stream was created, and syncs the file. Blocks. Only the process with the lock is
/// allowed to call it.
pub(crate) fn note_stream(directory: &Path, created: i64) -> Result<(), FileFailure> {
    if stream_created_at(directory) == Some(created) {
        return Ok(());
    }
    let state_dir = DirectoryHandle::open_base(directory)?.subdirectory(STATE_DIRECTORY)?;
    drop(state_dir.open_or_create(STREAM_FILE)?);
    let file = state_dir.open(STREAM_FILE)?;
    let path = state_dir.path().join(STREAM_FILE);
    file.set_len(0)
        .and_then(|()| file.write_all_at(format!("{created}\n").as_bytes(), 0))
        .and_then(|()| file.sync_all())
        .map_err(|cause| FileFailure::new("write", &path, cause))?;
    state_dir.sync()
}
