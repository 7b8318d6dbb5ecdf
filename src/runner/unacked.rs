//! All messages that this process has in memory: one entry for each, from its arrival until it is
//! settled or given back.
//!
//! Three tasks need this list: the permits (how much is in memory), the leases (which ack waits to
//! extend), and the search for copies (a message that arrives again). One lock covers the search
//! for a copy and its entry. Otherwise two copies could both be written. Each lock is short and
//! never held across an await.
//!
//! A message takes one *permit* of the batches. A rejected message is *parked* under a separate
//! limit, and failed messages get extra permits, the *waiting room*. Unused parking room is the
//! *reserve* for *witnesses*: new messages that show whether the sink works while others fail.
//!
//! Untried messages can use the waiting room too: those behind a failure, and those of a window
//! that has grown. The *bounds* are set at each bind, and the *limits* are the bounds plus the
//! part of the waiting room that is in use.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::reason::ReasonCode;
use jetsink_delivery::{Budget, Lease, Received};
use jetsink_diagnostics::Detail;
use jetsink_message::envelope::{Identity, Incarnation};
use jetsink_telemetry::{Span, SpanEnd, Spans};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::waiting::{RetryWait, RetryWaits};

/// How many partitions of the sink readiness names after the first.
const MAX_NAMED_PARTITIONS: usize = 5;
/// How much of `max_ack_pending` stays free for witnesses with the ack policy `all`, where a
/// waiting message keeps all later messages unsettled.
const WITNESS_RESERVE: usize = 256;

/// An amount of messages in memory: either the current usage, or its limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct MemoryLoad {
    /// Messages and bytes of batches.
    pub(super) batches: Budget,
    /// Messages and bytes that wait for their dead letter without a batch permit.
    pub(super) parked: Budget,
}

/// The room for waiting messages that a durable leaves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct WaitingLimit {
    pub(super) messages: usize,
    /// The `max_ack_pending` that the whole room needs, if that of the durable is lower.
    pub(super) needed_ack_pending: Option<usize>,
}

/// The bookkeeping for one message in memory. Its payload is in a queue or a write.
#[derive(Debug)]
struct UnackedMessage {
    lease: Lease,
    first_arrival: Instant,
    /// When the newest delivery arrived.
    last_arrival: Instant,
    last_extension: Instant,
    /// The bytes of the message in memory.
    weight: usize,
    /// The binding of the newest delivery.
    binding_number: u64,
    /// How often the message was delivered, its copies included.
    deliveries: u64,
    /// Those of them that count towards the crash limit.
    counted_deliveries: u64,
    /// The reason of the rejection, if the message waits for its dead letter, parked or not.
    rejected: Option<ReasonCode>,
    parked: bool,
    /// The message has given its permit back.
    has_released_permit: bool,
    /// The record or the dead letter of the message is stored. Only the settlement is missing.
    stored: bool,
    /// Whether the transform has skipped the message, which then counts as stored.
    skipped: bool,
    /// The stream perhaps no longer has the message, so it is never given back.
    only_copy: bool,
    /// The message waits until this partition of the sink can be written.
    partition: Option<Arc<str>>,
    /// A later delivery of the same message. Boxed, since copies are rare.
    copy: Option<Box<Received>>,
    /// The trace span, if the trace of the message is sampled.
    span: Option<Box<Span>>,
}

/// A partition of the sink that cannot be written, such as one directory.
#[derive(Debug)]
struct DownPartition {
    /// Messages that wait for it.
    waiting: usize,
    detail: Detail,
}

/// Whether a message has arrived for the first time.
#[derive(Debug)]
pub(super) enum Arrival {
    /// No copy of the message is in memory.
    First(Received),
    /// A copy of the message is in memory already. This delivery is settled together with it.
    /// `replaced`: an earlier waiting copy was dropped for this one.
    Copy { replaced: bool },
}

