//! Finds the request rate and the concurrency that a destination accepts. Both limits fall when the
//! destination throttles a request, and grow with each accepted request, as in TCP's congestion
//! control. This file reads no clock: the caller passes the time.
//!
//! A *call* is one request, or several pipelined requests. Each call goes through `admit`, then
//! `adapt` when its responses arrive, and finally `release`.
//!
//! Not all throttling is about the rate. A message is *stuck* if it is throttled at every try while
//! other messages are accepted, for example because its row is locked. Stuck messages do not lower
//! the limits. A call's [`RetryClass`] helps to recognize them: `Repeated` messages have failed
//! before while others were stored, and `Persistent` messages keep doing so.

use std::time::Duration;

use tokio::time::Instant;

use super::rate_test::{LOW_RATE, LimitChange, RateTest};
use crate::RetryClass;

/// The lowest adapted rate, in requests per second. A slower destination has to send `Retry-After`,
/// or rely on the backoff of the failed messages.
const MIN_RATE: f64 = 1.0;
/// The longest pause that a destination can ask for.
const MAX_PAUSE: Duration = Duration::from_secs(600);
/// The factor for the limits after an occasional throttled request.
const SMALL_DECREASE: f64 = 0.85;
/// The factor for the limits while more than [`HEAVILY_THROTTLED`] of the requests are throttled.
const LARGE_DECREASE: f64 = 0.5;
/// The share of throttled requests that shows a rate far above the destination's limit.
const HEAVILY_THROTTLED: f64 = 1.0 / 3.0;
/// Above this share of throttled requests, a real rate limit can be below a quarter of the rate. A
/// steep fall of the rate is then no sign of another cause; see `decrease`.
const MOSTLY_THROTTLED: f64 = 0.7;
/// The least rate that counts as the first peak, so that a quarter of it is above [`MIN_RATE`].
const MIN_PEAK: f64 = 5.0;
/// Where the rate is not the cause of throttling, the limit rises to this many times the rate.
const HEADROOM: f64 = 8.0;
/// The share of throttled requests is an average over about this many responses.
const RESPONSE_WINDOW: f64 = 32.0;
/// Growth of the rate for each accepted request. With [`SMALL_DECREASE`] about 3 % of the requests
/// are throttled.
const GROWTH_PER_REQUEST: f64 = 0.005;
/// Growth of the rate in a second, at most. Responses come late, so faster growth would overshoot.
const GROWTH_PER_SECOND: f64 = 0.25;
/// After this time without throttling the rate grows twice as fast, and ever faster from then on.
const ACCELERATION_TIME: Duration = Duration::from_secs(3);
/// After this time without throttling, a limit far above the actual rate is forgotten.
const UNUSED_LIMIT_LIFETIME: Duration = Duration::from_secs(30);
/// A pipelined write sends the messages of this time span together.
const BURST_DURATION: Duration = Duration::from_millis(20);
/// Timers are late by about this much. Without catching up, rates above 1,000/s could not be
/// reached.
const TIMER_SLACK: Duration = Duration::from_millis(2);
/// The share of throttled retries is an average over about this many of them.
const RETRY_WINDOW: f64 = 4.0;
/// At a rate limit, retries pass as often as first tries. If more than this share of them is
/// throttled again, their messages are the cause.
const STUCK_THRESHOLD: f64 = 0.75;
/// How long messages count as stuck after the last retry.
const STUCK_LIFETIME: Duration = Duration::from_secs(10);
const SECOND: Duration = Duration::from_secs(1);

/// The destination's responses to the requests of one call.
#[derive(Clone, Copy, Debug, Default)]
pub struct Feedback {
    pub accepted: usize,
    pub throttled: usize,
    /// The pause that the destination asked for.
    pub retry_after: Option<Duration>,
    /// The call was one request with several messages, any of which can have caused the response.
    pub is_batch: bool,
}

/// Whether a call can begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallAdmission {
    /// The call has begun, and can send this many requests. Pass `epoch` to `adapt`.
    Now { requests: usize, epoch: u64 },
    /// The call must wait until this time.
    At(Instant),
    /// The call must wait until another call has ended.
    WhenFree,
}

