//! Makes requests wait until the limits allow them.

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::limits::{Admission, Feedback, Limits, to_count};

/// Shared by all writes of one sink.
#[derive(Debug)]
pub(crate) struct Pacer {
    limits: Mutex<Limits>,
    /// Requests begin in the order in which they asked, since this mutex is fair.
    queue: tokio::sync::Mutex<()>,
    call_ended: Notify,
    last_accepted: Mutex<Instant>,
}

/// The right to make one call to the destination. Dropping it ends the call.
#[derive(Debug)]
pub(crate) struct Permit<'a> {
    pacer: &'a Pacer,
    requests: usize,
    epoch: u64,
}

impl Pacer {
    /// `ceiling`: the most requests per second.
    pub(crate) fn new(ceiling: Option<f64>) -> Self {
        let now = Instant::now();
        Self {
            limits: Mutex::new(Limits::new(ceiling, now)),
            queue: tokio::sync::Mutex::default(),
            call_ended: Notify::new(),
            last_accepted: Mutex::new(now),
        }
    }

    /// Waits until a call with up to `wanted` requests can begin. `concurrency` is the limit of the sink itself. Cancel-safe.
    pub(crate) async fn acquire(&self, wanted: usize, concurrency: usize) -> Permit<'_> {
        let _first = self.queue.lock().await;
        loop {
            let admission = self
                .limits
                .lock()
                .admit(wanted, concurrency, Instant::now());
            match admission {
                Admission::Now { requests, epoch } => {
                    return Permit {
                        pacer: self,
                        requests,
                        epoch,
                    };
                }
                Admission::At(time) => sleep_until(time).await,
                Admission::WhenFree => self.call_ended.notified().await,
            }
        }
    }

    /// The end of the pause that the destination asked for; `None` if there is none now.
    pub(crate) fn paused_until(&self) -> Option<Instant> {
        Some(self.limits.lock().paused_until()).filter(|until| *until > Instant::now())
    }

    /// The requests per second that jetsink sends at most; `None` without a limit.
    pub(crate) fn rate(&self) -> Option<f64> {
        self.limits.lock().rate()
    }

    /// The same, rounded up for a metric; 0 without a limit.
    pub(crate) fn whole_rate(&self) -> usize {
        self.rate().map_or(0, |rate| to_count(rate.ceil()))
    }

    /// Notes that the destination has accepted a request.
    pub(crate) fn note_progress(&self) {
        *self.last_accepted.lock() = Instant::now();
    }

    /// When the destination last accepted a request. A long write is healthy while this time advances.
    pub(crate) fn last_progress(&self) -> Instant {
        *self.last_accepted.lock()
    }
}

impl Permit<'_> {
    /// How many requests the call may send.
    pub(crate) const fn requests(&self) -> usize {
        self.requests
    }

    /// Ends the call, and adapts the limits to its responses.
    pub(crate) fn finish(self, feedback: Feedback) {
        if feedback.accepted > 0 {
            self.pacer.note_progress();
        }
        self.pacer
            .limits
            .lock()
            .adapt(feedback, self.epoch, Instant::now());
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.pacer.limits.lock().release();
        self.pacer.call_ended.notify_one();
    }
}