#[derive(Debug, Default)]
struct UnackedState {
    /// The messages. They arrive and leave in the order of their keys, so a tree keeps the entries
    /// of a batch together in the CPU's cache. Entries are boxed, since each removal shifts its
    /// neighbours.
    entries: BTreeMap<Identity, Box<UnackedMessage>>,
    usage: MemoryLoad,
    partitions: BTreeMap<Arc<str>, DownPartition>,
    bounds: MemoryLoad,
    waiting_room: WaitingLimit,
    /// How many messages may use the waiting room although they have not failed.
    untried_in_waiting_room: usize,
    /// Whether a stored message releases its permit before its ack. With the ack policy `all`, the
    /// ack can come much later than the write, so only `max_ack_pending` limits these messages.
    /// After a new binding they must be pulled again.
    frees_stored: bool,
    /// `max_ack_pending`, if stored messages give their permits back.
    max_unsettled: Option<usize>,
    /// How often a durable has been bound.
    binding_number: u64,
    /// Messages that the present binding has delivered.
    unsettled: usize,
    /// The failed messages that wait for a retry, with their errors.
    waiting: RetryWaits,
    /// The stop has left the rejected messages to the ack wait.
    lets_rejected_expire: bool,
}

#[derive(Debug, Default)]
pub(super) struct UnackedMessages {
    contents: Mutex<UnackedState>,
    /// The recorder of trace spans. `None` without a collector.
    spans: Option<Spans>,
}

impl UnackedMessages {
    pub(super) fn new(spans: Option<Spans>) -> Self {
        Self {
            spans,
            ..Self::default()
        }
    }

    /// Sets the limits that the bound durable allows, and whether a stored message gives its permit
    /// back before it is acknowledged.
    pub(super) fn set_bounds(
        &self,
        bounds: MemoryLoad,
        frees_stored: bool,
        max_ack_pending: Option<usize>,
    ) {
        let mut contents = self.lock();
        contents.max_unsettled = max_ack_pending.filter(|limit| frees_stored && *limit > 0);
        contents.binding_number += 1;
        contents.unsettled = 0;
        contents.bounds = bounds;
        contents.frees_stored = frees_stored;
    }

    /// Changes how many messages the batches can have together. Messages beyond that number stay.
    pub(super) fn set_permits(&self, permits: usize) {
        self.lock().bounds.batches.messages = permits;
    }

    pub(super) fn set_waiting_room(&self, room: WaitingLimit) {
        self.lock().waiting_room = room;
    }

    pub(super) fn allow_untried_in_waiting_room(&self, count: usize) {
        self.lock().untried_in_waiting_room = count;
    }

    /// Returns how many messages may be in memory beyond the permits of the batches now.
    pub(super) fn waiting_room_in_use(&self) -> usize {
        self.lock().waiting_room_in_use()
    }

    /// The messages of batches, without those in the waiting room.
    pub(super) fn permits_in_use(&self) -> usize {
        let contents = self.lock();
        let waiting = contents.waiting_room_in_use();
        contents.usage.batches.messages.saturating_sub(waiting)
    }

    /// The waiting room, if the number of messages in memory is at its limit.
    pub(super) fn waiting_room_if_full(&self) -> Option<WaitingLimit> {
        let contents = self.lock();
        let is_full = contents.usage.batches.messages >= contents.limits().batches.messages;
        is_full.then_some(contents.waiting_room)
    }

