//! Keeps the requests that fail or hang to a small share of the sink's slots and rate
//! (docs/internals/guarantees.md#back-pressure). This file reads no clock: the caller passes the
//! time.
//!
//! A *call* is one request or several pipelined requests, and occupies one *slot* of the sink's
//! concurrency. Each call goes through `reserve`, `slot`, `begin`, `adapt` and `release`. A call
//! that exceeds its share is *held back*: it is not sent, and its messages are tried again later.
//!
//! A destination, such as one URL or topic, has its own adaptive limits. Its throttling lowers the
//! limits of the whole sink only if several destinations begin to throttle at about the same time.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use tokio::time::Instant;

use super::limits::{CallAdmission, Feedback, RequestLimits};
use crate::{Destination, RetryClass};

/// Retries get one in this many slots, and persistent failures the same share of a limited rate.
const RETRY_SHARE: u8 = 4;
/// A destination that does not respond gets one in this many slots.
const UNRESPONSIVE_SHARE: usize = 8;
/// A destination takes at most this many times the slots that are still free. So some slots always
/// remain for the other destinations, even if it stops responding.
const SLOTS_PER_FREE_SLOT: usize = 3;
/// A destination is unresponsive after this time without a response, or after
/// [`LATENCIES_TO_STALL`] times its latency if that is longer.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);
const LATENCIES_TO_STALL: u32 = 4;
/// How often an unresponsive destination gets a request beyond its share, since those in flight
/// can hang on after it has recovered.
const TRIAL_INTERVAL: Duration = Duration::from_secs(10);
/// The longest time for which a request is held back because of a rate, which can rise meanwhile.
const MAX_DEFERRAL: Duration = Duration::from_secs(5);
/// The interval at which the messages for a paused destination are tried again. Such a try sends
/// nothing, but can add evidence that the destination stores nothing while others do.
const PAUSE_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Throttling is widespread if this many destinations have begun it within [`WIDESPREAD_WINDOW`].
const WIDESPREAD_COUNT: usize = 3;
const WIDESPREAD_WINDOW: Duration = Duration::from_secs(5);
/// A destination counts as throttling for this time after it last did.
const THROTTLING_LIFETIME: Duration = Duration::from_secs(30);
/// The most destinations in the table, besides those with a request in flight.
const MAX_DESTINATIONS: usize = 4096;

/// The facts about a call that decide which shares it uses.
#[derive(Clone, Copy, Debug)]
pub struct CallRoute {
    /// The destination of the call, or the default if only the limits of the whole sink apply.
    pub destination: Destination,
    pub retry_class: RetryClass,
    /// The call is one of many small requests, so it competes with others for slots.
    pub shares_slots: bool,
    /// A call that cannot begin by this time because of its share is held back, so that its batch
    /// goes on. `None`: it is never held back.
    pub latest_start: Option<Instant>,
}

/// Why a call is held back. Its messages have not failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeferReason {
    /// Its share of the rate or of the slots is used up for about this time.
    Share(Duration),
    /// Its destination has asked for a pause, of which this time is left.
    Paused(Duration),
    /// Its destination has not responded to this many requests.
    Unresponsive(usize),
}

/// Whether a call may take a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SlotDecision {
    Allowed,
    /// The call must wait until another call has ended.
    WhenFree,
    Denied(DeferReason),
}

/// A call in flight. Its epochs count the decreases of the limits before it began, so that its
/// response is not held against limits that were lowered since.
#[derive(Clone, Copy, Debug)]
pub(super) struct CallTicket {
    pub(super) requests: usize,
    route: CallRoute,
    began: Instant,
    sink_epoch: u64,
    destination_epoch: u64,
}

/// The limits of a sink, and the shares of its destinations and retries in them.
#[derive(Debug)]
pub(super) struct CapacityShares {
    pub(super) sink: RequestLimits,
    destinations: BTreeMap<Destination, DestinationLimits>,
    retries_in_flight: usize,
    /// The start times for messages that keep failing while others are stored.
    persistent: StartSchedule,
    /// When destinations last began to throttle.
    throttling_starts: VecDeque<Instant>,
}

