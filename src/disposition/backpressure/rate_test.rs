//! Finds out whether batches are throttled because of their rate or because of some messages. This
//! is no unit test: the running daemon makes the experiment.
//!
//! With a backlog, every batch can contain a message that is always throttled. jetsink then lowers
//! its rate so far that finding those messages, by splitting batches, takes minutes. A destination
//! with a low rate limit shows the same symptoms. To tell the two apart, jetsink lifts its own
//! limit for a few seconds, and checks whether the destination then accepts more requests.

use std::time::Duration;

use tokio::time::Instant;

use super::limits::{Feedback, to_count};
use crate::RetryClass;

/// Requests per second below which a test is worth its burst of requests.
pub(super) const LOW_RATE: f64 = 8.0;
/// A test begins when, at a low rate, this many batches were throttled and no new batch was
/// accepted, although [`ACCEPTED_PARTS`] smaller requests were accepted.
const THROTTLED_BATCHES: usize = 8;
const ACCEPTED_PARTS: usize = 3;
const TEST_DURATION: Duration = Duration::from_secs(5);
/// The rate was not the cause if the destination accepts this many times the earlier rate during
/// the test.
const REQUIRED_GAIN: f64 = 2.0;
/// How long jetsink trusts the rate limit after a test has confirmed it.
const TRUST_DURATION: Duration = Duration::from_secs(600);

/// The state of the test.
#[derive(Clone, Copy, Debug)]
pub(super) enum RateTest {
    /// Counts the responses since a new batch was last accepted.
    Watching {
        throttled_batches: usize,
        /// Single messages, and parts of split batches.
        accepted_parts: usize,
    },
    /// The limit is lifted, and the accepted requests are counted.
    Running {
        until: Instant,
        accepted: usize,
        earlier_rate: f64,
    },
    /// The test has shown a real rate limit, so no new test begins before this time.
    LimitConfirmed { until: Instant },
}

/// A change of the rate limit that the test asks its caller to make.
#[derive(Clone, Copy, Debug)]
pub(super) enum LimitChange {
    LiftLimit,
    /// Return to this rate, which applied before the test.
    RestoreLimit(f64),
}

impl RateTest {
    pub(super) const NEW: Self = Self::Watching {
        throttled_batches: 0,
        accepted_parts: 0,
    };

    pub(super) const fn has_confirmed_limit(&self) -> bool {
        matches!(self, Self::LimitConfirmed { .. })
    }

    /// Advances the test with the responses to one call. `rate` is the present rate limit, if any.
    /// Returns a change when a test begins, and when a test confirms the earlier limit.
    pub(super) fn note(
        &mut self,
        feedback: Feedback,
        retry_class: RetryClass,
        rate: Option<f64>,
        now: Instant,
    ) -> Option<LimitChange> {
        let low_rate = rate.filter(|rate| *rate < LOW_RATE);
        match self {
            Self::Watching {
                throttled_batches, ..
            } if feedback.accepted == 0 => {
                // Nothing was accepted. Only throttled batches at a low rate count.
                let is_batch_without_pause = feedback.is_batch && feedback.retry_after.is_none();
                if is_batch_without_pause && low_rate.is_some() {
                    *throttled_batches += feedback.throttled;
                }
            }
            Self::Watching {
                throttled_batches: throttled_batches @ 1..,
                accepted_parts,
            } if !feedback.is_batch || retry_class != RetryClass::New => {
                // A single message or a retry was accepted, although batches are throttled.
                *accepted_parts += 1;
                if *throttled_batches >= THROTTLED_BATCHES
                    && *accepted_parts >= ACCEPTED_PARTS
                    && let Some(earlier_rate) = low_rate
                {
                    *self = Self::Running {
                        until: now + TEST_DURATION,
                        accepted: 0,
                        earlier_rate,
                    };
                    return Some(LimitChange::LiftLimit);
                }
            }
            // A new batch was accepted, or no batch has been throttled.
            Self::Watching { .. } => *self = Self::NEW,
            Self::Running {
                until,
                accepted,
                earlier_rate,
            } => {
                *accepted += feedback.accepted;
                let earlier_rate = *earlier_rate;
                if *accepted >= to_count(REQUIRED_GAIN * earlier_rate * TEST_DURATION.as_secs_f64())
                {
                    // The rate was not the cause, so the limit stays lifted.
                    *self = Self::NEW;
                } else if *until <= now {
                    let until = now + TRUST_DURATION;
                    *self = Self::LimitConfirmed { until };
                    return Some(LimitChange::RestoreLimit(earlier_rate));
                }
            }
            Self::LimitConfirmed { until } if *until <= now => *self = Self::NEW,
            Self::LimitConfirmed { .. } => {}
        }
        None
    }
}
