//! Delays pulls while the server refuses them. The delays grow and have jitter, so that several
//! daemons do not pull at the same time.

use std::time::Duration;

use jetsink_base::backoff::{Backoff, Rng};
use tokio::time::Instant;

/// The delay after a refusal: at least a second. It is shorter than the time for which jetsink
/// reports a denial, so that a lasting denial is reported without a gap.
const REFUSAL_BACKOFF: Backoff = Backoff {
    initial: Duration::from_millis(1500),
    max: Duration::from_secs(9),
    multiplier: 2.0,
    jitter: 1.0 / 3.0,
    limit: None,
};
/// After a change of the leader, or when the server stops. Another server takes over soon.
const BRIEF_PAUSE: Backoff = Backoff {
    initial: Duration::from_millis(500),
    max: Duration::from_millis(500),
    multiplier: 1.0,
    jitter: 0.5,
    limit: None,
};

/// The delay before the next pull.
#[derive(Debug)]
pub(super) struct Pace {
    not_before: Instant,
    /// The number of refusals in a row.
    refusals: u32,
    rng: Rng,
}

impl Pace {
    pub(super) fn new(rng: Rng) -> Self {
        Self {
            not_before: Instant::now(),
            refusals: 0,
            rng,
        }
    }

    /// The earliest time for the next pull.
    pub(super) const fn not_before(&self) -> Instant {
        self.not_before
    }

    /// A pull was refused or not answered. Returns the number of refusals in a row.
    pub(super) fn refused(&mut self) -> u32 {
        self.refusals = self.refusals.saturating_add(1);
        self.not_before = Instant::now() + REFUSAL_BACKOFF.delay(self.refusals, &mut self.rng);
        self.refusals
    }

    /// Delays the next pull briefly, for example while another server takes over.
    pub(super) fn pause_briefly(&mut self) {
        self.not_before = Instant::now() + BRIEF_PAUSE.delay(1, &mut self.rng);
    }

    /// The server serves the pulls.
    pub(super) const fn note_served(&mut self) {
        self.refusals = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn refusals_are_at_least_a_second_apart_and_daemons_do_not_march_in_step() {
        let mut paces = [Pace::new(Rng::seeded(1)), Pace::new(Rng::seeded(2))];
        for nominal in [1500, 3000, 6000, 9000, 9000] {
            let now = Instant::now();
            let delays = paces.each_mut().map(|pace| {
                pace.refused();
                pace.not_before().duration_since(now)
            });
            for delay in delays {
                assert!(
                    delay >= Duration::from_secs(1) && delay <= Duration::from_millis(nominal),
                    "{delay:?}"
                );
            }
            assert_ne!(delays[0], delays[1]);
        }
        let [pace, _] = &mut paces;
        pace.note_served();
        assert_eq!(pace.refused(), 1);
        pace.pause_briefly();
        let wait = pace.not_before().duration_since(Instant::now());
        assert!(
            wait >= Duration::from_millis(250) && wait <= Duration::from_millis(500),
            "{wait:?}"
        );
    }
}