    /// Adds a delivery. If the message is in memory already, the delivery is kept as its copy.
    pub(super) fn arrive(&self, received: Received, now: Instant) -> Arrival {
        let weight = received.envelope().weight();
        let mut contents = self.lock();
        let UnackedState {
            entries,
            usage,
            binding_number,
            unsettled,
            ..
        } = &mut *contents;
        match entries.entry(received.identity()) {
            Entry::Vacant(vacant) => {
                vacant.insert(Box::new(UnackedMessage {
                    lease: received.lease(),
                    first_arrival: now,
                    last_arrival: now,
                    last_extension: now,
                    weight,
                    binding_number: *binding_number,
                    deliveries: received.envelope().delivery_count,
                    counted_deliveries: received.counted_deliveries(),
                    rejected: None,
                    parked: false,
                    has_released_permit: false,
                    stored: false,
                    skipped: false,
                    only_copy: false,
                    partition: None,
                    copy: None,
                    span: self
                        .spans
                        .as_ref()
                        .and_then(|spans| spans.begin(received.envelope())),
                }));
                *unsettled += 1;
                usage.batches.messages += 1;
                usage.batches.bytes += weight;
                Arrival::First(received)
            }
            Entry::Occupied(mut occupied) => {
                let entry = occupied.get_mut();
                if entry.binding_number != *binding_number {
                    entry.binding_number = *binding_number;
                    *unsettled += 1;
                }
                // The server waits for the settlement of its newest delivery.
                entry.lease = received.lease();
                entry.last_arrival = now;
                entry.last_extension = now;
                entry.deliveries = entry.deliveries.max(received.envelope().delivery_count);
                entry.counted_deliveries =
                    entry.counted_deliveries.max(received.counted_deliveries());
                let replaced = entry.copy.replace(Box::new(received)).is_some();
                Arrival::Copy { replaced }
            }
        }
    }

    /// Returns the counted deliveries of the message; `None` when it must stay in memory. It can only
    /// be given back to the durable that delivered it.
    pub(super) fn deliveries_if_redeliverable(
        &self,
        identity: &Identity,
        incarnation: Incarnation,
    ) -> Option<u64> {
        let contents = self.lock();
        let entry = contents.entries.get(identity)?;
        (!entry.only_copy && entry.lease.incarnation() == incarnation)
            .then_some(entry.counted_deliveries)
    }

    /// Returns whether the newest delivery of the message arrived before this time.
    pub(super) fn arrived_before(&self, identity: &Identity, time: Instant) -> bool {
        self.lock()
            .entries
            .get(identity)
            .is_some_and(|entry| entry.last_arrival < time)
    }

    /// Notes that the stream may have removed these messages, so they must never be given back.
    pub(super) fn mark_only_copy(&self, identities: impl IntoIterator<Item = Identity>) {
        let _bytes = self.mark(identities, |entry| entry.only_copy = true);
    }

    /// Notes that the records or dead letters of these messages are stored. Returns their bytes.
    pub(super) fn note_stored(&self, identities: impl IntoIterator<Item = Identity>) -> usize {
        self.mark(identities, |entry| entry.stored = true)
    }

    /// Notes that these messages need nothing but their settlement.
    pub(super) fn note_skipped(&self, identities: impl IntoIterator<Item = Identity>) {
        let _bytes = self.mark(identities, |entry| {
            entry.stored = true;
            entry.skipped = true;
        });
    }

    /// Counts the bytes that a transform has made of a message, beside those of the original.
    pub(super) fn add_weight(&self, identity: &Identity, bytes: usize) {
        let UnackedState { entries, usage, .. } = &mut *self.lock();
        if let Some(entry) = entries.get_mut(identity) {
            entry.weight += bytes;
            usage.share_of(entry).bytes += bytes;
        }
    }

    /// Notes that a rejected message gets another write. A parked message keeps its room.
    pub(super) fn note_readmitted(&self, identity: Identity) {
        let _bytes = self.mark([identity], |entry| entry.rejected = None);
    }

    /// Changes the entries of these messages. Returns their bytes.
    fn mark(
        &self,
        identities: impl IntoIterator<Item = Identity>,
        mark: impl Fn(&mut UnackedMessage),
    ) -> usize {
        let mut contents = self.lock();
        let UnackedState {
            entries,
            usage,
            frees_stored,
            waiting,
            ..
        } = &mut *contents;
        let mut bytes = 0;
        for identity in identities {
            if let Some(entry) = entries.get_mut(&identity) {
                mark(entry);
                if entry.stored {
                    waiting.remove(&identity);
                }
                if *frees_stored && entry.stored && !entry.has_released_permit {
                    usage.release(entry);
                    entry.has_released_permit = true;
                }
                bytes += entry.weight;
            }
        }
        bytes
    }

