//! Measures how long writes take. Readiness must report a problem within ten seconds, but a disk
//! that hangs looks like a slow one until the deadline of the write.
//!
//! A write ends when the sink responds. The time in which a round waits for its acknowledgements
//! does not count: that has its own reason for not being ready.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::activity::QuietPace;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// An idle sink is probed after this time, so that jetsink notices when its directory is gone.
const IDLE_PROBE_INTERVAL: Duration = Duration::from_secs(6);

/// After this time readiness reports a slow write. The write continues until its own deadline.
pub(super) const SLOW_WRITE_THRESHOLD: Duration = Duration::from_secs(8);

/// Times the running writes. The event loop and the writing tasks share it.
#[derive(Debug)]
pub(super) struct WriteTimer(Mutex<WriteTimes>);

#[derive(Debug)]
struct WriteTimes {
    in_flight: usize,
    /// Since when writes have been running without any of them ending. A timeout does not count as
    /// an end.
    busy_since: Option<Instant>,
    /// The text for readiness, if writes take too long.
    slow: Option<Arc<str>>,
    /// When the sink last responded.
    last_response: Instant,
    /// When jetsink last aborted a write, unless the sink has responded since.
    last_abort: Option<Instant>,
}

impl WriteTimer {
    pub(super) fn new(now: Instant) -> Self {
        Self(Mutex::new(WriteTimes {
            in_flight: 0,
            busy_since: None,
            slow: None,
            last_response: now,
            last_abort: None,
        }))
    }

    fn state(&self) -> MutexGuard<'_, WriteTimes> {
        self.0.lock()
    }

    /// Returns whether the sink has been unused for long enough to need a probe. `quiet` has the
    /// longer interval of a pipeline that has been idle for minutes.
    pub(super) fn needs_idle_probe(&self, quiet: Option<QuietPace>, now: Instant) -> bool {
        let interval = quiet.map_or(IDLE_PROBE_INTERVAL, |pace| pace.probe);
        now.duration_since(self.state().last_response) >= interval
    }

    /// Notes that a write or a probe has begun.
    pub(super) fn began(&self, now: Instant) {
        let mut state = self.state();
        state.in_flight += 1;
        state.busy_since.get_or_insert(now);
    }

    /// Notes that a write has ended. Returns true if this clears a warning about slow writes.
    /// `has_timed_out`: the write reached its deadline and will be tried again, so the warning
    /// stays.
    pub(super) fn ended(&self, has_timed_out: bool, now: Instant) -> bool {
        let mut state = self.state();
        state.in_flight = state.in_flight.saturating_sub(1);
        state.last_response = now;
        if has_timed_out {
            return false;
        }
        state.busy_since = (state.in_flight > 0).then_some(now);
        state.last_abort = None;
        state.slow.take().is_some()
    }

    /// Notes that a write was withdrawn before it reached the sink, so it says nothing about it.
    pub(super) fn withdrawn(&self) {
        let mut state = self.state();
        state.in_flight = state.in_flight.saturating_sub(1);
        if state.in_flight == 0 && state.slow.is_none() {
            state.busy_since = None;
        }
    }

    /// Notes that jetsink has aborted a write for a `cause` outside of the sink. Readiness reports
    /// the cause if a write that began after an abort is aborted too.
    pub(super) fn aborted(&self, began: Instant, cause: &str, now: Instant) {
        let mut state = self.state();
        state.in_flight = state.in_flight.saturating_sub(1);
        state.busy_since = (state.in_flight > 0).then_some(now);
        let previous_abort = state.last_abort.replace(now);
        let is_repeated = previous_abort.is_some_and(|previous| previous <= began);
        if is_repeated || state.slow.is_some() {
            state.slow = Some(cause.into());
        }
    }

    /// Checks whether writes take too long. `progress`: when the destination last accepted a
    /// request.
    pub(super) fn check(&self, progress: Instant, now: Instant) {
        let mut state = self.state();
        let Some(stalled_for) = state
            .busy_since
            .map(|busy_since| now.duration_since(busy_since.max(progress)))
        else {
            return;
        };
        if state.slow.is_none() && stalled_for >= SLOW_WRITE_THRESHOLD {
            let detail = format!(
                "no write has succeeded for {} s or longer: is the sink slow, or does it hang?",
                stalled_for.as_secs()
            );
            state.slow = Some(detail.into());
        }
    }

    /// Returns the text for readiness while writes take too long.
    pub(super) fn slow(&self) -> Option<Arc<str>> {
        self.state().slow.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEADLINE: Duration = Duration::from_secs(60);

    fn slow_at(writes: &WriteTimer, now: Instant) -> Option<Arc<str>> {
        writes.check(now - 2 * DEADLINE, now);
        writes.slow()
    }

    #[test]
    fn a_write_that_does_not_end_is_said_soon() {
        let now = Instant::now();
        let writes = WriteTimer::new(now);
        writes.began(now);
        writes.began(now + Duration::from_secs(5));
        assert_eq!(slow_at(&writes, now + Duration::from_secs(7)), None);
        let late = now + SLOW_WRITE_THRESHOLD;
        assert!(slow_at(&writes, late).is_some_and(|said| said.contains("for 8 s")));
        assert!(writes.ended(false, late) && writes.slow().is_none());
        assert_eq!(
            slow_at(&writes, late + Duration::from_secs(7)),
            None,
            "the time restarts at each end"
        );
        assert!(!writes.ended(false, late));
        assert_eq!(slow_at(&writes, late + SLOW_WRITE_THRESHOLD), None);
    }

    #[test]
    fn aborted_writes_are_reported_when_they_repeat() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let writes = WriteTimer::new(start);
        writes.began(at(0));
        writes.began(at(0));
        writes.aborted(at(0), "cause", at(1));
        writes.aborted(at(0), "cause", at(1));
        assert_eq!(slow_at(&writes, at(20)), None);
        writes.began(at(20));
        writes.aborted(at(20), "cause", at(21));
        assert_eq!(writes.slow().as_deref(), Some("cause"));
        writes.began(at(22));
        assert!(writes.ended(false, at(23)));
        writes.began(at(24));
        writes.aborted(at(24), "cause", at(25));
        assert_eq!(writes.slow(), None);
    }

    #[test]
    fn a_write_that_ran_into_its_deadline_is_still_slow() {
        let now = Instant::now();
        let writes = WriteTimer::new(now);
        writes.began(now);
        assert!(slow_at(&writes, now + SLOW_WRITE_THRESHOLD).is_some());
        assert!(!writes.ended(true, now + DEADLINE) && writes.slow().is_some());
        writes.began(now + DEADLINE);
        assert!(writes.ended(false, now + DEADLINE) && writes.slow().is_none());
        // The deadline is shorter than the time after which a write counts as slow.
        writes.began(now);
        writes.ended(true, now + SLOW_WRITE_THRESHOLD / 2);
        writes.began(now + SLOW_WRITE_THRESHOLD / 2);
        assert!(slow_at(&writes, now + SLOW_WRITE_THRESHOLD).is_some());
    }
}
