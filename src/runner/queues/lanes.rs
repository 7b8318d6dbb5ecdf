//! Lanes: the queues of messages that wait for the sink, in the order in which the sink must store
//! them (docs/internals/guarantees.md#order).
//!
//! Several batches of a lane can be in flight. Each gets a [`Turn`], which the sink awaits before
//! it stores the batch. A batch that is not full *lingers*: it waits for more messages.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use jetsink_delivery::{Budget, Order, Received, SinkLimits, Turn, TurnOver, TurnQueue};
use jetsink_telemetry::BatchEnd;
use tokio::time::Instant;

use super::key_order::KeyOrder;
use crate::settings::DeliverySettings;
use crate::work::{PendingRetry, Work};

/// While this many batches of a lane are in flight, only a full batch can start.
const PIPELINED_BATCHES: usize = 2;

/// Without `delivery.linger` a batch that is not full begins at the earliest this long after the
/// one before it. So a message that comes alone is written at once, and at steady rates one sync
/// and one acknowledgement serve several messages.
pub(crate) const MIN_BATCH_INTERVAL: Duration = Duration::from_millis(5);

/// The room for messages that an idle lane keeps.
const IDLE_CAPACITY: usize = 128;

/// All lanes: one with `order = "stream"` or `"any"`, several with `"subject"`.
#[derive(Debug)]
pub(crate) struct Lanes {
    lanes: Vec<Lane>,
    /// The limits of a batch.
    limits: Budget,
    /// The largest number of records that the sink takes in one write.
    max_records: usize,
    order: Order,
    strict: bool,
    /// Whether a batch waits for the earlier batches of its lane.
    takes_turns: bool,
    /// The claims that can hold a lane. `None` without `delivery.strict`.
    key_order: Option<Arc<KeyOrder>>,
}

#[derive(Debug, Default)]
struct Lane {
    queue: VecDeque<Work>,
    bytes: usize,
    turns: TurnQueue,
    /// Counts the batches in their first try: each of them holds a clone.
    first_tries: Arc<()>,
    /// With `delivery.strict`: the time until which the lane waits for its first record, which has
    /// failed.
    blocked_until: Option<Instant>,
    oldest_arrival: Option<Instant>,
    /// Records of an earlier batch are in the queue, so the next batch does not linger.
    has_lingered: bool,
    /// When the last batch began.
    last_batch_began: Option<Instant>,
}

/// An end of the queues.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LaneEnd {
    Oldest,
    Newest,
}

/// A batch that is ready for the sink.
#[derive(Debug)]
pub(crate) struct ReadyBatch {
    pub(crate) work: Vec<Work>,
    pub(crate) turn: Turn,
    pub(crate) first_try: FirstTry,
    /// The limit that closed the batch. `None`: the batch has room for more.
    pub(crate) limit: Option<BatchEnd>,
}

impl ReadyBatch {
    /// A batch that belongs to no lane, and waits for no other.
    pub(crate) fn out_of_turn(work: Vec<Work>) -> Self {
        Self {
            work,
            turn: Turn::now(),
            first_try: FirstTry::default(),
            limit: Some(BatchEnd::Recovery),
        }
    }
}

/// A batch holds this during its first try. When it is dropped, the sink can store the next batch
/// of the lane.
#[derive(Debug, Default)]
pub(crate) struct FirstTry {
    turn_guard: Option<TurnOver>,
    _first_tries: Option<Arc<()>>,
    /// How many earlier batches of the lane were still in their first try when this batch began. It
    /// waits for them.
    pub(crate) batches_ahead: u32,
}

impl FirstTry {
    /// Lets the next batch begin while this batch is still being written.
    pub(crate) fn end_turn(&mut self) {
        drop(self.turn_guard.take());
    }
}

