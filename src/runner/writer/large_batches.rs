//! Allows large batches only while the sink is fast (docs/reference/tables.md#large-batches).
//!
//! A large batch saves round trips, but a slow sink needs so long for it that the alarm for slow
//! writes and the timeout of a stop would come first. This file reads no clock: the caller passes
//! the time.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::write_timer::SLOW_WRITE_THRESHOLD;
use crate::limits::BatchLimits;

/// The most time that a fast sink needs for one message. A batch of 10,000 then takes five
/// seconds.
const FAST_TIME_PER_MESSAGE: Duration = Duration::from_micros(500);
/// A fast sink also stores a large batch within this fraction of `delivery.write_timeout`.
const TIMEOUT_DIVISOR: u32 = 3;
/// How long a write shows that the sink is fast. A table can change while no backlog measures it.
const EVIDENCE_LIFETIME: Duration = Duration::from_secs(10);

/// Chooses between ordinary and large batches. The event loop and the writing tasks share it.
#[derive(Debug, Default)]
pub(crate) struct LargeBatches(Mutex<SinkSpeed>);

#[derive(Debug, Default)]
struct SinkSpeed {
    /// The limits for a sink that is not fast. `None` if the binding allows no large batches.
    ordinary: Option<BatchLimits>,
    large: Option<BatchLimits>,
    /// The most time that the sink may need for one message to count as fast.
    time_per_message: Duration,
    fast_until: Option<Instant>,
    /// How many messages were stored since the graceful stop began.
    stored_during_stop: Option<usize>,
    /// While a large batch is written: when ordinary batches could have reached its last part.
    last_part_due: Option<Instant>,
}

/// A write whose turn has come.
#[derive(Clone, Copy, Debug)]
pub(super) struct TimedWrite {
    pub(super) began: Instant,
    is_large: bool,
}

impl LargeBatches {
    /// Takes the limits of a binding. `large` is `None` if it allows no large batches.
    pub(crate) fn bind(
        &self,
        ordinary: BatchLimits,
        large: Option<BatchLimits>,
        write_timeout: Duration,
    ) {
        let messages = large.map_or(1, |large| large.batch_size.max(1));
        let messages = u32::try_from(messages).unwrap_or(u32::MAX);
        let mut speed = self.0.lock();
        speed.ordinary = large.and(Some(ordinary));
        speed.large = large;
        speed.time_per_message =
            FAST_TIME_PER_MESSAGE.min(write_timeout / TIMEOUT_DIVISOR / messages);
    }

    /// Returns the limits for new batches, or `None` if the limits of the binding do not vary.
    pub(crate) fn limits(&self, now: Instant) -> Option<BatchLimits> {
        let speed = self.0.lock();
        if speed.is_fast(now) {
            speed.large
        } else {
            speed.ordinary
        }
    }

    /// Returns how many messages the next write may have. That is 0 once a stop has given a slow
    /// sink as many messages as ordinary batches keep in memory.
    pub(super) fn max_write(&self, now: Instant) -> usize {
        let speed = self.0.lock();
        let Some(ordinary) = speed.ordinary.filter(|_| !speed.is_fast(now)) else {
            return usize::MAX;
        };
        let stored = speed.stored_during_stop.unwrap_or(0);
        ordinary
            .batch_size
            .min(ordinary.permits.saturating_sub(stored))
    }

    pub(crate) fn begin_stop(&self) {
        self.0.lock().stored_during_stop.get_or_insert(0);
    }

    /// Notes that the turn of a write with this many messages has come.
    pub(super) fn begin_write(&self, messages: usize, now: Instant) -> TimedWrite {
        let mut speed = self.0.lock();
        let parts = speed
            .ordinary
            .map_or(1, |ordinary| messages.div_ceil(ordinary.batch_size.max(1)));
        let is_large = parts > 1;
        if is_large {
            speed.last_part_due = Some(now + times(SLOW_WRITE_THRESHOLD, parts - 1));
        }
        TimedWrite {
            began: now,
            is_large,
        }
    }