    /// The messages that are not stored yet, in order.
    pub(super) fn not_stored(&self) -> Vec<Identity> {
        let contents = self.lock();
        let unstored = contents.entries.iter().filter(|(_, entry)| !entry.stored);
        unstored.map(|(identity, _)| *identity).collect()
    }

    /// The messages of this durable for which no ack or term can have been sent, with their numbers
    /// of deliveries.
    pub(super) fn unsettled(&self, durable: Incarnation) -> Vec<(Identity, u64)> {
        let contents = self.lock();
        let entries = contents.entries.iter();
        entries
            .filter(|(_, entry)| !entry.stored && entry.lease.incarnation() == durable)
            .map(|(identity, entry)| (*identity, entry.deliveries))
            .collect()
    }

    /// Returns whether a message with this stream sequence is in memory, whatever its stored time
    /// is. Searches all entries.
    pub(super) fn holds_sequence(&self, sequence: u64) -> bool {
        self.lock()
            .entries
            .keys()
            .any(|identity| identity.sequence == sequence)
    }

    /// Removes messages. Returns the copies that waited for them.
    pub(super) fn remove(&self, identities: impl IntoIterator<Item = Identity>) -> Vec<Received> {
        let mut contents = self.lock();
        let mut copies = Vec::new();
        for identity in identities {
            if let Some(entry) = contents.entries.remove(&identity) {
                let end = entry.span_end();
                contents.waiting.remove(&identity);
                if entry.binding_number == contents.binding_number {
                    contents.unsettled = contents.unsettled.saturating_sub(1);
                }
                if !entry.has_released_permit {
                    contents.usage.release(&entry);
                }
                if let Some(partition) = &entry.partition {
                    contents.leave_partition(partition);
                }
                if let (Some(spans), Some(span)) = (&self.spans, entry.span) {
                    spans.end(*span, end);
                }
                copies.extend(entry.copy.map(|copy| *copy));
            }
        }
        copies
    }

    /// Notes why a message waits for its next try.
    pub(super) fn note_waiting(&self, identity: Identity, wait: RetryWait) {
        self.lock().waiting.insert(identity, wait);
    }

    /// Runs `work` on the list of failed messages, under the lock.
    pub(super) fn with_waiting<T>(&self, work: impl FnOnce(&mut RetryWaits) -> T) -> T {
        work(&mut self.lock().waiting)
    }

    /// Notes that a message waits until its partition in the sink can be written.
    pub(super) fn wait_for_partition(&self, identity: &Identity, partition: &str, detail: &Detail) {
        let mut contents = self.lock();
        let UnackedState {
            entries,
            partitions,
            ..
        } = &mut *contents;
        let Some(entry) = entries
            .get_mut(identity)
            .filter(|entry| entry.partition.is_none())
        else {
            return;
        };
        let partition: Arc<str> = partition.into();
        entry.partition = Some(Arc::clone(&partition));
        partitions
            .entry(partition)
            .or_insert_with(|| DownPartition {
                waiting: 0,
                detail: detail.clone(),
            })
            .waiting += 1;
    }