/// The limits and the recent responses of one destination.
#[derive(Debug)]
struct DestinationLimits {
    limits: RequestLimits,
    schedule: StartSchedule,
    last_request: Instant,
    last_throttled: Option<Instant>,
    /// The last response, or the first request after it.
    silent_since: Instant,
    /// The requests that have begun since the last response.
    without_response: usize,
    latency: Duration,
}

/// Hands out the start times of requests at a rate.
#[derive(Debug)]
struct StartSchedule {
    next_start: Instant,
    /// The time at which the most recently held-back request will be tried again.
    last_return: Instant,
}

impl DeferReason {
    /// When to try the call's messages again.
    pub fn delay(self) -> Duration {
        match self {
            Self::Share(delay) => delay,
            Self::Paused(remaining) => remaining.min(PAUSE_POLL_INTERVAL),
            Self::Unresponsive(_) => STALL_TIMEOUT,
        }
    }
}

impl CapacityShares {
    /// Creates the shares of a sink. `ceiling` is the configured maximum of requests per second.
    pub(super) fn new(ceiling: Option<f64>, now: Instant) -> Self {
        Self {
            sink: RequestLimits::new(ceiling, now),
            destinations: BTreeMap::new(),
            retries_in_flight: 0,
            persistent: StartSchedule::new(now),
            throttling_starts: VecDeque::new(),
        }
    }

    /// Reserves a start time within the call's shares of the rate.
    pub(super) fn reserve(
        &mut self,
        route: CallRoute,
        now: Instant,
    ) -> Result<Instant, DeferReason> {
        let Some(latest) = route.latest_start else {
            return Ok(now);
        };
        let mut start = now;
        if let Some(entry) = self.destinations.get_mut(&route.destination) {
            entry.limits.forget_unused_limits(now);
            entry.check_pause(now)?;
            if let Some(rate) = entry.limits.rate() {
                start = entry.schedule.reserve(rate, latest, now)?;
            }
        }
        if route.retry_class == RetryClass::Persistent
            && let Some(rate) = self.sink.rate()
        {
            let share = rate / f64::from(RETRY_SHARE);
            start = start.max(self.persistent.reserve(share, latest, now)?);
        }
        Ok(start)
    }

    /// Whether the call's shares allow it another of the sink's `concurrency` slots.
    pub(super) fn slot(&self, route: CallRoute, concurrency: usize, now: Instant) -> SlotDecision {
        if route.latest_start.is_none() {
            return SlotDecision::Allowed;
        }
        let entry = self.destinations.get(&route.destination);
        if let Some(Err(pause)) = entry.map(|entry| entry.check_pause(now)) {
            return SlotDecision::Denied(pause);
        }
        if !route.shares_slots {
            return SlotDecision::Allowed;
        }
        let free = concurrency.saturating_sub(self.sink.in_flight());
        let slot = entry.map_or(SlotDecision::Allowed, |entry| {
            entry.slot(concurrency, free, now)
        });
        let for_retries = (concurrency / usize::from(RETRY_SHARE)).max(1);
        if slot == SlotDecision::Allowed
            && route.retry_class != RetryClass::New
            && self.retries_in_flight >= for_retries
        {
            return SlotDecision::WhenFree;
        }
        slot
    }

    /// Begins a call of at most `wanted` requests, if the limits of the whole sink allow it.
    /// Otherwise the error has the earliest start time, or `None` if another call must end first.
    pub(super) fn begin(
        &mut self,
        route: CallRoute,
        wanted: usize,
        concurrency: usize,
        now: Instant,
    ) -> Result<CallTicket, Option<Instant>> {
        let (requests, sink_epoch) = match self.sink.admit(wanted, concurrency, now) {
            CallAdmission::Now { requests, epoch } => (requests, epoch),
            CallAdmission::At(time) => return Err(Some(time)),
            CallAdmission::WhenFree => return Err(None),
        };
        self.retries_in_flight += usize::from(route.retry_class != RetryClass::New);
        let mut destination_epoch = 0;
        if route.destination != Destination::default() {
            self.make_room(now);
            let entry = self.destinations.entry(route.destination);
            destination_epoch = entry
                .or_insert_with(|| DestinationLimits::new(now))
                .begin(now);
        }
        Ok(CallTicket {
            requests,
            route,
            began: now,
            sink_epoch,
            destination_epoch,
        })
    }

