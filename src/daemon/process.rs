//! The threads and the limits of the process.

use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::{Builder, Runtime};

/// The two runtimes of the daemon.
#[derive(Debug)]
pub(super) struct Runtimes {
    /// The main thread. It serves signals and the admin listener, so both respond when a pipeline
    /// hangs.
    pub(super) control: Runtime,
    /// Moves the messages. The runner shares it with the NATS client, because waking another thread
    /// for each message is expensive.
    pub(super) workers: Runtime,
}

impl Runtimes {
    /// Creates the `workers` unless they exist.
    pub(super) fn new(workers: Option<Runtime>) -> std::io::Result<Self> {
        Ok(Self {
            control: control_runtime()?,
            workers: workers.map_or_else(worker_runtime, Ok)?,
        })
    }

    /// Ends the threads without waiting long: a write that hangs in the kernel must not keep the
    /// process alive.
    pub(super) fn shut_down(self) {
        self.workers.shutdown_timeout(Duration::from_millis(500));
        self.control.shutdown_timeout(Duration::from_millis(100));
    }
}

/// See [`Runtimes::control`].
pub(super) fn control_runtime() -> std::io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

/// See [`Runtimes::workers`].
pub fn worker_runtime() -> std::io::Result<Runtime> {
    // The heaps of the new threads must not begin with huge pages.
    disable_huge_pages();
    Builder::new_multi_thread()
        .worker_threads(workers())
        .enable_all()
        .build()
}

/// There is one worker fewer than cores, but at least one: the threads that write files or run slow
/// checks need a core too (docs/internals/performance.md#threads-and-batches).
pub(super) fn workers() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| (cores.get() - 1).max(1))
}

/// jetsink would not use most of a huge page (adr/0018). If the kernel refuses, jetsink only needs
/// more memory.
pub(super) fn disable_huge_pages() {
    #[cfg(target_os = "linux")]
    let _may_be_refused = rustix::thread::disable_transparent_huge_pages(true);
}

/// Raises the soft limit on open files to the hard limit.
pub(super) fn raise_limit_on_open_files() {
    // macOS has no hard limit, but refuses an unlimited soft limit.
    const OPEN_MAX: u64 = 10_240;
    let limit = getrlimit(Resource::Nofile);
    let at_least_open_max = limit.current.map(|current| current.max(OPEN_MAX));
    let current = limit.maximum.or(at_least_open_max);
    let _as_before = setrlimit(Resource::Nofile, Rlimit { current, ..limit });
}
