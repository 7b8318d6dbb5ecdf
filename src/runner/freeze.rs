//! Notices that the process stood still, or could not extend its leases, for about an ack wait
//! (docs/reference/delivery.md#a-frozen-daemon).
//!
//! Another daemon can have stored its messages meanwhile, and newer ones. Writing them now would
//! put old values over new ones.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Time to read the deliveries that have waited in the socket. They only look new.
pub(super) const SOCKET_DRAIN_TIME: Duration = Duration::from_secs(1);
/// How often the loop runs in one ack wait, at least.
const CHECKS_PER_ACK_WAIT: u32 = 4;

/// Detects freezes, and tracks the recovery. The loop and its writes share this detector, since any
/// of them can be the first to run after a freeze.
#[derive(Debug, Default)]
pub(super) struct FreezeDetector {
    state: Mutex<FreezeState>,
    recovery_began: Notify,
}

#[derive(Debug, Default)]
struct FreezeState {
    /// The times by which a freeze is detected. `None` if no order is kept, so that a freeze does
    /// not matter.
    watch: Option<FreezeWatch>,
    recovery: Option<FreezeRecovery>,
    /// The first of the in-progress replies that the server has not confirmed.
    unconfirmed_since: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct FreezeWatch {
    ack_wait: Duration,
    last_check: Instant,
}

/// The steps after a freeze. Nothing is pulled or written during them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FreezeRecovery {
    /// The writes end, and the old deliveries arrive until this time.
    Draining { until: Instant },
    /// jetsink asks the stream which messages it can drop.
    Dropping,
}

impl FreezeDetector {
    /// Starts to watch for freezes that are longer than `ack_wait`. `None` turns the detection off.
    pub(super) fn watch(&self, ack_wait: Option<Duration>, now: Instant) {
        self.state.lock().watch = ack_wait.map(|ack_wait| FreezeWatch {
            ack_wait,
            last_check: now,
        });
    }

    /// Notes that the process is running, and begins a recovery if the previous check was more than
    /// an ack wait ago. Returns the current step of the recovery, if any.
    pub(super) fn check(&self, now: Instant) -> Option<FreezeRecovery> {
        let mut state = self.state.lock();
        let was_frozen = state.watch.as_mut().is_some_and(|watch| {
            let last_check = std::mem::replace(&mut watch.last_check, now);
            now > last_check + watch.ack_wait
        });
        if !was_frozen {
            return state.recovery;
        }
        drop(state);
        self.begin_recovery(now);
        self.state.lock().recovery
    }

    /// Notes the result of the in-progress replies that were sent `at` this time.
    pub(super) fn note_extension(&self, at: Instant, is_confirmed: bool) {
        if !is_confirmed {
            self.state.lock().unconfirmed_since.get_or_insert(at);
        } else if !self.is_cut_off(Instant::now()) {
            self.state.lock().unconfirmed_since = None;
        }
    }

    /// Returns whether a lease may have expired, so that nothing may be written until the server
    /// responds. The leases were under half an ack wait old at the first unconfirmed reply.
    pub(super) fn is_cut_off(&self, now: Instant) -> bool {
        let state = self.state.lock();
        let times = state.unconfirmed_since.zip(state.watch);
        times.is_some_and(|(since, watch)| now >= since + watch.ack_wait / 2)
    }

    /// Recovers from a cut-off as from a freeze, if there is one.
    pub(super) fn end_cut_off(&self, now: Instant) {
        if self.is_cut_off(now) {
            self.state.lock().unconfirmed_since = None;
            self.begin_recovery(now);
        }
    }

    fn begin_recovery(&self, now: Instant) {
        let until = now + SOCKET_DRAIN_TIME;
        self.continue_with(Some(FreezeRecovery::Draining { until }));
        self.recovery_began.notify_waiters();
    }

    /// Moves the recovery to its next step, or ends it.
    pub(super) fn continue_with(&self, recovery: Option<FreezeRecovery>) {
        self.state.lock().recovery = recovery;
    }

    pub(super) fn is_recovering(&self) -> bool {
        self.state.lock().recovery.is_some()
    }

    /// Returns the time at which the loop must run again.
    pub(super) fn next_check(&self, now: Instant) -> Option<Instant> {
        let state = self.state.lock();
        match state.recovery {
            Some(FreezeRecovery::Draining { until }) if until > now => Some(until),
            Some(_) | None => state
                .watch
                .map(|watch| now + watch.ack_wait / CHECKS_PER_ACK_WAIT),
        }
    }

    /// Waits until a write must end because of a freeze, and returns the reason. Each poll reads
    /// the clock, so poll it before the write.
    pub(super) async fn noticed(&self) -> String {
        let mut began = pin!(self.recovery_began.notified());
        poll_fn(|context| match self.check(Instant::now()) {
            Some(_) => Poll::Ready(()),
            None => began.as_mut().poll(context),
        })
        .await;
        "jetsink was frozen or disconnected for longer than the ack wait, so it ended the write"
            .into()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::time::advance;

    use super::*;

    const ACK_WAIT: Duration = Duration::from_secs(10);

    #[test]
    fn only_a_gap_above_the_ack_wait_is_a_freeze() {
        let freeze = FreezeDetector::default();
        let start = Instant::now();
        assert_eq!(freeze.check(start + 9 * ACK_WAIT), None);
        freeze.watch(Some(ACK_WAIT), start);
        assert_eq!(freeze.check(start + ACK_WAIT), None);
        assert_eq!(freeze.check(start + 2 * ACK_WAIT), None);
        let now = start + 4 * ACK_WAIT;
        let until = now + SOCKET_DRAIN_TIME;
        assert_eq!(freeze.check(now), Some(FreezeRecovery::Draining { until }));
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_notices_a_freeze_before_the_loop_does() {
        let freeze = FreezeDetector::default();
        freeze.watch(Some(ACK_WAIT), Instant::now());
        let mut noticed = pin!(freeze.noticed());
        assert!(noticed.as_mut().now_or_never().is_none());
        advance(2 * ACK_WAIT).await;
        assert!(noticed.now_or_never().is_some());
        assert!(freeze.is_recovering());
    }
}
