//! A backfill is a run that ends when all messages up to a given sequence are settled.
//!
//! Only the server can say that they are: an earlier process or another daemon can have some of
//! them. Later messages that arrive are held without their payloads, and given back at the stop.
//! Given back earlier, they would come again with the next pull.
//!
//! Without a dead-letter stream, a rejected message can never be settled. The backfill then ends
//! when it has stored all other messages that it can get.

mod remaining;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jetsink_delivery::{Confirm, ConsumerFacts, Lease, Presence, Received, Settlement};
use jetsink_message::envelope::Identity;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::info;

use self::remaining::RemainingMessages;
use super::binding::{ActiveBinding, Durable};
use super::outcome::RunError;

/// How often the state of the durable is read while no message is in memory.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How often that state is read while messages are in memory.
const BUSY_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// After this time with nothing to do, the log says what the backfill waits for.
const NOTICE_AFTER: Duration = Duration::from_secs(2);
/// Without a dead-letter stream, jetsink never gives up on a sink that refuses everything. A
/// backfill looks for a message that the sink accepts for this long, and then ends.
const MAX_REFUSAL_TIME: Duration = Duration::from_secs(5);
const LEASES_PER_ACK_WAIT: u32 = 3;

/// The part of the loop that knows where a backfill ends.
#[derive(Debug)]
pub(super) struct Backfill {
    /// The last message of the range.
    last: Identity,
    remaining: RemainingMessages,
    /// The messages after the range that have arrived.
    later: BTreeMap<Identity, LaterMessage>,
    /// The later messages get several in-progress replies within this time.
    ack_wait: Duration,
    leases_extended: Instant,
    /// The request for the state of the durable, if a request is in flight.
    checks: JoinSet<Option<BackfillCheck>>,
    last_check: Option<Instant>,
    /// Whether no delivery can be in transit: no pull was open when the current check began, and
    /// nothing has arrived since.
    has_stable_counts: bool,
    /// When a message of the range last arrived. It becomes `None` once the wait has been logged.
    last_progress: Option<Instant>,
    /// Since when the sink refuses every message, while there is no dead-letter stream.
    refusing_since: Option<Instant>,
    end: Option<BackfillEnd>,
}

/// Why a backfill has nothing more to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackfillEnd {
    /// The server has confirmed that the whole range is settled.
    Settled,
    /// Only messages that wait for a missing dead-letter stream are left.
    OnlyRejectedLeft,
    /// Such messages keep the backfill from pulling the rest of its range.
    BlockedByRejected,
}

/// The messages of the range that are in memory.
#[derive(Clone, Copy, Debug)]
pub(super) struct MessagesInMemory {
    pub(super) count: usize,
    /// Whether there are none, or all wait for a missing dead-letter stream.
    pub(super) is_idle: bool,
}

/// A message after the range. Only the means to extend its ack wait and to give it back are kept.
#[derive(Debug)]
struct LaterMessage {
    lease: Lease,
    nak: Settlement,
}

/// The result of one request for the state of the durable.
#[derive(Debug)]
struct BackfillCheck {
    facts: ConsumerFacts,
    /// The messages of the range that were in memory when the request began.
    in_memory: MessagesInMemory,
    end: Option<BackfillEnd>,
}

impl Backfill {
    pub(super) fn new(last: Identity) -> Self {
        let now = Instant::now();
        Self {
            last,
            remaining: RemainingMessages::unknown(last.sequence),
            later: BTreeMap::new(),
            ack_wait: BUSY_CHECK_INTERVAL * LEASES_PER_ACK_WAIT,
            leases_extended: now,
            checks: JoinSet::new(),
            last_check: None,
            has_stable_counts: false,
            last_progress: Some(now),
            refusing_since: None,
            end: None,
        }
    }

