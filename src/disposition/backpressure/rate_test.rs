//! Finds out whether batches are throttled because of their rate or because of some messages.
//!
//! This is production code: the running daemon makes the test.
//!
//! With a backlog every batch can contain a message that is always throttled. The rate then falls
//! so low that the search for those messages takes minutes. A low rate limit looks alike, so
//! jetsink tests for a moment whether the destination accepts more requests without a limit.

use std::time::Duration;

use tokio::time::Instant;

use super::limits::{Feedback, to_count};
use crate::disposition::RetryClass;

/// Requests per second below which a test is worth its burst of requests.
pub(super) const LOW_RATE: f64 = 8.0;
/// A test begins when no new batch is accepted at a low rate, although this many batches were sent
/// and [`ACCEPTED_PARTS`] smaller requests have passed.
const THROTTLED_BATCHES: usize = 8;
const ACCEPTED_PARTS: usize = 3;
const TEST_DURATION: Duration = Duration::from_secs(5);
/// The rate was not the cause if the test gets this many times the earlier rate accepted.
const REQUIRED_GAIN: f64 = 2.0;
/// How long jetsink trusts the rate limit after a test has confirmed it.
const TRUST_DURATION: Duration = Duration::from_secs(600);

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

/// What the limits must do.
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

    /// Notes the response to one call. `rate` is the present limit, if there is one.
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
                let is_batch_without_pause = feedback.is_batch && feedback.retry_after.is_none();
                *throttled_batches +=
                    feedback.throttled * usize::from(is_batch_without_pause && low_rate.is_some());
            }
            Self::Watching {
                throttled_batches: throttled_batches @ 1..,
                accepted_parts,
            } if !feedback.is_batch || retry_class != RetryClass::New => {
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