    /// Notes the end of a write that has stored this many messages. A small write shows little,
    /// since its round trips dominate its time, and it can miss a stall that comes now and then.
    pub(super) fn end_write(
        &self,
        write: TimedWrite,
        stored: usize,
        sink_agrees: bool,
        now: Instant,
    ) {
        let mut speed = self.0.lock();
        if write.is_large {
            speed.last_part_due = None;
        }
        if let Some(total) = &mut speed.stored_during_stop {
            *total += stored;
        }
        let batch_size = speed.ordinary.map_or(0, |ordinary| ordinary.batch_size);
        let elapsed = now.duration_since(write.began);
        if !sink_agrees || elapsed > times(speed.time_per_message, stored.max(batch_size)) {
            speed.fast_until = None;
        } else if stored >= batch_size / 2 && elapsed <= times(speed.time_per_message, stored) {
            speed.fast_until = Some(now + EVIDENCE_LIFETIME);
        }
    }

    /// Returns the time from which the running large write counts towards the alarm for slow
    /// writes. So a rate that ordinary batches would bear raises no alarm.
    pub(super) fn last_part_due(&self) -> Option<Instant> {
        self.0.lock().last_part_due
    }
}

impl SinkSpeed {
    fn is_fast(&self, now: Instant) -> bool {
        self.fast_until.is_some_and(|until| now < until)
    }
}

fn times(duration: Duration, count: usize) -> Duration {
    duration.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDINARY: BatchLimits = BatchLimits {
        batch_size: 2000,
        permits: 8000,
    };
    const LARGE: BatchLimits = BatchLimits {
        batch_size: 10_000,
        permits: 30_000,
    };

    /// Runs writes, each given as its messages and milliseconds. Returns when the last has ended.
    fn after(large_batches: &LargeBatches, writes: &[(usize, u64)]) -> Instant {
        let mut now = Instant::now();
        for (messages, milliseconds) in writes {
            let write = large_batches.begin_write(*messages, now);
            now += Duration::from_millis(*milliseconds);
            large_batches.end_write(write, *messages, true, now);
        }
        now
    }

    fn allowed() -> LargeBatches {
        let large_batches = LargeBatches::default();
        large_batches.bind(ORDINARY, Some(LARGE), Duration::from_secs(60));
        large_batches
    }

    #[test]
    fn only_a_recent_write_of_some_size_shows_that_the_sink_is_fast() {
        let cases: [(&[(usize, u64)], bool); 8] = [
            (&[], false),
            (&[(2000, 1000)], true),
            (&[(2000, 1001)], false),
            (&[(64, 1)], false),
            (&[(2000, 200), (10, 130)], true),
            (&[(2000, 200), (10, 1500)], false),
            (&[(2000, 200), (10_000, 5001)], false),
            (&[(10_000, 14_000), (2000, 200)], true),
        ];
        for (writes, is_fast) in cases {
            let large_batches = allowed();
            let now = after(&large_batches, writes);
            let expected = if is_fast { LARGE } else { ORDINARY };
            assert_eq!(large_batches.limits(now), Some(expected), "{writes:?}");
            assert_eq!(
                large_batches.limits(now + EVIDENCE_LIFETIME),
                Some(ORDINARY)
            );
        }
    }

    #[test]
    fn a_short_write_timeout_asks_for_a_faster_sink() {
        for (milliseconds, expected) in [(200, LARGE), (201, ORDINARY)] {
            let large_batches = LargeBatches::default();
            large_batches.bind(ORDINARY, Some(LARGE), Duration::from_secs(3));
            let now = after(&large_batches, &[(2000, milliseconds)]);
            assert_eq!(large_batches.limits(now), Some(expected));
        }
    }

    #[test]
    fn a_stop_limits_only_a_slow_sink_that_could_get_large_batches() {
        let slow = [(7500, 10_000)];
        for (large_batches, writes, expected) in [
            (allowed(), &slow, 500),
            (allowed(), &[(10_000, 14_000)], 0),
            (allowed(), &[(10_000, 500)], usize::MAX),
            (LargeBatches::default(), &slow, usize::MAX),
        ] {
            large_batches.begin_stop();
            let now = after(&large_batches, writes);
            assert_eq!(large_batches.max_write(now), expected, "{writes:?}");
        }
    }
}