    /// Continues with a newly bound durable, and forgets the estimates from the previous binding.
    pub(super) fn bind(&mut self, durable: &Durable) {
        self.remaining = RemainingMessages::unknown(self.last.sequence);
        self.ack_wait = durable.ack_wait;
        self.checks = JoinSet::new();
        self.last_check = None;
        if durable.settles_together {
            // A durable with the ack policy `all` is reset when it is bound, so these deliveries no
            // longer exist.
            self.later.clear();
        }
    }

    /// Returns why the backfill has ended, or `None` while it has work to do.
    pub(super) const fn end(&self) -> Option<BackfillEnd> {
        self.end
    }

    /// Ends the backfill, because messages without a dead-letter stream prevent further pulls.
    pub(super) fn note_blocked(&mut self) {
        self.end.get_or_insert(BackfillEnd::BlockedByRejected);
    }

    /// Notes whether the sink refuses every message while there is no dead-letter stream.
    pub(super) fn note_refusals(&mut self, refuses_all: bool) {
        if !refuses_all {
            self.refusing_since = None;
        } else if self
            .refusing_since
            .get_or_insert_with(Instant::now)
            .elapsed()
            >= MAX_REFUSAL_TIME
        {
            self.note_blocked();
        }
    }

    /// Returns how many messages the open pulls can ask for together.
    pub(super) fn wanted(&self) -> usize {
        self.remaining.wanted(Instant::now())
    }

    /// Returns the deliveries of the range, and holds the others.
    pub(super) fn select(&mut self, mut deliveries: Vec<Received>, now: Instant) -> Vec<Received> {
        for received in &deliveries {
            self.remaining
                .note_arrival(received.identity().sequence, now);
            self.has_stable_counts = false;
        }
        // A malformed message would end the connection again, so it gets its dead letter now.
        let last = self.last.sequence;
        let is_later = |received: &mut Received| {
            received.identity().sequence > last && received.verdict().is_none()
        };
        for received in deliveries.extract_if(.., is_later) {
            let (identity, lease) = (received.identity(), received.lease());
            let nak = received.release(None);
            self.later.insert(identity, LaterMessage { lease, nak });
        }
        if !deliveries.is_empty() {
            self.last_progress = self.last_progress.map(|_| now);
        }
        deliveries
    }

    /// Returns how many messages after the range have arrived.
    pub(super) fn messages_beyond_range(&self) -> usize {
        self.later.len()
    }

    /// The naks for the messages after the range, in the order of the stream.
    pub(super) fn take_naks(&mut self) -> Vec<Settlement> {
        let later = std::mem::take(&mut self.later);
        later.into_values().map(|later| later.nak).collect()
    }

    /// Returns the time at which the next check is due. Returns `None` while one is in flight.
    pub(super) fn next_check(&self, in_memory: MessagesInMemory, now: Instant) -> Option<Instant> {
        let period = if in_memory.is_idle {
            IDLE_CHECK_INTERVAL
        } else {
            BUSY_CHECK_INTERVAL.min(self.ack_wait / LEASES_PER_ACK_WAIT)
        };
        let due = self.last_check.map_or(now, |last| last + period);
        self.checks.is_empty().then_some(due)
    }

    /// Asks the server whether the range is settled, and extends the leases of later messages.
    pub(super) fn check_if_due(
        &mut self,
        bound: Arc<ActiveBinding>,
        in_memory: MessagesInMemory,
        open_pulls: usize,
    ) {
        let now = Instant::now();
        if self.next_check(in_memory, now).is_none_or(|due| due > now) {
            return;
        }
        self.has_stable_counts = open_pulls == 0;
        let leases = self.due_leases(now);
        let (last, later): (_, Vec<_>) = (self.last, self.later.keys().copied().collect());
        self.checks.spawn(async move {
            if !leases.is_empty() {
                let _unconfirmed = bound.acker.extend(leases, Confirm::Nothing).await;
            }
            // The monitor makes the same request, and reports its failures.
            let facts = bound.watch.facts().await.ok()?;
            let end = if in_memory.count == 0 {
                is_settled(&bound, &facts, last, later)
                    .await
                    .then_some(BackfillEnd::Settled)
            } else if in_memory.is_idle {
                end_with_rejected(&bound.durable, &facts, last, in_memory.count + later.len())
            } else {
                None
            };
            Some(BackfillCheck {
                facts,
                in_memory,
                end,
            })
        });
    }

