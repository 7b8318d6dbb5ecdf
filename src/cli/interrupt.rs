//! Lets an interrupted redrive or restore finish its writes and say what is left. The process then
//! still ends by the signal, which shells and service managers tell from a failure.

use std::fs::read_to_string;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::low_level::{emulate_default_handler, exit};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// How long the work may continue after its last write has ended, to delete the letters, close the
/// sinks and release the lock. A second signal ends it at once.
const CLEANUP_TIME: Duration = Duration::from_secs(30);
/// Signals within this time of the first count as one.
pub(super) const SAME_SIGNAL_WINDOW: Duration = Duration::from_millis(500);

/// The default handles no signals.
#[derive(Clone, Default)]
pub(super) struct Interrupts {
    /// Cancelled by the first signal.
    pub(super) stop: CancellationToken,
    work: TaskTracker,
    write_timeout: Arc<Mutex<Duration>>,
}

impl Interrupts {
    /// Handles SIGINT, SIGTERM and the SIGHUP of a closed terminal from now on.
    pub(super) fn listen() -> io::Result<Self> {
        let signals = Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        };
        let hangup = is_hangup_fatal().then(|| signal(SignalKind::hangup()));
        let interrupts = Self::default();
        let ending = interrupts
            .clone()
            .end_process_after(signals, hangup.transpose()?);
        // A task of its own also runs while the command waits for an answer on standard input.
        let _ends_with_runtime = tokio::spawn(ending);
        Ok(interrupts)
    }

    /// Runs work whose writes can take `write_timeout` after a signal. Does not return if there was
    /// a signal.
    pub(super) async fn with_grace<T>(
        &self,
        write_timeout: Duration,
        work: impl Future<Output = T>,
    ) -> T {
        *self.write_timeout.lock() = write_timeout;
        let output = self.work.track_future(work).await;
        if self.stop.is_cancelled() {
            pending::<()>().await;
        }
        output
    }

    async fn end_process_after(self, mut signals: Signals, mut hangup: Option<Signal>) {
        // A closed terminal can cause several hangups, so none counts as a second signal.
        let number = tokio::select! {
            number = signals.next() => number,
            Some(()) = async { hangup.as_mut()?.recv().await } => SIGHUP,
        };
        self.stop.cancel();
        self.work.close();
        let grace_period = self.write_timeout.lock().saturating_add(CLEANUP_TIME);
        tokio::select! {
            _finished = timeout(grace_period, self.work.wait()) => {}
            () = signals.second() => {}
        }
        // The first process of a container cannot end by its own signal.
        if std::process::id() != 1 {
            let _returns_only_on_failure = emulate_default_handler(number);
        }
        exit(128 + number);
    }
}

/// Returns whether SIGHUP is known to end this process. Otherwise a handler could undo `nohup`.
fn is_hangup_fatal() -> bool {
    let status = read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    ignored.is_some_and(|ignored| ignored & (1 << (SIGHUP - 1)) == 0)
}

struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// Returns the number of the next signal.
    async fn next(&mut self) -> i32 {
        tokio::select! {
            Some(()) = self.interrupt.recv() => SIGINT,
            Some(()) = self.terminate.recv() => SIGTERM,
            else => pending().await,
        }
    }

    /// Waits for another signal after the first.
    async fn second(&mut self) {
        // `timeout` sends its signal to the process and then to its group.
        let deadline = Instant::now() + SAME_SIGNAL_WINDOW;
        while timeout_at(deadline, self.next()).await.is_ok() {}
        self.next().await;
    }
}
