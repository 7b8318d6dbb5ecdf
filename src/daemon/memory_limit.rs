//! Compares the memory that the pipelines can need with the limit of the process's cgroup.

use std::fs::read_to_string;
use std::path::Path;

use jetsink_config::Settings;
use jetsink_pipeline::memory::{Peak, in_mebibytes};
use tracing::warn;

pub(super) fn warn_if_too_low<'a>(files: impl IntoIterator<Item = &'a Settings>) {
    let peak = Peak::of(files);
    let groups = read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limit = limit(Path::new("/sys/fs/cgroup"), &groups);
    if let Some(limit) = limit.filter(|limit| *limit < peak.bytes) {
        warn!(
            "the memory limit is {}, and jetsink can need {peak} for a backlog of large messages; \
             raise the limit, or lower delivery.batch_bytes",
            in_mebibytes(limit)
        );
    }
}

/// The lowest limit of the process's cgroup and of those above it. `groups` is the text of
/// `/proc/self/cgroup`. A container with cgroups v1 has its own group at the root.
fn limit(root: &Path, groups: &str) -> Option<usize> {
    let own = groups.lines().find_map(|line| line.strip_prefix("0::/"));
    let ancestors = Path::new(own.unwrap_or_default()).ancestors();
    ancestors
        .map(|group| root.join(group).join("memory.max"))
        .chain([root.join("memory/memory.limit_in_bytes")])
        .filter_map(|file| read_to_string(file).ok()?.trim().parse().ok())
        .min()
}

#[cfg(test)]
mod tests {
    use std::fs::{create_dir_all, write};

    use super::*;

    #[test]
    fn the_lowest_limit_above_the_process_counts() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        create_dir_all(root.join("a.slice/b.service")).unwrap();
        write(root.join("a.slice/b.service/memory.max"), "max\n").unwrap();
        assert_eq!(limit(root, "0::/a.slice/b.service\n"), None);
        write(root.join("a.slice/memory.max"), "1000\n").unwrap();
        write(root.join("memory.max"), "2000\n").unwrap();
        assert_eq!(limit(root, "0::/a.slice/b.service\n"), Some(1000));
        assert_eq!(limit(root, "0::/\n"), Some(2000));
    }
}