    /// Returns the leases of the later messages if their next in-progress reply is due.
    fn due_leases(&mut self, now: Instant) -> Vec<Lease> {
        if now < self.leases_extended + self.ack_wait / LEASES_PER_ACK_WAIT {
            return Vec::new();
        }
        self.leases_extended = now;
        let later = self.later.values();
        later.map(|later| later.lease.clone()).collect()
    }

    /// Waits until a check ends, and handles its result. Cancel-safe.
    pub(super) async fn next_event(&mut self) -> Result<(), RunError> {
        let Some(check) = self.checks.join_next().await else {
            return std::future::pending().await;
        };
        let now = Instant::now();
        self.last_check = Some(now);
        if let Some(check) = check.map_err(|error| RunError::task_failed(&error))? {
            self.accept(&check, now);
        }
        Ok(())
    }

    /// Applies the result of a check: ends the backfill, or corrects the estimate of what remains.
    fn accept(&mut self, check: &BackfillCheck, now: Instant) {
        self.end = self.end.or(check.end);
        if self.end.is_some() {
            return;
        }
        let held = check.in_memory.count + self.later.len();
        // While pulls are open, the server's counts include deliveries that are still in transit.
        if self.has_stable_counts {
            self.remaining.correct(&check.facts, held);
        }
        if !check.in_memory.is_idle {
            self.last_progress = self.last_progress.map(|_| now);
            return;
        }
        if self.has_stable_counts {
            self.remaining.expect_more();
        }
        let unsettled = check.facts.ack_pending.saturating_sub(held);
        let is_overdue = |last: &mut Instant| unsettled > 0 && now >= *last + NOTICE_AFTER;
        if self.last_progress.take_if(is_overdue).is_some() {
            info!(
                unsettled,
                ack_wait = ?self.ack_wait,
                "the backfill waits for messages that an earlier run or another client has not settled; the server delivers them again after the ack wait"
            );
        }
    }
}

/// Returns why the backfill must end, or `None` if the server can still deliver a part of the
/// range. This process has `held` messages that it will not settle.
fn end_with_rejected(
    durable: &Durable,
    facts: &ConsumerFacts,
    last: Identity,
    held: usize,
) -> Option<BackfillEnd> {
    let is_all_delivered = facts.delivered >= last.sequence || facts.pending == 0;
    let is_at_limit = durable
        .max_ack_pending
        .is_some_and(|limit| facts.ack_pending >= limit);
    if facts.ack_pending > held {
        // The others are delivered again after their ack wait.
        None
    } else if is_all_delivered {
        Some(BackfillEnd::OnlyRejectedLeft)
    } else {
        is_at_limit.then_some(BackfillEnd::BlockedByRejected)
    }
}

/// Returns whether the durable has settled all its messages up to `last`, while this process holds
/// `later`.
async fn is_settled(
    bound: &ActiveBinding,
    facts: &ConsumerFacts,
    last: Identity,
    later: Vec<Identity>,
) -> bool {
    if facts.ack_floor >= last.sequence {
        return true;
    }
    // The ack floor stays behind if the stream has removed the last messages of the range, and on
    // old servers after redeliveries. Then the later messages must be the only unsettled ones.
    if facts.ack_pending > later.len() {
        return false;
    }
    let is_all_delivered = facts.delivered >= last.sequence
        || (facts.pending == 0 && bound.watch.presence(vec![last]).await == [Presence::Removed]);
    if !is_all_delivered {
        return false;
    }
    // The server no longer counts a message that the stream has removed.
    let presence = bound.watch.presence(later).await;
    let stored = presence.iter().filter(|found| **found == Presence::Stored);
    facts.ack_pending == stored.count()
}