/// The limits of a sink, or of one of its destinations.
#[derive(Debug)]
pub(super) struct RequestLimits {
    /// The configured maximum of requests per second (`delivery.rate_limit`).
    ceiling: Option<f64>,
    /// The limits learned from responses. `None` while the destination does not throttle.
    adapted: Option<AdaptedLimits>,
    in_flight: usize,
    next_request: Instant,
    paused_until: Instant,
    /// The number of decreases so far. Requests that were sent before a decrease must not cause
    /// another one.
    epoch: u64,
    sent: RequestRateMeter,
    /// The share of recent requests that were throttled.
    throttled_share: f64,
    /// The share of recent retries that were throttled again.
    throttled_retry_share: f64,
    last_retry: Instant,
    /// Briefly lifts a very low limit, to find out whether the rate causes the throttling.
    rate_test: RateTest,
    last_accepted: Option<Instant>,
}

/// Limits that follow the responses of the destination.
#[derive(Clone, Copy, Debug)]
struct AdaptedLimits {
    rate: f64,
    concurrency: f64,
    /// When requests continued after the last decrease.
    since: Instant,
    /// Whether a request was accepted since the last decrease. If not, the destination may be down,
    /// so further throttling does not lower the limits.
    has_accepted: bool,
    /// The last throttled request cost a pause, so probing for a higher rate is expensive.
    caused_pause: bool,
    /// The rate before the present series of decreases.
    peak: f64,
}

impl RequestLimits {
    pub(super) fn new(ceiling: Option<f64>, now: Instant) -> Self {
        Self {
            ceiling,
            adapted: None,
            in_flight: 0,
            next_request: now,
            paused_until: now,
            epoch: 0,
            sent: RequestRateMeter {
                began: now,
                current: 0.0,
                previous: 0.0,
            },
            throttled_share: 0.0,
            throttled_retry_share: 0.0,
            last_retry: now,
            rate_test: RateTest::NEW,
            last_accepted: None,
        }
    }

    /// Returns the limit in requests per second: the lower of the adapted and the configured rate.
    pub(super) fn rate(&self) -> Option<f64> {
        self.adapted
            .map(|adapted| adapted.rate)
            .into_iter()
            .chain(self.ceiling)
            .reduce(f64::min)
    }

    pub(super) const fn paused_until(&self) -> Instant {
        self.paused_until
    }

    pub(super) const fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Returns the adapted limit for calls in flight, or `usize::MAX` if there is no limit.
    pub(super) fn concurrency(&self) -> usize {
        self.adapted
            .map_or(usize::MAX, |adapted| to_count(adapted.concurrency))
    }

    /// Whether a large share of the recent requests was throttled.
    pub(super) fn is_heavily_throttled(&self) -> bool {
        self.throttled_share > HEAVILY_THROTTLED
    }

    /// Begins a call of at most `wanted` requests, if the limits allow it. `concurrency` is the
    /// limit of the sink itself.
    pub(super) fn admit(
        &mut self,
        wanted: usize,
        concurrency: usize,
        now: Instant,
    ) -> CallAdmission {
        self.forget_unused_limits(now);
        let earliest = self.next_request.max(self.paused_until);
        if earliest > now {
            return CallAdmission::At(earliest);
        }
        if self.in_flight >= concurrency.min(self.concurrency()).max(1) {
            return CallAdmission::WhenFree;
        }
        let mut requests = wanted;
        if let Some(rate) = self.rate() {
            requests = to_count(rate * BURST_DURATION.as_secs_f64()).clamp(1, wanted.max(1));
            let slot = earliest.max(now.checked_sub(TIMER_SLACK).unwrap_or(now));
            self.next_request = slot + Duration::from_secs_f64(to_float(requests) / rate);
        }
        let epoch = self.begin(requests, now);
        CallAdmission::Now { requests, epoch }
    }

    /// Counts a call that begins. Returns the epoch for [`adapt`](Self::adapt).
    pub(super) fn begin(&mut self, requests: usize, now: Instant) -> u64 {
        self.in_flight += 1;
        self.sent.add(to_float(requests), now);
        self.epoch
    }

    /// Counts a call that has ended, with or without a response.
    pub(super) const fn release(&mut self) {
        self.in_flight = self.in_flight.saturating_sub(1);
    }