    /// Adapts the limits to the responses of a call.
    pub(super) fn adapt(&mut self, ticket: &CallTicket, mut feedback: Feedback, now: Instant) {
        let mut retry_class = ticket.route.retry_class;
        if let Some(entry) = self.destinations.get_mut(&ticket.route.destination) {
            let begins_throttling = feedback.throttled > 0 && !entry.is_throttling(now);
            entry.adapt(ticket, feedback, now);
            if retry_class == RetryClass::Repeated {
                self.sink.note_retry(feedback, now);
                retry_class = RetryClass::New;
            }
            // The whole sink slows down only if this destination is one of several that have just
            // begun to throttle.
            if !begins_throttling || !self.note_throttling_start(now) {
                feedback.throttled = 0;
            }
            let pauses_all = feedback.throttled > 0 && self.sink.is_heavily_throttled();
            if !pauses_all {
                feedback.retry_after = None;
            }
        }
        self.sink
            .adapt(feedback, retry_class, ticket.sink_epoch, now);
    }

    /// Frees the slot of a call that has ended, with or without a response.
    pub(super) fn release(&mut self, ticket: &CallTicket) {
        self.sink.release();
        self.retries_in_flight -= usize::from(ticket.route.retry_class != RetryClass::New);
        if let Some(entry) = self.destinations.get_mut(&ticket.route.destination) {
            entry.limits.release();
        }
    }

    /// Whether there are several destinations and all of them throttle, so that none is at fault.
    pub(super) fn all_destinations_throttle(&self, now: Instant) -> bool {
        let mut entries = self.destinations.values();
        entries.len() >= 2 && entries.all(|entry| entry.is_throttling(now))
    }

    /// Notes a destination that has begun to throttle. Returns whether throttling is widespread.
    fn note_throttling_start(&mut self, now: Instant) -> bool {
        self.throttling_starts
            .retain(|began| now.duration_since(*began) < WIDESPREAD_WINDOW);
        if self.throttling_starts.len() == WIDESPREAD_COUNT {
            self.throttling_starts.pop_front();
        }
        self.throttling_starts.push_back(now);
        self.throttling_starts.len() == WIDESPREAD_COUNT
    }

    /// Evicts idle destinations from a full table. They only have to learn their limits again.
    fn make_room(&mut self, now: Instant) {
        let capacity = MAX_DESTINATIONS + self.sink.in_flight();
        if self.destinations.len() < capacity {
            return;
        }
        let is_in_flight = |entry: &DestinationLimits| entry.limits.in_flight() > 0;
        self.destinations
            .retain(|_, entry| is_in_flight(entry) || entry.is_throttling(now));
        if self.destinations.len() > capacity / 2 {
            self.destinations.retain(|_, entry| is_in_flight(entry));
        }
    }
}

impl DestinationLimits {
    fn new(now: Instant) -> Self {
        Self {
            limits: RequestLimits::new(None, now),
            schedule: StartSchedule::new(now),
            last_request: now,
            last_throttled: None,
            silent_since: now,
            without_response: 0,
            latency: Duration::ZERO,
        }
    }

    fn check_pause(&self, now: Instant) -> Result<(), DeferReason> {
        let remaining = self.limits.paused_until().duration_since(now);
        if remaining.is_zero() {
            Ok(())
        } else {
            Err(DeferReason::Paused(remaining))
        }
    }

