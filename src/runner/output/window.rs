//! Sizes the *window*, the number of messages in memory, by the rate that the sink accepts
//! (docs/internals/performance.md#at-a-distance).
//!
//! A message takes its room from its pull until the server confirms its acknowledgement, which is
//! two round trips and its write. So the window is what the sink stores in two round trips and
//! [`WORK_AHEAD`]. The rate counts only the time in which the sink has work, or else a window that
//! starves the sink would make it look slow. This file reads no clock: the caller passes the time.

use std::time::Duration;

use tokio::time::Instant;

/// The work that may wait for the sink. It bridges the gaps between pulls.
const WORK_AHEAD: Duration = Duration::from_millis(250);
/// The window is at most this many times as large as what was measured. An endpoint can accept a
/// short burst, and then throttle.
const MAX_GROWTH_FACTOR: usize = 4;
/// How long a measurement applies. An endpoint can change while no message measures it.
const EVIDENCE_LIFETIME: Duration = Duration::from_secs(10);

/// The window of one binding.
#[derive(Debug)]
pub(crate) struct Window {
    /// The window of a slow sink.
    ordinary: usize,
    ceiling: usize,
    /// The window by the last measurement, and the time until which it applies.
    measured: Option<(usize, Instant)>,
    /// The shortest time in which the server has confirmed acknowledgements. Longer times include
    /// queues and stalls.
    round_trip: Option<Duration>,
    sample: Sample,
    /// While the sink has work: the time up to which `sample` has counted.
    busy_since: Option<Instant>,
}

/// The work of the sink since the last measurement.
#[derive(Debug, Default)]
struct Sample {
    stored: usize,
    busy: Duration,
}

impl Window {
    pub(crate) fn new(ordinary: usize, ceiling: usize) -> Self {
        Self {
            ordinary,
            ceiling,
            measured: None,
            round_trip: None,
            sample: Sample::default(),
            busy_since: None,
        }
    }

    /// Returns how many messages may be in memory beyond the ordinary window.
    pub(super) fn growth(&self, now: Instant) -> usize {
        let current = self.measured.filter(|(_, until)| now < *until);
        current.map_or(0, |(size, _)| size.saturating_sub(self.ordinary))
    }

    pub(super) fn note_confirmation(&mut self, elapsed: Duration) {
        self.round_trip = Some(elapsed.min(self.round_trip.unwrap_or(elapsed)));
    }

    pub(super) fn begin_round(&mut self, now: Instant) {
        self.busy_since.get_or_insert(now);
    }

    /// Notes the end of a round that has stored this many messages. A measurement ends when the
    /// sink has stored a whole window, or has had the time for it.
    pub(super) fn end_round(&mut self, stored: usize, has_more_rounds: bool, now: Instant) {
        // A round that began in an earlier binding has no known duration.
        let Some(since) = self.busy_since.take() else {
            return;
        };
        self.busy_since = has_more_rounds.then_some(now);
        self.sample.stored += stored;
        self.sample.busy += now.duration_since(since);
        let horizon = WORK_AHEAD + 2 * self.round_trip.unwrap_or_default();
        if self.sample.stored >= self.ordinary + self.growth(now) || self.sample.busy >= horizon {
            let size = std::mem::take(&mut self.sample).stored_within(horizon);
            self.measured = Some((size.min(self.ceiling), now + EVIDENCE_LIFETIME));
        }
    }
}

impl Sample {
    /// Returns how many messages the sink would store in this time.
    fn stored_within(&self, time: Duration) -> usize {
        let stored = u128::try_from(self.stored).unwrap_or(u128::MAX);
        let expected = stored.saturating_mul(time.as_micros()) / self.busy.as_micros().max(1);
        let expected = usize::try_from(expected).unwrap_or(usize::MAX);
        expected.min(self.stored.saturating_mul(MAX_GROWTH_FACTOR))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDINARY: usize = 400;
    const BATCH: u32 = 100;

    /// Stores batches at `rate` messages a second, with a pause before each. Returns the window.
    fn store(window: &mut Window, now: &mut Instant, batches: usize, rate: u32) -> usize {
        for _ in 0..batches {
            *now += Duration::from_millis(30);
            window.begin_round(*now);
            *now += Duration::from_secs(1) * BATCH / rate;
            window.end_round(usize::try_from(BATCH).unwrap(), false, *now);
        }
        ORDINARY + window.growth(*now)
    }

    #[test]
    fn the_window_holds_what_the_sink_stores_in_two_round_trips_and_a_quarter_second() {
        for (rate, round_trip, expected) in [
            (100, 30, ORDINARY),
            (1000, 30, ORDINARY),
            (10_000, 0, 2500),
            (10_000, 30, 3100),
            (1000, 1000, 2250),
            (100_000, 30, 10_000),
        ] {
            let mut window = Window::new(ORDINARY, 10_000);
            window.note_confirmation(Duration::from_millis(round_trip));
            window.note_confirmation(Duration::from_secs(100));
            let size = store(&mut window, &mut Instant::now(), 200, rate);
            assert_eq!(size, expected, "{rate}/s at {round_trip} ms");
        }
    }

    #[test]
    fn the_window_grows_in_steps_and_shrinks_with_the_sink() {
        let mut window = Window::new(ORDINARY, 10_000);
        let now = &mut Instant::now();
        let sizes = [3, 1, 16, 64].map(|batches| store(&mut window, now, batches, 100_000));
        assert_eq!(sizes, [ORDINARY, 1600, 6400, 10_000]);
        assert_eq!(window.growth(*now + EVIDENCE_LIFETIME), 0);
        assert_eq!(store(&mut window, now, 1, 200), ORDINARY);
    }

    #[test]
    fn concurrent_rounds_share_their_time() {
        let mut window = Window::new(ORDINARY, 10_000);
        let began = Instant::now();
        let ended = began + Duration::from_millis(100);
        (0..4).for_each(|_| window.begin_round(began));
        for has_more_rounds in [true, true, true, false] {
            window.end_round(100, has_more_rounds, ended);
        }
        assert_eq!(ORDINARY + window.growth(ended), 1000);
    }
}
