//! Slows down dead letters that come back again and again, since pipelines read one another's dead
//! letters. Without this delay a single message would fill the disk.
//!
//! jetsink never stops such dead letters. Anybody who may publish to the source stream can forge
//! such a message, and a message that can never be settled would block the pipeline.

use std::time::Duration;

use jetsink_base::clock::Timestamp;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Each dead letter waits this long on its stream.
const MIN_AGE: Duration = Duration::from_secs(60);
/// This number of waiting dead letters is published at once.
const BURST_SIZE: u32 = 1000;
/// After that, one dead letter is published in this time.
const REFILL_INTERVAL: Duration = Duration::from_millis(100);

/// A token bucket for dead letters that circulate between pipelines.
#[derive(Debug, Default)]
pub(super) struct LoopRateLimiter {
    /// When the bucket will be full again.
    full_at: Mutex<Option<Instant>>,
}

impl LoopRateLimiter {
    /// Whether a dead letter that its stream stored at this time may be published now.
    pub(super) fn try_acquire(&self, stored_at: Timestamp, now: Timestamp) -> bool {
        // The clocks of server and daemon can differ. A clock that is far behind must not hold a
        // dead letter for hours.
        if u128::from(now.0.abs_diff(stored_at.0)) < MIN_AGE.as_nanos() {
            return false;
        }
        let now = Instant::now();
        let mut full_at = self.full_at.lock();
        let next = full_at.map_or(now, |at| at.max(now)) + REFILL_INTERVAL;
        let has_token = next <= now + REFILL_INTERVAL * BURST_SIZE;
        if has_token {
            *full_at = Some(next);
        }
        has_token
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_waits_a_minute_and_then_a_thousand_go_at_once_and_ten_a_second() {
        let allowance = LoopRateLimiter::default();
        let stored_at = Timestamp(1_000_000_000);
        let taken = |age| {
            let now = stored_at.plus(Duration::from_secs(age));
            (0..5000)
                .filter(|_| allowance.try_acquire(stored_at, now))
                .count()
        };
        assert_eq!([taken(0), taken(59), taken(60)], [0, 0, 1000]);
        advance(Duration::from_secs(1)).await;
        assert_eq!(taken(61), 10);
        advance(Duration::from_secs(3600)).await;
        assert_eq!(taken(3661), 1000);
    }
}