impl Lanes {
    pub(crate) fn new(
        settings: &DeliverySettings,
        limits: SinkLimits,
        key_order: Option<&Arc<KeyOrder>>,
    ) -> Self {
        let count = if settings.order == Order::Subject {
            settings.max_in_flight_batches.max(1)
        } else {
            1
        };
        Self {
            lanes: (0..count).map(|_| Lane::default()).collect(),
            limits: Budget {
                messages: settings.batch_size.min(limits.max_records).max(1),
                bytes: settings.batch_bytes.min(limits.max_bytes).max(1),
            },
            max_records: limits.max_records,
            order: settings.order,
            strict: settings.strict,
            takes_turns: settings.order != Order::Any || settings.keeps_key_order,
            key_order: key_order.filter(|_| settings.strict).cloned(),
        }
    }

    /// Sets the batch size that the bound durable and the speed of the sink allow.
    pub(crate) fn set_batch_size(&mut self, batch_size: usize) {
        self.limits.messages = batch_size.min(self.max_records).max(1);
    }

    /// The largest number of records in a batch.
    pub(crate) const fn batch_size(&self) -> usize {
        self.limits.messages
    }

    /// Frees the room that a burst has left in the queues.
    pub(crate) fn shrink(&mut self) {
        for lane in &mut self.lanes {
            lane.queue.shrink_to(IDLE_CAPACITY);
        }
    }

    /// Appends a delivery to its lane.
    pub(crate) fn push(&mut self, received: Received, now: Instant) {
        if let Some(lane) = self.lane_of(&received.envelope().subject) {
            lane.oldest_arrival.get_or_insert(now);
            lane.bytes += received.envelope().weight();
            lane.queue.push_back(Work::New(received));
        }
    }

    /// Puts work back before everything newer. With `strict` the lane then waits until its failed
    /// records are due.
    pub(crate) fn put_first(&mut self, work: Vec<Work>, now: Instant) {
        if work.is_empty() {
            return;
        }
        let strict = self.strict;
        for message in work.into_iter().rev() {
            let Some(lane) = self.lane_of(&message.envelope().subject) else {
                continue;
            };
            match &message {
                Work::Again(retry) if strict && retry.history.failures > 0 => {
                    lane.blocked_until = lane.blocked_until.max(Some(retry.due));
                }
                Work::Again(_) => {}
                Work::New(_) => drop(lane.oldest_arrival.get_or_insert(now)),
            }
            // This work has waited for a batch once already.
            lane.has_lingered |= matches!(message, Work::Again(_));
            lane.bytes += message.envelope().weight();
            lane.queue.push_front(message);
        }
        // Rounds do not end in the order in which they began.
        for lane in &mut self.lanes {
            lane.queue
                .make_contiguous()
                .sort_by_key(|work| work.envelope().identity());
        }
    }

    /// Takes the message that has waited longest, or the newest one.
    pub(crate) fn take_one(&mut self, end: LaneEnd) -> Option<Work> {
        let sequence = |work: Option<&Work>| work.map(|work| work.envelope().stream_sequence);
        let lanes = self.lanes.iter_mut().filter(|lane| !lane.queue.is_empty());
        let lane = match end {
            LaneEnd::Oldest => lanes.min_by_key(|lane| sequence(lane.queue.front())),
            LaneEnd::Newest => lanes.max_by_key(|lane| sequence(lane.queue.back())),
        }?;
        let work = match end {
            LaneEnd::Oldest => lane.queue.pop_front(),
            LaneEnd::Newest => lane.queue.pop_back(),
        }?;
        lane.bytes = lane.bytes.saturating_sub(work.envelope().weight());
        if lane.queue.is_empty() {
            lane.reset();
        }
        Some(work)
    }

    /// Takes up to `count` messages from the front of this subject's lane.
    pub(crate) fn take_first(&mut self, subject: &str, count: usize) -> Vec<Work> {
        let Some(lane) = self.lane_of(subject) else {
            return Vec::new();
        };
        let work = Vec::from_iter(lane.queue.drain(..count.min(lane.queue.len())));
        lane.bytes = lane.queue.iter().map(|work| work.envelope().weight()).sum();
        work
    }

    /// Whether the last message of each lane was delivered before. False if the lanes are empty.
    pub(crate) fn ends_with_redelivery(&self) -> bool {
        let mut newest = self.lanes.iter().filter_map(|lane| lane.queue.back());
        !self.is_empty() && newest.all(|work| work.envelope().delivery_count > 1)
    }

