//! Tells a response that is late from one that is missing, and measures the round trip.
//!
//! Deliveries and responses share one TCP connection. On a slow link a response waits behind
//! everything that the server has sent before it, which can take longer than the timeout of its
//! request.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_nats::Statistics;
use tokio::time::{Instant, sleep};

/// Traffic is measured over this time. It spans the pause that a lost packet causes.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// Fewer bytes in one interval are pings and statuses.
const MIN_BYTES: u64 = 1024;
/// A timeout is never extended by more than this.
const MAX_EXTENSION: Duration = Duration::from_secs(60);
/// A response has not waited for the link if at most this much has arrived with it.
const QUIET_BYTES: u64 = 16 << 10;
/// A response that takes longer has another cause than distance.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(1);

/// What the client has received so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Traffic {
    pub(crate) bytes: u64,
    messages: u64,
}

impl Traffic {
    /// Whether data has arrived since `before`.
    pub(crate) const fn has_flowed(self, before: Self) -> bool {
        self.bytes.saturating_sub(before.bytes) >= MIN_BYTES
    }

    /// Whether everything since `before` is a part of one large message.
    pub(crate) const fn is_within_message(self, before: Self) -> bool {
        self.has_flowed(before) && self.messages == before.messages
    }
}

/// The incoming traffic of a connection.
#[derive(Debug)]
pub(crate) struct Link {
    statistics: Arc<Statistics>,
    /// The bytes that open pulls can still bring while the durable has a backlog; otherwise 0.
    backlog: AtomicU64,
    /// The measured round-trip time, in microseconds.
    round_trip: AtomicU64,
}

impl Link {
    pub(super) const fn new(statistics: Arc<Statistics>) -> Self {
        Self {
            statistics,
            backlog: AtomicU64::new(0),
            round_trip: AtomicU64::new(0),
        }
    }

    pub(crate) fn traffic(&self) -> Traffic {
        Traffic {
            bytes: self.statistics.in_bytes.load(Ordering::Relaxed),
            messages: self.statistics.in_messages.load(Ordering::Relaxed),
        }
    }

    /// Notes how many bytes of deliveries can be ahead of a response.
    pub(crate) fn set_backlog(&self, bytes: usize) {
        self.backlog
            .store(u64::try_from(bytes).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// The time that a response takes when it does not wait for the link.
    pub(crate) fn round_trip(&self) -> Duration {
        Duration::from_micros(self.round_trip.load(Ordering::Relaxed))
    }

    /// Sends a request, and learns the round trip from it if it succeeds.
    pub(crate) async fn measure<T, E>(
        &self,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let (began, before) = (Instant::now(), self.traffic());
        let response = request.await?;
        let elapsed = began.elapsed().min(MAX_ROUND_TRIP);
        let was_quiet = self.traffic().bytes.saturating_sub(before.bytes) <= QUIET_BYTES;
        let previous = self.round_trip();
        if was_quiet || previous.is_zero() || elapsed < previous {
            self.round_trip.store(
                u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX),
                Ordering::Relaxed,
            );
        }
        Ok(response)
    }

    /// Waits for a response; `None` after `limit`. The limit is extended while data arrives that
    /// can be ahead of the response.
    pub(crate) async fn timeout<T>(
        &self,
        limit: Duration,
        response: impl Future<Output = T>,
    ) -> Option<T> {
        tokio::select! {
            biased;
            response = response => Some(response),
            () = self.expired(limit) => None,
        }
    }

    async fn expired(&self, limit: Duration) {
        // Deliveries beyond the current backlog arrive after the response. They must not extend the
        // timeout, or a steady flow would hide that the response is missing.
        let ahead_until = self
            .traffic()
            .bytes
            .saturating_add(self.backlog.load(Ordering::Relaxed));
        let interval = SAMPLE_INTERVAL.min(limit);
        sleep(limit.saturating_sub(interval)).await;
        let deadline = Instant::now() + MAX_EXTENSION;
        loop {
            let before = self.traffic();
            sleep(interval).await;
            let now = self.traffic();
            let has_backlog =
                self.backlog.load(Ordering::Relaxed) > 0 && before.bytes < ahead_until;
            let is_busy = now.is_within_message(before) || (has_backlog && now.has_flowed(before));
            if !is_busy || Instant::now() >= deadline {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    /// The seconds until a timeout of one second ends, while 10 kB and this many messages arrive
    /// ten times a second for 5 s.
    async fn timed_out_after(backlog: usize, messages: u64) -> u64 {
        let link = Link::new(Arc::default());
        link.set_backlog(backlog);
        let began = Instant::now();
        let flow = async {
            for _ in 0..50 {
                sleep(Duration::from_millis(100)).await;
                link.statistics
                    .in_bytes
                    .fetch_add(10_000, Ordering::Relaxed);
                link.statistics
                    .in_messages
                    .fetch_add(messages, Ordering::Relaxed);
            }
            pending::<()>().await;
        };
        assert_eq!(link.timeout(Duration::from_secs(1), flow).await, None);
        began.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn only_data_that_can_be_ahead_of_the_response_extends_a_timeout() {
        assert_eq!(timed_out_after(0, 1).await, 1, "live messages");
        assert_eq!(
            timed_out_after(220_000, 1).await,
            3,
            "until the open pulls are served"
        );
        assert!(
            (5..=6).contains(&timed_out_after(0, 0).await),
            "one large message"
        );
    }
}
