//! Notices that nobody reads standard output any more.

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;
use rustix::process::{Signal, getpid, kill_process};

/// Sends this process SIGTERM when the reader of standard output has gone, as in `jetsink run … | head`.
/// The daemon would take that for an outage, and an idle export would not notice it.
pub(super) fn stop_with_reader() {
    let watch = || {
        let stdout = std::io::stdout();
        // Without events, only an error or a hangup ends the wait.
        let mut watched = [PollFd::new(&stdout, PollFlags::empty())];
        let has_ended = retry_on_intr(|| poll(&mut watched, None)).is_ok();
        // macOS reports a terminal as invalid, which says nothing about its reader.
        if has_ended && watched[0].revents() != PollFlags::NVAL {
            let _cannot_fail = kill_process(getpid(), Signal::TERM);
        }
    };
    let _optional_thread = std::thread::Builder::new().spawn(watch);
}