    /// Returns the text for readiness about the partitions for which messages wait; `None` when
    /// there is no such partition.
    pub(super) fn describe_down_partitions(&self) -> Option<Detail> {
        let contents = self.lock();
        let (first, DownPartition { waiting, detail }) = contents.partitions.first_key_value()?;
        let mut text = format!("messages that wait for {first}: {waiting}; {detail}");
        let others: Vec<_> = contents
            .partitions
            .keys()
            .skip(1)
            .take(MAX_NAMED_PARTITIONS)
            .map(|name| &**name)
            .collect();
        let more = contents.partitions.len().saturating_sub(others.len() + 1);
        // Writing into a string cannot fail.
        let _written = match (others.is_empty(), more) {
            (true, _) => Ok(()),
            (false, 0) => write!(text, "; the same for {}", others.join(", ")),
            (false, more) => write!(text, "; the same for {} and {more} more", others.join(", ")),
        };
        if contents.usage.batches.messages >= contents.limits().batches.messages {
            text.push_str("; the limit of messages in memory is reached");
        }
        Some(detail.reworded(text))
    }

    /// Parks a rejected message, so that it gives its batch permit back. Returns false when the
    /// parking limit is reached.
    pub(super) fn park(&self, identity: Identity, reason: ReasonCode) -> bool {
        let mut contents = self.lock();
        let UnackedState {
            entries,
            usage,
            bounds,
            waiting,
            ..
        } = &mut *contents;
        waiting.remove(&identity);
        let Some(entry) = entries.get_mut(&identity) else {
            return false;
        };
        entry.rejected = Some(reason);
        let fits = usage.parked.messages < bounds.parked.messages
            && usage.parked.bytes.saturating_add(entry.weight) <= bounds.parked.bytes;
        if fits && !entry.parked {
            entry.parked = true;
            usage.batches.messages = usage.batches.messages.saturating_sub(1);
            usage.batches.bytes = usage.batches.bytes.saturating_sub(entry.weight);
            usage.parked.messages += 1;
            usage.parked.bytes += entry.weight;
        }
        entry.parked
    }

    pub(super) fn is_parking_full(&self) -> bool {
        let contents = self.lock();
        let (usage, bounds) = (contents.usage.parked, contents.bounds.parked);
        usage.messages >= bounds.messages || usage.bytes >= bounds.bytes
    }

    /// Returns how many more messages and bytes the batches can take.
    pub(super) fn free(&self) -> Budget {
        let contents = self.lock();
        let (usage, bounds) = (contents.usage.batches, contents.limits().batches);
        let reserve = contents.bounds.parked.messages.min(WITNESS_RESERVE);
        let at_server = contents.max_unsettled.map_or(usize::MAX, |max_unsettled| {
            max_unsettled
                .saturating_sub(reserve)
                .max(1)
                .saturating_sub(contents.unsettled)
        });
        Budget {
            messages: bounds
                .messages
                .saturating_sub(usage.messages)
                .min(at_server),
            bytes: bounds.bytes.saturating_sub(usage.bytes),
        }
    }

    /// Returns whether one more message fits if it uses the room for parked ones.
    pub(super) fn has_reserve(&self) -> bool {
        self.room_with_reserve() > 0
    }

    /// Returns whether more than half of the room that witnesses can use is free.
    pub(super) fn has_half_the_reserve(&self) -> bool {
        let contents = self.lock();
        let (usage, bounds) = (contents.usage, contents.limits());
        let max_messages = bounds.batches.messages + bounds.parked.messages / 2;
        let max_bytes = bounds.batches.bytes.saturating_add(bounds.parked.bytes / 2);
        // Where one acknowledgement settles many messages, stored witnesses stay unsettled too.
        let at_server = bounds.parked.messages.min(WITNESS_RESERVE) / 2;
        let fits_at_server = |max_unsettled: usize| contents.unsettled + at_server < max_unsettled;
        contents.max_unsettled.is_none_or(fits_at_server)
            && usage.batches.messages + usage.parked.messages < max_messages
            && usage.batches.bytes + usage.parked.bytes < max_bytes
    }

