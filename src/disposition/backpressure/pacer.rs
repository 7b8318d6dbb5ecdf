//! Makes a sink's calls wait until the rate and concurrency limits allow them. A *call* is one
//! request, or several pipelined requests.
//!
//! Each call in flight occupies a *slot*. Each destination (such as a URL), and all retries
//! together, get only a *share* of the slots and of the rate, so that failing messages cannot
//! starve the others. [`CapacityShares`] computes these limits, and this file does the waiting.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::limits::{Feedback, to_count};
use super::shares::{CallRoute, CallTicket, CapacityShares, DeferReason, SlotDecision};

/// How long a call waits for a slot of its share before it is held back.
const SLOT_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a waiting call checks for a slot, since the end of a call wakes only one waiter.
const SLOT_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The rate and concurrency limiter that all writes of one sink share.
#[derive(Debug)]
pub struct Pacer {
    shares: Mutex<CapacityShares>,
    /// The queue of waiting calls. This mutex is fair, so calls begin in their order of arrival.
    queue: tokio::sync::Mutex<()>,
    /// Wakes the first in the queue.
    call_ended: Notify,
    /// Wakes a call that has left the queue, because its share of the slots was used up.
    share_freed: Notify,
    last_accepted: Mutex<Instant>,
    closed: CancellationToken,
}

/// The right to make one call to the destination. Dropping it ends the call.
#[derive(Debug)]
pub struct Permit {
    pacer: Arc<Pacer>,
    ticket: CallTicket,
}

impl Pacer {
    /// Creates a pacer. `ceiling` is the configured maximum of requests per second.
    pub fn new(ceiling: Option<f64>) -> Self {
        let now = Instant::now();
        Self {
            shares: Mutex::new(CapacityShares::new(ceiling, now)),
            queue: tokio::sync::Mutex::default(),
            call_ended: Notify::new(),
            share_freed: Notify::new(),
            last_accepted: Mutex::new(now),
            closed: CancellationToken::new(),
        }
    }

    /// Lets no further call begin. The calls in flight go on.
    pub fn close(&self) {
        self.closed.cancel();
    }

    pub fn is_closed(&self) -> bool {
        self.closed.is_cancelled()
    }

    /// Waits for `ready`. Returns `None` if the pacer is closed before or meanwhile.
    pub async fn while_open<T>(&self, ready: impl Future<Output = T>) -> Option<T> {
        let ready = self.closed.run_until_cancelled(ready).await;
        ready.filter(|_| !self.is_closed())
    }

    /// Waits until a call with up to `wanted` requests can begin. `concurrency` is the limit of the
    /// sink itself. Cancel-safe.
    ///
    /// # Errors
    /// The call would have to wait long for its share, and its batch with it.
    pub async fn acquire(
        self: &Arc<Self>,
        route: CallRoute,
        wanted: usize,
        concurrency: usize,
    ) -> Result<Permit, DeferReason> {
        let now = Instant::now();
        let start = self.shares.lock().reserve(route, now)?;
        if start > now {
            sleep_until(start).await;
        }
        let mut waiting_since = None;
        loop {
            if let Some(ticket) = self.pass_queue(route, wanted, concurrency).await? {
                // More slots may be free, so wake the next call that waits for its share.
                if waiting_since.is_some() {
                    self.share_freed.notify_one();
                }
                let pacer = Arc::clone(self);
                return Ok(Permit { pacer, ticket });
            }
            if waiting_since.get_or_insert_with(Instant::now).elapsed() > SLOT_TIMEOUT {
                return Err(DeferReason::Share(SLOT_POLL_INTERVAL));
            }
            let _timed_out = timeout(SLOT_POLL_INTERVAL, self.share_freed.notified()).await;
        }
    }

    /// Waits in the queue until the limits of the whole sink allow the call, and returns its
    /// ticket. Returns `None` if the call's share of the slots is used up: the call then leaves the
    /// queue, so that it does not block the calls behind it.
    async fn pass_queue(
        &self,
        route: CallRoute,
        wanted: usize,
        concurrency: usize,
    ) -> Result<Option<CallTicket>, DeferReason> {
        let _queue_guard = self.queue.lock().await;
        loop {
            let admission = {
                let now = Instant::now();
                let mut shares = self.shares.lock();
                match shares.slot(route, concurrency, now) {
                    SlotDecision::Allowed => shares.begin(route, wanted, concurrency, now),
                    SlotDecision::WhenFree => return Ok(None),
                    SlotDecision::Denied(defer_reason) => return Err(defer_reason),
                }
            };
            match admission {
                Ok(ticket) => return Ok(Some(ticket)),
                Err(Some(time)) => sleep_until(time).await,
                Err(None) => self.call_ended.notified().await,
            }
        }
    }

    /// Returns when the present pause of the whole sink ends, or `None` if the sink is not paused.
    pub fn paused_until(&self) -> Option<Instant> {
        Some(self.shares.lock().sink.paused_until()).filter(|until| *until > Instant::now())
    }

    /// Returns the limit of the whole sink in requests per second, if there is a limit.
    pub fn rate(&self) -> Option<f64> {
        self.shares.lock().sink.rate()
    }

    /// The rate limit, rounded up for a metric; 0 without a limit.
    pub fn rounded_rate(&self) -> usize {
        self.rate().map_or(0, |rate| to_count(rate.ceil()))
    }

    /// Whether all destinations throttle, so that none of them is at fault.
    pub fn all_destinations_throttle(&self) -> bool {
        self.shares.lock().all_destinations_throttle(Instant::now())
    }

    /// Notes that the destination has accepted a request.
    pub fn note_progress(&self) {
        *self.last_accepted.lock() = Instant::now();
    }

    /// When the destination last accepted a request. A long write is healthy while this time
    /// advances.
    pub fn last_progress(&self) -> Instant {
        *self.last_accepted.lock()
    }
}

impl Permit {
    /// How many requests the call may send.
    pub const fn requests(&self) -> usize {
        self.ticket.requests
    }

    /// Ends a call that the destination has responded to, and adapts the limits.
    pub fn finish(self, feedback: Feedback) {
        if feedback.accepted > 0 {
            self.pacer.note_progress();
        }
        self.pacer
            .shares
            .lock()
            .adapt(&self.ticket, feedback, Instant::now());
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.pacer.shares.lock().release(&self.ticket);
        self.pacer.call_ended.notify_one();
        self.pacer.share_freed.notify_one();
    }
}
