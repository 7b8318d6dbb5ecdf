//! Keeps a graceful stop from beginning a write that it would have to abandon. The sink's last write
//! serves as the estimate for the next one. This file reads no clock: the caller passes the time.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Compares the time of the last write with the time that a stop has left.
#[derive(Debug, Default)]
pub(crate) struct StopDeadline(Mutex<WritingTime>);

#[derive(Debug, Default)]
struct WritingTime {
    /// From the turn of the last write to the sink's response.
    last_write: Duration,
    /// When the stop abandons the writes that still run. `None` before the stop.
    deadline: Option<Instant>,
    is_over: bool,
}

impl StopDeadline {
    pub(crate) fn begin_stop(&self, deadline: Instant) {
        self.0.lock().deadline.get_or_insert(deadline);
    }

    /// Notes that the stop has left a batch unwritten. A quick write must not let newer batches
    /// overtake that one.
    pub(crate) fn end_writing(&self) {
        self.0.lock().is_over = true;
    }

    /// Notes that a write has found the sink down. A stop begins no further write, since each one
    /// could wait for its timeout, and then for that of a probe.
    pub(crate) fn note_sink_down(&self) {
        let mut time = self.0.lock();
        time.is_over |= time.deadline.is_some();
    }

    pub(super) fn note_write(&self, elapsed: Duration) {
        self.0.lock().last_write = elapsed;
    }

    pub(super) fn allows_write(&self, now: Instant) -> bool {
        let time = self.0.lock();
        let fits = |deadline: Instant| time.last_write <= deadline.duration_since(now);
        !time.is_over && time.deadline.is_none_or(fits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_stop_allows_a_write_while_the_last_one_would_fit() {
        let now = Instant::now();
        let stop = StopDeadline::default();
        stop.note_write(60 * SECOND);
        assert!(stop.allows_write(now));
        stop.begin_stop(now + 24 * SECOND);
        assert!(!stop.allows_write(now));
        stop.note_write(13 * SECOND);
        assert!(stop.allows_write(now + 11 * SECOND));
        assert!(!stop.allows_write(now + 12 * SECOND));
    }

    #[test]
    fn only_an_outage_during_the_stop_ends_its_writes() {
        let now = Instant::now();
        let stop = StopDeadline::default();
        stop.note_sink_down();
        stop.begin_stop(now + 24 * SECOND);
        assert!(stop.allows_write(now));
        stop.note_sink_down();
        assert!(!stop.allows_write(now));
    }

    #[test]
    fn no_write_follows_a_batch_that_was_left_unwritten() {
        let now = Instant::now();
        let stop = StopDeadline::default();
        stop.begin_stop(now + 24 * SECOND);
        stop.end_writing();
        stop.note_write(Duration::ZERO);
        assert!(!stop.allows_write(now));
    }
}
