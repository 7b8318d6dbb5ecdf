//! The daemon under strace: records the order of its system calls, and makes calls slow or lets them fail.

use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;

/// One use of strace.
#[derive(Debug)]
pub struct Trace {
    directory: TempDir,
    words: Vec<String>,
}

impl Trace {
    /// Records these system calls, such as `write,fdatasync`, with their arguments and the paths of file descriptors.
    pub fn of(calls: &str) -> Self {
        Self::with(vec![format!("trace={calls}")])
    }

    /// Delays these calls or lets them fail: `fdatasync:delay_exit=100000` or `fdatasync:error=EIO:when=3`.
    pub fn injecting(rule: &str) -> Self {
        let calls = rule.split(':').next().unwrap();
        Self::with(vec![format!("trace={calls}"), format!("inject={rule}")])
    }

    fn with(expressions: Vec<String>) -> Self {
        let directory = tempfile::tempdir().unwrap();
        // --seccomp-bpf: only the calls we ask for stop the daemon; all others run at full speed.
        // -D: strace becomes a grandchild, so that the process we start is the daemon itself; it ends with the daemon.
        let mut words = [
            "strace",
            "-D",
            "-f",
            "--seccomp-bpf",
            "-y",
            "-s",
            "256",
            "-o",
        ]
        .map(str::to_owned)
        .to_vec();
        words.push(directory.path().join("calls").to_str().unwrap().to_owned());
        for expression in expressions {
            words.extend(["-e".to_owned(), expression]);
        }
        Self { directory, words }
    }

    /// The words that come before the command line of the daemon.
    pub fn launcher(&self) -> &[String] {
        &self.words
    }

    /// The calls so far, in the order in which they ended.
    pub fn calls(&self) -> Vec<String> {
        let path: PathBuf = self.directory.path().join("calls");
        let text = fs::read(path).unwrap_or_default();
        String::from_utf8_lossy(&text)
            .lines()
            .map(str::to_owned)
            .collect()
    }
}
