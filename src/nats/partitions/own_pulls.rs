//! How many pulls a pipeline has open.
//!
//! The server counts the waiting pulls of a durable, but does not say whose they are. If it counts
//! more than this daemon can have, another client pulls. A busy daemon always has pulls in flight
//! that would hide that one, so it sends no new pulls while the server is asked.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

/// How long after it was sent the server can count a renewal, which is a short pull that only keeps
/// this daemon pinned.
const RENEWAL_LIFETIME: Duration = Duration::from_millis(250);
/// How long a pause waits for the open pulls to be served.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Shared by a pipeline's source and whoever compares its pulls with the server's count.
#[derive(Clone, Debug, Default)]
pub struct OwnPulls(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    resumed: Notify,
}

#[derive(Debug, Default)]
struct State {
    open: usize,
    last_renewal: Option<Instant>,
    is_paused: bool,
}

/// The source sends no new pulls until this is dropped. It still renews its pin.
struct Pause<'a>(&'a Shared);

impl OwnPulls {
    /// Runs `request` during a pause. Also returns the most pulls of this daemon that the server
    /// can have counted meanwhile. `has_backlog`: the open pulls will be served soon.
    pub async fn count_during<T>(
        &self,
        has_backlog: bool,
        request: impl Future<Output = T>,
    ) -> (T, usize) {
        let _pause = Pause::begin(&self.0);
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        while has_backlog && self.open() > 0 && Instant::now() < deadline {
            sleep(DRAIN_POLL_INTERVAL).await;
        }
        let (requested_at, open) = (Instant::now(), self.open());
        let response = request.await;
        let has_renewed = self.renewal_end_after(requested_at).is_some();
        (response, open.max(self.open()) + usize::from(has_renewed))
    }

    /// When the last pull that renews the pin ends, if the server can have counted it at `time` or
    /// since.
    pub(crate) fn renewal_end_after(&self, time: Instant) -> Option<Instant> {
        let sent = self.0.state.lock().last_renewal?;
        Some(sent + RENEWAL_LIFETIME).filter(|end| *end > time)
    }

    fn open(&self) -> usize {
        self.0.state.lock().open
    }

    pub(crate) fn set_open(&self, open: usize) {
        self.0.state.lock().open = open;
    }

    pub(crate) fn note_renewal(&self) {
        self.0.state.lock().last_renewal = Some(Instant::now());
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.0.state.lock().is_paused
    }

    /// Returns when a pause has ended. Cancel-safe.
    pub(crate) async fn resumed(&self) {
        self.0.resumed.notified().await;
    }
}

impl<'a> Pause<'a> {
    fn begin(shared: &'a Shared) -> Self {
        shared.state.lock().is_paused = true;
        Self(shared)
    }
}

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        self.0.state.lock().is_paused = false;
        self.0.resumed.notify_one();
    }
}