    /// Returns how many more messages fit if they may use the reserve, or 0 if the bytes are used
    /// up.
    pub(super) fn room_with_reserve(&self) -> usize {
        let contents = self.lock();
        let (usage, bounds) = (contents.usage, contents.limits());
        let max_bytes = bounds.batches.bytes.saturating_add(bounds.parked.bytes);
        if usage.batches.bytes + usage.parked.bytes >= max_bytes {
            return 0;
        }
        (bounds.batches.messages + bounds.parked.messages)
            .saturating_sub(usage.batches.messages + usage.parked.messages)
    }

    /// Returns how many messages fit in memory, with the parked ones.
    pub(super) fn capacity(&self) -> usize {
        let bounds = self.lock().bounds;
        bounds.batches.messages + bounds.parked.messages
    }

    /// Returns how much is in memory.
    pub(super) fn usage(&self) -> MemoryLoad {
        self.lock().usage
    }

    /// Ends the extension of the leases of rejected messages, for the stop.
    pub(super) fn let_rejected_expire(&self) {
        self.lock().lets_rejected_expire = true;
    }

    /// Takes the leases that were not extended for `period`, and counts them as extended now.
    /// Leaves out a message that has been in memory for `cap`, if `may_let_lease_expire` allows it
    /// for its number of deliveries. A message that waits for its dead letter or for a verdict is
    /// not left out before the stop: another daemon would decide about it too.
    pub(super) fn due_leases(
        &self,
        now: Instant,
        period: Duration,
        cap: Duration,
        may_let_lease_expire: impl Fn(u64) -> bool,
    ) -> Vec<Lease> {
        let mut due = Vec::new();
        let UnackedState {
            entries,
            waiting,
            lets_rejected_expire,
            ..
        } = &mut *self.lock();
        // In order, since the server delivers again in the order in which the leases end.
        for (identity, entry) in entries {
            let must_expire = *lets_rejected_expire && entry.rejected.is_some();
            if must_expire || now.duration_since(entry.last_extension) < period {
                continue;
            }
            let keeps_lease = entry.rejected.is_some()
                || now.duration_since(entry.first_arrival) < cap
                || waiting.has_failed_again(identity)
                || !may_let_lease_expire(entry.counted_deliveries);
            if keeps_lease {
                entry.last_extension = now;
                due.push(entry.lease.clone());
            }
        }
        due
    }

    fn lock(&self) -> MutexGuard<'_, UnackedState> {
        self.contents.lock()
    }
}

impl UnackedMessage {
    const fn span_end(&self) -> SpanEnd {
        match (self.stored, self.rejected) {
            (false, _) => SpanEnd::GivenBack,
            (true, None) if self.skipped => SpanEnd::Skipped,
            (true, None) => SpanEnd::Stored,
            (true, Some(reason)) => SpanEnd::DeadLetter(reason),
        }
    }
}

impl UnackedState {
    fn waiting_room_in_use(&self) -> usize {
        let wanted = self
            .waiting
            .len()
            .saturating_add(self.untried_in_waiting_room);
        wanted.min(self.waiting_room.messages)
    }

    /// The bounds, with the part of the waiting room that is in use. Waiting messages share the
    /// bytes of the batches.
    fn limits(&self) -> MemoryLoad {
        let mut limits = self.bounds;
        limits.batches.messages += self.waiting_room_in_use();
        limits
    }

    fn leave_partition(&mut self, name: &Arc<str>) {
        if let Some(partition) = self.partitions.get_mut(name) {
            partition.waiting = partition.waiting.saturating_sub(1);
            if partition.waiting == 0 {
                self.partitions.remove(name);
            }
        }
    }
}

impl MemoryLoad {
    const fn share_of(&mut self, entry: &UnackedMessage) -> &mut Budget {
        if entry.parked {
            &mut self.parked
        } else {
            &mut self.batches
        }
    }

    fn release(&mut self, entry: &UnackedMessage) {
        let share = self.share_of(entry);
        share.messages = share.messages.saturating_sub(1);
        share.bytes = share.bytes.saturating_sub(entry.weight);
    }
}
