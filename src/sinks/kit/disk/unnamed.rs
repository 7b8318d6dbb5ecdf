//! Files that get their name only when they are complete. Linux has them as `O_TMPFILE`.

use std::fs::File;
use std::os::fd::AsRawFd as _;

use rustix::fs::{self, AtFlags, Mode};
use rustix::io::{Errno, Result};

#[cfg(target_os = "linux")]
pub(super) fn create(directory: &File, mode: Mode) -> Result<File> {
    use rustix::fs::OFlags;

    // Without `/proc`, the file could not be linked.
    fs::stat(path_of(directory)).map_err(|_| Errno::OPNOTSUPP)?;
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    fs::openat(directory, ".", flags, mode).map(File::from)
}

#[cfg(not(target_os = "linux"))]
pub(super) fn create(_directory: &File, _mode: Mode) -> Result<File> {
    Err(Errno::OPNOTSUPP)
}

/// Linking the descriptor itself needs a privilege before Linux 6.10.
pub(super) fn link(file: &File, directory: &File, name: &str) -> Result<()> {
    fs::linkat(
        fs::CWD,
        path_of(file),
        directory,
        name,
        AtFlags::SYMLINK_FOLLOW,
    )
}

fn path_of(file: &File) -> String {
    format!("/proc/self/fd/{}", file.as_raw_fd())
}
