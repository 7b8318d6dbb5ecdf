//! Keeps a log line that every message could cause from flooding the log.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Allows one line in each interval of this many seconds.
#[derive(Debug, Default)]
pub struct LogThrottle<const SECONDS: u64>(Mutex<Option<Instant>>);

impl<const SECONDS: u64> LogThrottle<SECONDS> {
    /// Whether the caller may log now. If so, the next interval begins.
    pub fn is_due(&self) -> bool {
        let mut last = self.0.lock();
        let is_due = last.is_none_or(|last| last.elapsed() >= Duration::from_secs(SECONDS));
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_line_is_allowed_in_each_interval() {
        let throttle = LogThrottle::<10>::default();
        for (seconds, is_due) in [(0, true), (9, false), (1, true), (0, false)] {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            assert_eq!(throttle.is_due(), is_due);
        }
    }
}
