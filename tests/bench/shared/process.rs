//! Figures of processes, as the kernel counts them.

use std::process::Child;
/// A child process. Dropping it kills the process.
#[derive(Debug)]
pub(crate) struct Bare(pub(crate) Child);

impl Drop for Bare {
    fn drop(&mut self) {
        if self.0.try_wait().unwrap().is_none() {
            self.0.kill().unwrap();
            self.0.wait().unwrap();
        }
    }
}

/// The highest resident size of a process so far.
pub(crate) fn peak_rss_kib(process: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))
        .unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}