    /// Adapts the limits to the responses of a call that began in `epoch`.
    pub(super) fn adapt(
        &mut self,
        mut feedback: Feedback,
        retry_class: RetryClass,
        epoch: u64,
        now: Instant,
    ) {
        if feedback.accepted > 0 {
            self.last_accepted = Some(now);
        }
        if retry_class == RetryClass::Repeated {
            self.note_retry(feedback, now);
        }
        self.follow_rate_test(feedback, retry_class, now);
        // Throttling that stuck messages cause is ignored, since a lower rate would not help them.
        let are_messages_stuck = self.are_messages_stuck(now);
        let is_caused_by_messages = retry_class == RetryClass::Persistent
            || (are_messages_stuck && (retry_class == RetryClass::Repeated || feedback.is_batch));
        if !is_caused_by_messages || (feedback.throttled == 0 && are_messages_stuck) {
            self.throttled_share = updated_share(self.throttled_share, feedback, RESPONSE_WINDOW);
        }
        if are_messages_stuck && !self.is_heavily_throttled() {
            self.adapted = None;
        }
        if is_caused_by_messages || (are_messages_stuck && !self.is_heavily_throttled()) {
            feedback.throttled = 0;
            feedback.retry_after = None;
        }
        if let Some(pause) = feedback.retry_after {
            self.paused_until = self.paused_until.max(now + pause.min(MAX_PAUSE));
        }
        // The call began before the last decrease, so it says nothing about the present limits.
        if epoch != self.epoch {
            return;
        }
        if feedback.accepted > 0
            && let Some(adapted) = &mut self.adapted
        {
            adapted.increase(to_float(feedback.accepted), now);
            adapted.rate = adapted.rate.min(self.ceiling.unwrap_or(f64::MAX));
        }
        if feedback.throttled > 0 && self.adapted.is_none_or(|adapted| adapted.has_accepted) {
            self.decrease(feedback, now);
        }
    }

    /// Updates the share of throttled retries, from which stuck messages are recognized.
    pub(super) fn note_retry(&mut self, feedback: Feedback, now: Instant) {
        self.throttled_retry_share =
            updated_share(self.throttled_retry_share, feedback, RETRY_WINDOW);
        self.last_retry = now;
    }

    /// Passes the responses to the rate test, and lifts or restores the limits as the test asks.
    fn follow_rate_test(&mut self, feedback: Feedback, retry_class: RetryClass, now: Instant) {
        let rate = self.adapted.map(|adapted| adapted.rate);
        match self.rate_test.note(feedback, retry_class, rate, now) {
            Some(LimitChange::LiftLimit) => {
                // These values make messages count as stuck, so `adapt` drops the adapted limits.
                self.throttled_retry_share = 1.0;
                self.last_retry = now;
                self.throttled_share = 0.0;
            }
            Some(LimitChange::RestoreLimit(rate)) => {
                self.throttled_share = 1.0;
                self.limit_to(rate, 1.0, rate, false, now);
            }
            None => {}
        }
    }

    /// Whether certain messages are throttled at every try while others pass. A lower rate would
    /// not help them.
    fn are_messages_stuck(&self, now: Instant) -> bool {
        let others_pass = self
            .last_accepted
            .is_some_and(|accepted| now.duration_since(accepted) < 2 * SECOND);
        let is_recent = now.duration_since(self.last_retry) < STUCK_LIFETIME;
        self.throttled_retry_share > STUCK_THRESHOLD
            && is_recent
            && others_pass
            && !self.rate_test.has_confirmed_limit()
    }

