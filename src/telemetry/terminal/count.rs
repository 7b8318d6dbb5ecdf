//! The line with the totals, the rate and the backlog. Pure.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use crate::MessageTotals;

/// The rate is the mean over this time.
const RATE_WINDOW: Duration = Duration::from_secs(3);

/// How many messages were settled at each recent redraw.
#[derive(Debug, Default)]
pub(super) struct LiveCount(VecDeque<(Instant, u64)>);

impl LiveCount {
    pub(super) fn line(
        &mut self,
        totals: MessageTotals,
        backlog: Option<u64>,
        now: Instant,
    ) -> String {
        let rate = self.rate(totals.settled(), now);
        match backlog {
            Some(backlog) => format!("{totals}; {rate}/s, backlog {backlog}"),
            None => format!("{totals}; {rate}/s"),
        }
    }

    fn rate(&mut self, settled: u64, now: Instant) -> u128 {
        self.0.retain(|(time, _)| now <= *time + RATE_WINDOW);
        let (since, before) = self.0.front().copied().unwrap_or((now, settled));
        self.0.push_back((now, settled));
        let milliseconds = now.duration_since(since).as_millis().max(1);
        (u128::from(settled.saturating_sub(before)) * 1000 + milliseconds / 2) / milliseconds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_follows_the_last_seconds() {
        let mut count = LiveCount::default();
        let start = Instant::now();
        let mut line = |second, stored, backlog| {
            let totals = MessageTotals {
                stored,
                ..MessageTotals::default()
            };
            count.line(totals, backlog, start + Duration::from_secs(second))
        };
        assert_eq!(line(0, 0, None), "0 stored, 0 skipped, 0 dead letters; 0/s");
        assert!(line(2, 500, Some(7)).ends_with("; 250/s, backlog 7"));
        assert!(line(4, 500, Some(7)).ends_with("; 0/s, backlog 7"));
    }
}
