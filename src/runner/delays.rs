//! The delays between tries, with jitter from one seed, so that a simulation can be repeated.

use std::time::Duration;

use jetsink_base::backoff::{Backoff, Rng};
use parking_lot::Mutex;

/// Computes randomized delays. All tasks of a runner share its random number generator.
#[derive(Debug)]
pub(super) struct Delays {
    retry: Backoff,
    rng: Mutex<Rng>,
}

impl Delays {
    pub(super) fn new(retry: Backoff, seed: u64) -> Self {
        Self {
            retry,
            rng: Mutex::new(Rng::seeded(seed)),
        }
    }

    /// The delay of `delivery.retry` after this many failures.
    pub(super) fn retry(&self, failures: u32) -> Duration {
        self.draw(|rng| self.retry.delay(failures.max(1), rng))
    }

    /// Computes the delay of a backoff other than `delivery.retry`, with the shared generator.
    pub(super) fn draw(&self, delay: impl FnOnce(&mut Rng) -> Duration) -> Duration {
        delay(&mut self.rng.lock())
    }
}