    fn is_throttling(&self, now: Instant) -> bool {
        let is_recent = |throttled: Instant| now.duration_since(throttled) < THROTTLING_LIFETIME;
        self.last_throttled.is_some_and(is_recent) || self.limits.paused_until() > now
    }

    /// Decides whether this destination may take another slot, while `free` of the sink's
    /// `concurrency` slots are unused. An unresponsive destination gets only a few slots, and an
    /// occasional trial request.
    fn slot(&self, concurrency: usize, free: usize, now: Instant) -> SlotDecision {
        let in_flight = self.limits.in_flight();
        let min_slots = (concurrency / UNRESPONSIVE_SHARE).max(1);
        let adapted = self.limits.concurrency();
        if in_flight < min_slots.min(adapted) {
            return SlotDecision::Allowed;
        }
        let has_share = in_flight < free.saturating_mul(SLOTS_PER_FREE_SLOT).min(adapted);
        let stall = STALL_TIMEOUT.max(self.latency.saturating_mul(LATENCIES_TO_STALL));
        let is_silent = now.duration_since(self.silent_since) >= stall;
        if is_silent && (self.without_response >= min_slots || !has_share) {
            let is_trial_due = now.duration_since(self.last_request) >= TRIAL_INTERVAL;
            return if is_trial_due && free > min_slots {
                SlotDecision::Allowed
            } else {
                SlotDecision::Denied(DeferReason::Unresponsive(
                    in_flight.max(self.without_response),
                ))
            };
        }
        if has_share {
            SlotDecision::Allowed
        } else {
            SlotDecision::WhenFree
        }
    }

    /// Counts a request that begins, and returns the epoch of the destination's limits.
    fn begin(&mut self, now: Instant) -> u64 {
        if self.without_response == 0 {
            self.silent_since = now;
        }
        self.without_response = self.without_response.saturating_add(1);
        self.last_request = now;
        self.limits.begin(1, now)
    }

    fn adapt(&mut self, ticket: &CallTicket, feedback: Feedback, now: Instant) {
        self.silent_since = now;
        self.without_response = 0;
        self.latency = now.duration_since(ticket.began);
        if feedback.throttled > 0 {
            self.last_throttled = Some(now);
        }
        // The limits ignore the throttling of a `Persistent` message. But a message can get that
        // class through successes at other destinations, so here it counts only as `Repeated`.
        let retry_class = ticket.route.retry_class.min(RetryClass::Repeated);
        self.limits
            .adapt(feedback, retry_class, ticket.destination_epoch, now);
    }
}

impl StartSchedule {
    const fn new(now: Instant) -> Self {
        Self {
            next_start: now,
            last_return: now,
        }
    }

