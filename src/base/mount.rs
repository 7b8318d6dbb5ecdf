//! Mount points. A directory is one if its parent is on another device.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

pub fn is_mount_point(directory: &Path) -> bool {
    let device = |path: &Path| path.metadata().map(|metadata| metadata.dev()).ok();
    let devices = device(directory).zip(directory.parent().and_then(device));
    devices.is_some_and(|(own, of_parent)| own != of_parent)
}

/// The mount point below which `path` lies or would be created. `None` on the root file system.
pub fn mount_point_of(path: &Path) -> Option<PathBuf> {
    let absolute = std::path::absolute(path).ok()?;
    let existing = absolute
        .ancestors()
        .find_map(|ancestor| ancestor.canonicalize().ok())?;
    let mut ancestors = existing.ancestors();
    ancestors
        .find(|path| is_mount_point(path))
        .map(Path::to_owned)
}

#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_path_has_the_mount_point_of_its_nearest_ancestor() {
        let found = mount_point_of(Path::new("/proc/no/such/directory"));
        assert_eq!(found.as_deref(), Some(Path::new("/proc")));
        assert_eq!(mount_point_of(Path::new("/no-such-directory/a")), None);
    }
}
