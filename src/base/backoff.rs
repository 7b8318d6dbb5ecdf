//! Delays between tries: they grow, are bounded, and are partly random.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::time::Duration;

use schemars::JsonSchema;
use serde::Deserialize;

use crate::value::ConfigDuration;

/// Delays between tries (`[delivery.retry]`).
#[derive(Clone, Copy, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Backoff {
    /// The delay before the first retry. At most `max`.
    #[serde(with = "ConfigDuration")]
    pub initial: Duration,
    /// The longest delay between two attempts.
    #[serde(with = "ConfigDuration")]
    pub max: Duration,
    /// Each delay is this many times as long as the previous delay, up to `max`.
    #[schemars(range(min = 1, max = 100))]
    pub multiplier: f64,
    /// Each delay is shortened by a random fraction, up to this value.
    #[schemars(range(min = 0, max = 0.5))]
    pub jitter: f64,
    /// A message that has failed alone this many times with an unclear error, such as HTTP 500 or a
    /// timeout, becomes a dead letter. An outage with such errors then makes dead letters too. Not
    /// set: jetsink first needs evidence against the message.
    /// See docs/internals/guarantees.md#failed-writes. Example: `3`.
    #[schemars(range(min = 1, max = u32::MAX))]
    pub limit: Option<u32>,
}

impl Default for Backoff {
    fn default() -> Self {
        Self::between(Duration::from_millis(250), Duration::from_secs(30))
    }
}

impl Backoff {
    /// Delays that double from `initial` up to `max`.
    pub const fn between(initial: Duration, max: Duration) -> Self {
        Self {
            initial,
            max,
            multiplier: 2.0,
            jitter: 0.5,
            limit: None,
        }
    }

    /// The delay before try number `failures + 1`, `failures` ≥ 1. Never below half of `initial` and never above `max`.
    #[must_use]
    pub fn delay(&self, failures: u32, rng: &mut Rng) -> Duration {
        let jitter = self.jitter.clamp(0.0, 0.5);
        Duration::from_secs_f64(self.nominal_seconds(failures) * (1.0 - jitter * rng.fraction()))
    }

    pub fn delay_without_jitter(&self, failures: u32) -> Duration {
        Duration::from_secs_f64(self.nominal_seconds(failures))
    }

    fn nominal_seconds(&self, failures: u32) -> f64 {
        let exponent = i32::try_from(failures.saturating_sub(1)).unwrap_or(i32::MAX);
        (self.initial.as_secs_f64() * self.multiplier.max(1.0).powi(exponent)).clamp(
            self.initial.as_secs_f64(),
            self.max.max(self.initial).as_secs_f64(),
        )
    }
}

/// A small random generator (splitmix64) for jitter. The same seed gives the same numbers, so that a simulation can
/// be repeated. Not for secrets.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// A generator that always gives the same numbers for the same seed.
    #[must_use]
    pub const fn seeded(seed: u64) -> Self {
        Self(seed)
    }

    /// A generator that gives other numbers in every process.
    #[must_use]
    pub fn random() -> Self {
        Self(RandomState::new().build_hasher().finish())
    }

    /// The next number.
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// A number of at least 0 and below 1.
    pub fn fraction(&mut self) -> f64 {
        let bits = u32::try_from(self.next_u64() >> 32).unwrap_or(0);
        f64::from(bits) / (f64::from(u32::MAX) + 1.0)
    }

    /// A number of at least 0 and below `bound`; 0 when `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.next_u64().checked_rem(bound).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert, proptest};

    use super::*;

    proptest! {
            #[test]
            fn a_delay_keeps_its_floor_and_its_ceiling(
                initial in 1u64..5_000, max in 1u64..100_000, multiplier in 0.0f64..10.0, jitter in 0.0f64..2.0,
                failures in 0u32..1_000, seed in any::<u64>(),
            ) {
                let backoff = Backoff {
                    initial: Duration::from_millis(initial), max: Duration::from_millis(max), multiplier, jitter,
    limit: None,
                };
                let delay = backoff.delay(failures, &mut Rng::seeded(seed));
                prop_assert!(delay >= backoff.initial / 2 - Duration::from_nanos(1));
                prop_assert!(delay <= backoff.max.max(backoff.initial));
            }
        }

    #[test]
    fn delays_grow_by_the_multiplier() {
        let backoff = Backoff {
            jitter: 0.0,
            ..Backoff::default()
        };
        let mut rng = Rng::seeded(1);
        let delays: Vec<_> = (1..=4)
            .map(|failures| backoff.delay(failures, &mut rng).as_millis())
            .collect();
        assert_eq!(delays, [250, 500, 1000, 2000]);
    }
}
