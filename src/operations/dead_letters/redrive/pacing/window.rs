//! Sends copies in rounds to a stream with a short `max_age`, so that none expires unread. The next
//! round begins when the durables have settled the last one. Pure: the caller passes the time.

use std::time::Duration;

use tokio::time::Instant;

use crate::jetstream::api::ConsumerInfo;

const MAX_ROUND_MESSAGES: u64 = 1024;
/// Rounds grow while they take less than this fraction of `max_age`.
const AGE_DIVISOR: u32 = 8;

#[derive(Debug)]
pub(super) struct Window {
    max_age: Duration,
    /// The size of the last round; 0 before the first.
    size: u64,
    began: Instant,
    /// The stream's last sequence after the last round, and the sum of the deliveries at that time.
    awaited: Option<(u64, u64)>,
}

impl Window {
    pub(super) const fn new(max_age: Duration, now: Instant) -> Self {
        Self {
            max_age,
            size: 0,
            began: now,
            awaited: None,
        }
    }

    /// Begins the next round if it is safe, and returns its size. Otherwise returns 0.
    pub(super) fn next_round(
        &mut self,
        last_sequence: u64,
        durables: &[&ConsumerInfo],
        now: Instant,
    ) -> u64 {
        let deliveries = durables
            .iter()
            .map(|durable| durable.delivered.consumer_seq)
            .sum();
        let (end, earlier_deliveries) = *self.awaited.get_or_insert((last_sequence, deliveries));
        let elapsed = now.duration_since(self.began);
        // Expiry empties a durable too, so only a quick round proves that a client reads.
        let is_proven = self.size > 0 && elapsed < self.max_age / 2;
        let has_delivered = durables.len() == 1 && deliveries > earlier_deliveries;
        let is_ready = |durable: &&ConsumerInfo| {
            let has_client =
                is_proven || has_delivered || durable.num_waiting > 0 || durable.push_bound;
            has_client && !durable.paused && (durable.open() == 0 || durable.done_up_to() >= end)
        };
        if durables.is_empty() || !durables.iter().all(is_ready) {
            return 0;
        }
        let size = if elapsed < self.max_age / AGE_DIVISOR {
            self.size * 2
        } else {
            self.size / 2
        };
        *self = Self {
            size: size.clamp(1, MAX_ROUND_MESSAGES),
            ..Self::new(self.max_age, now)
        };
        self.size
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_need_a_client_and_follow_its_speed() {
        let began = Instant::now();
        let mut window = Window::new(Duration::from_secs(80), began);
        for (seconds, num_waiting, num_pending, size) in [
            (0, 0, 0, 0),
            (1, 1, 0, 1),
            (2, 1, 0, 2),
            (3, 0, 0, 4),
            (4, 1, 3, 0),
            (20, 1, 0, 2),
            (100, 0, 0, 0),
        ] {
            let durable = ConsumerInfo {
                num_waiting,
                num_pending,
                ..ConsumerInfo::default()
            };
            assert_eq!(
                window.next_round(9, &[&durable], began + Duration::from_secs(seconds)),
                size,
                "{seconds}"
            );
        }
    }
}
