//! Leaves gaps between the transactions of a ledger, in which the application can write. Pure: the
//! caller passes the time.
//!
//! SQLite has no queue for its lock, and its usual busy handler tries only every 100 ms. The gaps
//! follow the wall clock, so that pipelines which share a file do not fill each other's gaps.

use std::time::Duration;

use jetsink_base::clock::Timestamp;

const MILLISECOND: i64 = 1_000_000;
const PERIOD: i64 = 1000 * MILLISECOND;
/// No transaction begins in this last part of each period.
const GAP: i64 = 250 * MILLISECOND;
/// The pause after a transaction that has lasted into a gap.
const MIN_PAUSE: i64 = 120 * MILLISECOND;
/// A connection needs no gap if it was idle for this multiple of its last transaction.
const IDLE_FACTOR: i64 = 4;

/// When the last transaction of a connection has begun and ended.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LastTransaction {
    pub(super) began: Timestamp,
    ended: Timestamp,
}

impl LastTransaction {
    /// Does nothing for a transaction that has only read, whose beginning is not noted.
    pub(super) fn note_end(&mut self, now: Timestamp) {
        if self.ended <= self.began || now < self.ended {
            self.ended = now;
        }
    }

    /// How long the next transaction must wait.
    pub(super) fn pause(self, Timestamp(now): Timestamp) -> Duration {
        let duration = self.ended.0 - self.began.0;
        let idle = now - self.ended.0;
        if idle > duration.saturating_mul(IDLE_FACTOR) {
            return Duration::ZERO;
        }
        let mut pause = 0;
        if duration >= rest_of_period(self.began.0) - GAP {
            pause = (MIN_PAUSE - idle).clamp(0, MIN_PAUSE);
        }
        Duration::from_nanos(pause.unsigned_abs()).max(rest_of_gap(Timestamp(now)))
    }
}

/// Zero outside a gap.
pub(super) const fn rest_of_gap(now: Timestamp) -> Duration {
    match rest_of_period(now.0) {
        rest @ ..=GAP => Duration::from_nanos(rest.unsigned_abs()),
        _ => Duration::ZERO,
    }
}

const fn rest_of_period(time: i64) -> i64 {
    PERIOD - time.rem_euclid(PERIOD)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_busy_connection_pauses_and_does_so_once_in_each_period() {
        let time = |milliseconds: i64| Timestamp(milliseconds * MILLISECOND);
        for (began, ended, now, pause) in [
            (100, 140, 141, 0),
            (730, 770, 771, 229),
            (700, 950, 950, 120),
            (700, 3100, 3110, 110),
            (780, 781, 800, 0),
            // The clock has gone back.
            (9700, 9900, 100, 120),
        ] {
            let last = LastTransaction {
                began: time(began),
                ended: time(ended),
            };
            assert_eq!(
                last.pause(time(now)).as_millis(),
                pause,
                "{began} {ended} {now}"
            );
        }
    }
}
