//! The signals that the daemon handles.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use signal_hook::consts::SIGXFSZ;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, timeout_at};

/// Signals that come within this time of the first are the same request. `timeout` signals its
/// child and then its process group, so its one signal can arrive twice.
const DUPLICATE_SIGNAL_WINDOW: Duration = Duration::from_millis(500);

/// Catches SIGXFSZ, so that a write above the file-size limit fails instead of ending the process.
/// Ignoring the signal would also affect the programs that jetsink starts.
pub fn survive_file_size_limit() {
    let _ends_process_otherwise = signal_hook::flag::register(SIGXFSZ, Arc::default());
}

/// A signal with a handler, or one that never arrives if the handler cannot be installed.
#[derive(Debug)]
pub(super) struct Listener(Option<Signal>);

impl Listener {
    /// Listens for SIGHUP.
    pub(super) fn hangup() -> Self {
        Self::new(SignalKind::hangup())
    }

    fn new(kind: SignalKind) -> Self {
        Self(signal(kind).ok())
    }

    /// Waits for the next signal.
    pub(super) async fn received(&mut self) {
        match &mut self.0 {
            Some(signal) => drop(signal.recv().await),
            None => pending().await,
        }
    }
}

/// SIGTERM and SIGINT, which mean the same.
#[derive(Debug)]
pub(super) struct StopSignals {
    terminate: Listener,
    interrupt: Listener,
}

impl StopSignals {
    pub(super) fn listen() -> Self {
        Self {
            terminate: Listener::new(SignalKind::terminate()),
            interrupt: Listener::new(SignalKind::interrupt()),
        }
    }

    /// Waits for the next of the two signals.
    pub(super) async fn received(&mut self) {
        tokio::select! {
            () = self.terminate.received() => {}
            () = self.interrupt.received() => {}
        }
    }

    /// Waits for a signal that is not a copy of the one that has just been received.
    pub(super) async fn received_again(&mut self) {
        let deadline = Instant::now() + DUPLICATE_SIGNAL_WINDOW;
        while timeout_at(deadline, self.received()).await.is_ok() {}
        self.received().await;
    }
}