    /// Takes the next batch that can be written now, with `max_size` records at the most.
    pub(crate) fn next_batch(
        &mut self,
        now: Instant,
        linger: Option<Duration>,
        max_size: usize,
    ) -> Option<ReadyBatch> {
        let order = self.order;
        let strict = self.strict;
        let limits = Budget {
            messages: self.limits.messages.min(max_size),
            ..self.limits
        };
        let key_order = self.key_order.as_deref();
        let lane = self.lanes.iter_mut().find(|lane| {
            lane.may_start_batch(now, linger, order, strict, limits) && !lane.is_held(key_order)
        })?;
        let has_enough_bytes = lane.bytes >= limits.bytes;
        let work = lane.take_batch(limits);
        let limit = if work.len() >= self.limits.messages {
            Some(BatchEnd::Size)
        } else if has_enough_bytes {
            Some(BatchEnd::Bytes)
        } else {
            (!lane.queue.is_empty()).then_some(BatchEnd::Recovery)
        };
        lane.blocked_until = None;
        lane.last_batch_began = Some(now);
        let first_tries = lane.first_tries();
        let mut first_try = FirstTry {
            _first_tries: Some(Arc::clone(&lane.first_tries)),
            ..FirstTry::default()
        };
        let turn = if self.takes_turns {
            let (turn, turn_guard) = lane.turns.take();
            first_try.turn_guard = Some(turn_guard);
            first_try.batches_ahead = u32::try_from(first_tries).unwrap_or(u32::MAX);
            turn
        } else {
            Turn::now()
        };
        Some(ReadyBatch {
            work,
            turn,
            first_try,
            limit,
        })
    }

    /// The records in the lanes that have been in a round before.
    pub(crate) fn pending_retries(&self) -> impl Iterator<Item = &PendingRetry> {
        self.lanes
            .iter()
            .flat_map(|lane| &lane.queue)
            .filter_map(Work::as_retry)
    }

    /// How many messages wait.
    pub(crate) fn len(&self) -> usize {
        self.lanes.iter().map(|lane| lane.queue.len()).sum()
    }

    /// Whether nothing waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.lanes.iter().all(|lane| lane.queue.is_empty())
    }

    /// Whether a strict lane waits for a record that failed.
    pub(crate) fn is_blocked(&self) -> bool {
        self.lanes.iter().any(|lane| lane.blocked_until.is_some())
    }

    /// Whether a strict lane waits for the dead letter of an older message.
    pub(crate) fn is_held(&self) -> bool {
        let key_order = self.key_order.as_deref();
        self.lanes.iter().any(|lane| lane.is_held(key_order))
    }

    /// When the next waiting lane can continue; always later than `now`.
    pub(crate) fn next_wake(&self, now: Instant, linger: Option<Duration>) -> Option<Instant> {
        let blocked = self.lanes.iter().filter_map(|lane| lane.blocked_until);
        let lingering = self.lanes.iter().filter(|lane| !lane.queue.is_empty());
        blocked
            .chain(lingering.filter_map(|lane| lane.lingers_until(linger)))
            .filter(|wake| *wake > now)
            .min()
    }

    /// Until when only a full batch can begin. `None`: a new message can begin a batch at once.
    pub(crate) fn lingers_until(&self, linger: Option<Duration>) -> Option<Instant> {
        if self.strict {
            return None;
        }
        let ends = self.lanes.iter().map(|lane| lane.lingers_until(linger));
        // `None` sorts first, so one lane that does not linger decides.
        ends.min().flatten()
    }

    /// The subject whose lane holds more than its share of `permits`, if one does.
    pub(crate) fn subject_over_share(&self, permits: usize) -> Option<&str> {
        if self.lanes.len() < 2 {
            return None;
        }
        let share = (permits / self.lanes.len()).max(1);
        let lane = self.lanes.iter().find(|lane| lane.queue.len() >= share)?;
        lane.queue
            .front()
            .map(|work| work.envelope().subject.as_str())
    }

    /// Takes the waiting work that is `wanted`.
    pub(crate) fn take_if(&mut self, mut wanted: impl FnMut(&Work) -> bool) -> Vec<Work> {
        let mut taken = Vec::new();
        for lane in &mut self.lanes {
            let (matching, remaining): (VecDeque<_>, VecDeque<_>) =
                lane.queue.drain(..).partition(&mut wanted);
            lane.queue = remaining;
            lane.bytes = lane.queue.iter().map(|work| work.envelope().weight()).sum();
            if lane.queue.is_empty() {
                lane.reset();
            } else if !matching.is_empty() && !lane.queue.front().is_some_and(has_failed) {
                lane.blocked_until = None;
            }
            taken.extend(matching);
        }
        taken
    }

    fn lane_of(&mut self, subject: &str) -> Option<&mut Lane> {
        let mut index = 0;
        if self.lanes.len() > 1 {
            let mut hasher = DefaultHasher::new();
            subject.hash(&mut hasher);
            let count = u64::try_from(self.lanes.len()).unwrap_or(1);
            index = usize::try_from(hasher.finish() % count).unwrap_or(0);
        }
        self.lanes.get_mut(index)
    }
}