    /// Lowers the rate and the concurrency after a throttled request. If the rate has already
    /// fallen below a quarter of its peak without ending the throttling, raises the limits again
    /// instead.
    fn decrease(&mut self, feedback: Feedback, now: Instant) {
        let caused_pause = feedback.retry_after.is_some();
        let is_heavily_throttled = self.is_heavily_throttled();
        let factor = if is_heavily_throttled {
            LARGE_DECREASE
        } else {
            SMALL_DECREASE
        };
        let throttled_rate = self
            .adapted
            .map_or_else(|| self.sent.per_second(now), |adapted| adapted.rate);
        let earlier_peak = self.adapted.map_or(MIN_PEAK, |adapted| adapted.peak);
        let is_new_series = caused_pause || self.throttled_share > MOSTLY_THROTTLED;
        let mut peak = if is_new_series {
            throttled_rate
        } else {
            earlier_peak.max(throttled_rate)
        };
        let mut rate = throttled_rate * factor;
        let mut concurrency = to_float(self.in_flight) * factor;
        // Batches at a low rate still carry many messages, so the rate test decides about them
        // instead.
        let is_peak_comparable = self.adapted.is_some() && (peak >= LOW_RATE || !feedback.is_batch);
        if is_peak_comparable && throttled_rate < peak / 4.0 {
            // A quarter of the rate is still throttled, so the rate is not the cause. Perhaps one
            // server behind a load balancer fails.
            peak = peak.max(HEADROOM * self.sent.per_second(now));
            rate = peak;
            concurrency = f64::INFINITY;
        }
        self.limit_to(rate, concurrency, peak, caused_pause, now);
    }

    /// Replaces the adapted limits, and begins a new epoch.
    fn limit_to(
        &mut self,
        rate: f64,
        concurrency: f64,
        peak: f64,
        caused_pause: bool,
        now: Instant,
    ) {
        self.epoch += 1;
        self.adapted = Some(AdaptedLimits {
            rate: rate.max(MIN_RATE),
            concurrency: concurrency.max(1.0),
            since: self.paused_until.max(now),
            has_accepted: false,
            caused_pause,
            peak,
        });
    }

    /// Drops the adapted limits if the last decrease is long past and the actual rate is far below
    /// them.
    pub(super) fn forget_unused_limits(&mut self, now: Instant) {
        let sent = &mut self.sent;
        self.adapted.take_if(|adapted| {
            now.duration_since(adapted.since) > UNUSED_LIMIT_LIFETIME
                && adapted.has_accepted
                && adapted.rate > 4.0 * sent.per_second(now)
        });
    }
}

impl AdaptedLimits {
    /// Raises the rate and the concurrency after a call with `accepted` successful requests.
    fn increase(&mut self, accepted: f64, now: Instant) {
        let unthrottled_periods = now
            .duration_since(self.since)
            .div_duration_f64(ACCELERATION_TIME);
        let damping = if self.caused_pause { 0.25 } else { 1.0 };
        let growth = GROWTH_PER_REQUEST.min(GROWTH_PER_SECOND / self.rate)
            * damping
            * (1.0 + unthrottled_periods * unthrottled_periods);
        self.rate *= 1.0 + (growth * accepted).min(1.0);
        self.concurrency += 1.0 / (4.0 * self.concurrency);
        self.has_accepted = true;
    }
}

/// Estimates the requests per second from the counts of the current and the previous second.
#[derive(Debug)]
struct RequestRateMeter {
    /// When the current second began.
    began: Instant,
    current: f64,
    previous: f64,
}

impl RequestRateMeter {
    fn add(&mut self, events: f64, now: Instant) {
        self.advance(now);
        self.current += events;
    }

    fn per_second(&mut self, now: Instant) -> f64 {
        self.advance(now);
        self.current + self.previous * (1.0 - now.duration_since(self.began).as_secs_f64())
    }

    fn advance(&mut self, now: Instant) {
        let elapsed = now.duration_since(self.began);
        if elapsed >= 2 * SECOND {
            *self = Self {
                began: now,
                current: 0.0,
                previous: 0.0,
            };
        } else if elapsed >= SECOND {
            *self = Self {
                began: self.began + SECOND,
                current: 0.0,
                previous: self.current,
            };
        }
    }
}

/// Returns the moving average `share` of throttled requests, updated with `feedback`. The average
/// spans about `length` responses.
fn updated_share(share: f64, feedback: Feedback, length: f64) -> f64 {
    let responses = to_float(feedback.accepted + feedback.throttled);
    if responses == 0.0 {
        return share;
    }
    let latest = to_float(feedback.throttled) / responses;
    share + (latest - share) * (responses / length).min(1.0)
}

fn to_float(count: usize) -> f64 {
    f64::from(u32::try_from(count).unwrap_or(u32::MAX))
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the cast saturates, as wanted"
)]
pub(super) const fn to_count(number: f64) -> usize {
    number as usize
}

#[cfg(test)]
mod tests;
