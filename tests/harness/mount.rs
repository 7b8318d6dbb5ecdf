//! A small file system that a test can fill.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

/// A tmpfs; unmounted when dropped.
#[derive(Debug)]
pub struct Tmpfs {
    directory: TempDir,
}

impl Tmpfs {
    /// Mounts a file system of this size (`64k`). Needs the right to mount: root, or a user namespace (`unshare -rm`), which
    /// tests/run.sh creates when the user is not root.
    pub fn mount(size: &str) -> Self {
        Self::mount_on(tempfile::tempdir().unwrap(), size)
    }

    /// The same on a new folder of this name.
    pub fn mount_as(parent: &Path, name: &str, size: &str) -> Self {
        fs::create_dir_all(parent).unwrap();
        let folder = tempfile::Builder::new()
            .prefix(name)
            .rand_bytes(0)
            .tempdir_in(parent);
        Self::mount_on(folder.unwrap(), size)
    }

    fn mount_on(directory: TempDir, size: &str) -> Self {
        let mounted = Self { directory };
        mounted.run(
            "mount",
            &["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"],
        );
        mounted
    }

    /// Gives it another size while it is in use.
    pub fn resize(&self, size: &str) {
        self.run("mount", &["-o", &format!("remount,size={size}")]);
    }

    fn run(&self, command: &str, words: &[&str]) {
        let done = Command::new(command)
            .args(words)
            .arg(self.directory.path())
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&done.stderr).into_owned();
        assert!(
            done.status.success(),
            "{command} {words:?} failed; this test needs the right to mount: {said}"
        );
    }

    /// Where it is mounted.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Fills the free space with one file. Removing this file frees the space again.
    pub fn fill(&self) -> PathBuf {
        let path = self.directory.path().join(".ballast");
        let mut file = File::create(&path).unwrap();
        while file.write_all(&[0; 512]).is_ok() {}
        path
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        // A lazy unmount: a process that still has a file open there must not block the test.
        let done = Command::new("umount")
            .arg("-l")
            .arg(self.directory.path())
            .status();
        if !std::thread::panicking() {
            assert!(done.unwrap().success(), "umount failed");
            assert!(
                fs::read_dir(self.directory.path())
                    .unwrap()
                    .next()
                    .is_none(),
                "still mounted"
            );
        }
    }
}