    /// Reserves and returns the next start time at `rate` requests per second. If that time is
    /// after `latest`, the request is held back, and the error says for how long.
    fn reserve(
        &mut self,
        rate: f64,
        latest: Instant,
        now: Instant,
    ) -> Result<Instant, DeferReason> {
        let interval = Duration::from_secs_f64(1.0 / rate);
        let start = self.next_start.max(now);
        if start <= latest.max(now) {
            self.next_start = start + interval;
            return Ok(start);
        }
        // Held-back requests are spread out at twice the rate, so that enough of them are ready if
        // the rate rises.
        self.last_return = (self.last_return + interval / 2).max(start);
        self.last_return = self.last_return.min(now + MAX_DEFERRAL);
        Err(DeferReason::Share(self.last_return.duration_since(now)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONCURRENCY: usize = 64;
    const ACCEPTED: Feedback = Feedback {
        accepted: 1,
        throttled: 0,
        retry_after: None,
        is_batch: false,
    };
    const PAUSE: Feedback = Feedback {
        accepted: 0,
        throttled: 1,
        retry_after: Some(Duration::from_secs(60)),
        is_batch: false,
    };

    fn route(name: &str, retry_class: RetryClass, now: Instant) -> CallRoute {
        CallRoute {
            destination: Destination::named(name),
            retry_class,
            shares_slots: true,
            latest_start: Some(now),
        }
    }

    /// Begins as many calls as the route's share allows.
    fn fill(shares: &mut CapacityShares, route: CallRoute, now: Instant) -> Vec<CallTicket> {
        let begin = || {
            (shares.slot(route, CONCURRENCY, now) == SlotDecision::Allowed)
                .then(|| shares.begin(route, 1, CONCURRENCY, now).ok())
                .flatten()
        };
        std::iter::from_fn(begin).collect()
    }

    fn respond(shares: &mut CapacityShares, name: &str, feedback: Feedback, now: Instant) {
        let route = route(name, RetryClass::New, now);
        let ticket = shares.begin(route, 1, CONCURRENCY, now).unwrap();
        shares.adapt(&ticket, feedback, now);
        shares.release(&ticket);
    }

    #[test]
    fn a_destination_that_hangs_leaves_slots_to_the_others_and_then_gets_few() {
        let start = Instant::now();
        let mut shares = CapacityShares::new(None, start);
        let hanging = route("a", RetryClass::New, start);
        let tickets = fill(&mut shares, hanging, start);
        assert_eq!(tickets.len(), 48);
        let later = start + STALL_TIMEOUT;
        assert_eq!(
            shares.slot(hanging, CONCURRENCY, later),
            SlotDecision::Denied(DeferReason::Unresponsive(48))
        );
        let healthy = route("b", RetryClass::New, start);
        assert_eq!(
            shares.slot(healthy, CONCURRENCY, later),
            SlotDecision::Allowed
        );

        // The requests run into their timeout.
        tickets.iter().for_each(|ticket| shares.release(ticket));
        assert_eq!(fill(&mut shares, hanging, later).len(), 8);
        assert_eq!(fill(&mut shares, hanging, later + TRIAL_INTERVAL).len(), 1);
    }

    #[test]
    fn retries_get_a_quarter_of_the_slots_and_of_a_limited_rate() {
        let now = Instant::now();
        let retry = CallRoute {
            destination: Destination::default(),
            latest_start: Some(now + Duration::from_millis(999)),
            ..route("", RetryClass::Persistent, now)
        };
        assert_eq!(
            fill(&mut CapacityShares::new(None, now), retry, now).len(),
            16
        );
        let mut limited = CapacityShares::new(Some(100.0), now);
        let starts = std::iter::from_fn(|| limited.reserve(retry, now).ok());
        assert_eq!(starts.count(), 25);
    }

    #[test]
    fn one_destination_pauses_only_itself() {
        let now = Instant::now();
        let mut shares = CapacityShares::new(None, now);
        for _ in 0..100 {
            respond(&mut shares, "a", PAUSE, now);
        }
        assert_eq!(
            shares.reserve(route("a", RetryClass::New, now), now),
            Err(DeferReason::Paused(Duration::from_secs(60)))
        );
        assert_eq!(
            shares.reserve(route("b", RetryClass::New, now), now),
            Ok(now)
        );
        assert_eq!(
            (shares.sink.rate(), shares.sink.paused_until()),
            (None, now)
        );
    }

    #[test]
    fn widespread_throttling_slows_the_whole_sink() {
        let mut now = Instant::now();
        let mut shares = CapacityShares::new(None, now);
        for number in 0..100 {
            respond(&mut shares, &number.to_string(), ACCEPTED, now);
        }
        let mut throttled = 0;
        while shares.sink.paused_until() <= now {
            now += Duration::from_millis(100);
            respond(&mut shares, &throttled.to_string(), PAUSE, now);
            throttled += 1;
            assert_eq!(shares.sink.rate().is_some(), throttled >= 3);
        }
        assert!((10..20).contains(&throttled), "{throttled}");
    }

    #[test]
    fn the_table_is_bounded() {
        let now = Instant::now();
        let mut shares = CapacityShares::new(None, now);
        for number in 0..3 * MAX_DESTINATIONS {
            respond(&mut shares, &number.to_string(), ACCEPTED, now);
        }
        assert!(shares.destinations.len() <= MAX_DESTINATIONS + 1);
    }
}