impl Lane {
    /// How many batches are in their first try.
    fn first_tries(&self) -> usize {
        Arc::strong_count(&self.first_tries) - 1
    }

    /// Whether an older message outside of the lane claims the key of its first record.
    fn is_held(&self, key_order: Option<&KeyOrder>) -> bool {
        let first = self.queue.front().and_then(Work::as_retry);
        key_order
            .zip(first)
            .is_some_and(|(key_order, first)| key_order.is_follower(&first.record))
    }

    /// Whether the next batch can start. While the sink syncs one batch, it can encode a second
    /// one. While two batches are in flight, a third one starts only if it is full. A smaller one
    /// waits, so that more messages can join it.
    fn may_start_batch(
        &self,
        now: Instant,
        linger: Option<Duration>,
        order: Order,
        strict: bool,
        limits: Budget,
    ) -> bool {
        if self.queue.is_empty() || self.blocked_until.is_some_and(|until| until > now) {
            return false;
        }
        if strict {
            return self.first_tries() == 0;
        }
        let full = self.queue.len() >= limits.messages || self.bytes >= limits.bytes;
        let lingered = self.lingers_until(linger).is_none_or(|until| now >= until);
        full || (lingered && (self.first_tries() < PIPELINED_BATCHES || order == Order::Any))
    }

    /// Until when a batch that is not full waits for more messages.
    fn lingers_until(&self, linger: Option<Duration>) -> Option<Instant> {
        if self.has_lingered {
            return None;
        }
        let linger = linger?;
        if linger.is_zero() {
            Some(self.last_batch_began? + MIN_BATCH_INTERVAL)
        } else {
            Some(self.oldest_arrival? + linger)
        }
    }

    fn take_batch(&mut self, limits: Budget) -> Vec<Work> {
        let mut work = Vec::with_capacity(self.queue.len().min(limits.messages));
        let mut bytes = 0usize;
        let mut max_batch_size = usize::MAX;
        while let Some(next) = self.queue.front() {
            let weight = next.envelope().weight();
            max_batch_size = max_batch_size.min(next.max_batch_size());
            let is_full = work.len() >= limits.messages || work.len() >= max_batch_size;
            if !work.is_empty() && (is_full || bytes + weight > limits.bytes) {
                break;
            }
            bytes += weight;
            work.extend(self.queue.pop_front());
        }
        self.bytes = self.bytes.saturating_sub(bytes);
        self.has_lingered = matches!(self.queue.front(), Some(Work::Again(_)));
        if self.queue.is_empty() {
            self.reset();
        }
        work
    }

    /// Forgets what applied to the records of a queue that is empty now.
    const fn reset(&mut self) {
        self.oldest_arrival = None;
        self.blocked_until = None;
        self.has_lingered = false;
    }
}

const fn has_failed(work: &Work) -> bool {
    matches!(work, Work::Again(retry) if retry.history.failures > 0)
}
