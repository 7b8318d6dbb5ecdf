//! *Settles* messages: sends the server an ack, a term or a nak, and removes the message from
//! memory. Until then, in-progress replies extend the message's *lease*, its ack wait.
//!
//! The server can redeliver a message that is still in memory. Such a *copy* is not written, but
//! settled with the proof of the first delivery. Giving a message back raises its delivery count,
//! and at the *crash limit* a message is dead-lettered unread, so the count limits naks.

mod lease;
mod ownership;
mod sender;

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::{
    CommitProof, Committed, Confirm, DeadLetterProof, DeadLettered, Marker, Presence, Received,
    RecentCommits, Settlement, SkipProof, Skipped,
};
use jetsink_disposition::RetryHistory;
use jetsink_message::envelope::Identity;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

pub(super) use self::ownership::Ownership;
use self::sender::SettlementSender;
use super::batch_log;
use super::context::RunnerContext;
use super::delivery_count::{count_allows_nak, stays_below_crash_limit};
use super::freeze::FreezeDetector;
use super::ports::Ports;
use super::returned_histories::ReturnedHistories;
use super::work::Work;

const NANOSECONDS_PER_SECOND: i64 = 1_000_000_000;
/// How often a round checks whether jetsink owns its messages again.
const OWNERSHIP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// When the server must deliver a message again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Redelivery {
    /// Now, perhaps to another daemon.
    Now,
    /// When its next try is due.
    WhenDue,
    /// One ack wait from now, and so after each message whose lease is no longer extended.
    AfterFullAckWait,
    /// After the ack wait: jetsink sends nothing.
    Silently,
}

/// Settles the messages of one runner. The loop and its tasks share it.
pub(super) struct Settler {
    sender: SettlementSender,
    /// Tracks until when no other daemon can get the messages in memory. Only for sinks that store
    /// duplicates if two daemons write a message at once.
    ownership: Option<Arc<Ownership>>,
    /// Detects that the process stood still for longer than the ack wait.
    freeze: Arc<FreezeDetector>,
    /// How often the records that were given back have failed.
    returned_histories: Mutex<ReturnedHistories>,
    /// `None` unless a second write of a message could set its key back.
    recent_commits: Option<Mutex<RecentCommits>>,
    context: Arc<RunnerContext>,
}

impl Settler {
    pub(super) fn new(ports: &Ports, context: &Arc<RunnerContext>) -> Self {
        let settings = &context.settings;
        let confirm = if settings.ack_confirmation.enabled {
            Confirm::Every
        } else {
            Confirm::Last
        };
        Self {
            sender: SettlementSender::new(context, confirm),
            ownership: Ownership::new(ports.sink.profile().guarantee, settings).map(Arc::new),
            freeze: Arc::default(),
            returned_histories: Mutex::default(),
            recent_commits: settings.keeps_key_order.then(Mutex::default),
            context: Arc::clone(context),
        }
    }

    /// Acknowledges the committed messages, and all copies of them that arrived meanwhile.
    pub(super) async fn acknowledge(&self, committed: Vec<Committed>) {
        if committed.is_empty() {
            return;
        }
        jetsink_base::failpoint::hit("runner.before_ack");
        self.context.metrics.messages_committed.add(committed.len());
        let proofs: Vec<CommitProof> = committed.iter().map(Committed::proof).collect();
        let identities = || proofs.iter().map(CommitProof::identity);
        self.measure_lag(identities().map(|identity| identity.stored_at));
        let bytes = self.context.unacked.note_stored(identities());
        self.context.metrics.bytes_committed.add(bytes);
        if let Some(recent_commits) = &self.recent_commits {
            recent_commits.lock().note(&committed);
        }
        let acks = committed.into_iter().map(Committed::acknowledge);
        self.sender.send(acks.collect()).await;
        jetsink_base::failpoint::hit("runner.after_ack");
        let copies = self.context.unacked.remove(identities());
        let acks = copies.into_iter().filter_map(|copy| {
            let proof = proofs
                .iter()
                .find(|proof| proof.identity() == copy.identity())?;
            proof.share(copy).ok().map(Committed::acknowledge)
        });
        self.sender.send(acks.collect()).await;
    }

    /// Moves a delivery to `stored` if the server has only forgotten its acknowledgement. Otherwise
    /// returns it.
    pub(super) fn unless_stored(
        &self,
        received: Received,
        stored: &mut Vec<Committed>,
    ) -> Option<Received> {
        let Some(mut commits) = self.recent_commits.as_ref().map(Mutex::lock) else {
            return Some(received);
        };
        commits.note_delivery(&received);
        if !commits.has(received.identity()) {
            return Some(received);
        }
        stored.extend(commits.share(received));
        None
    }

    /// Acknowledges the skipped messages, and all copies of them that arrived meanwhile.
    pub(super) async fn acknowledge_skipped(&self, skipped: Vec<Skipped>) {
        self.context.metrics.messages_skipped.add(skipped.len());
        let proofs: Vec<SkipProof> = skipped.iter().map(Skipped::proof).collect();
        let identities = || proofs.iter().map(SkipProof::identity);
        // Otherwise a pipeline that skips nearly everything would seem to fall behind.
        if let Some(Timestamp(newest)) = identities().map(|identity| identity.stored_at).max() {
            self.context
                .metrics
                .stored_up_to
                .set(newest / NANOSECONDS_PER_SECOND);
        }
        self.context.unacked.note_skipped(identities());
        let acks = skipped.into_iter().map(Skipped::acknowledge);
        self.sender.send(acks.collect()).await;
        let copies = self.context.unacked.remove(identities());
        let acks = copies.into_iter().filter_map(|copy| {
            let proof = proofs
                .iter()
                .find(|proof| proof.identity() == copy.identity())?;
            proof.share(copy).map(Skipped::acknowledge)
        });
        self.sender.send(acks.collect()).await;
    }

    /// Notes how far behind the sink is.
    fn measure_lag(&self, stored_at: impl Iterator<Item = Timestamp> + Clone) {
        let metrics = &self.context.metrics;
        let Timestamp(now) = self.context.clock.now();
        metrics.last_commit.set(now / NANOSECONDS_PER_SECOND);
        if let Some(Timestamp(oldest)) = stored_at.clone().min()
            && let Some(Timestamp(newest)) = stored_at.max()
        {
            let age = u64::try_from(now.saturating_sub(oldest)).unwrap_or(0);
            metrics.message_age.observe(Duration::from_nanos(age));
            metrics.stored_up_to.set(newest / NANOSECONDS_PER_SECOND);
        }
    }

    /// Acknowledges deletion markers, which have nothing to store.
    pub(super) async fn acknowledge_markers(&self, markers: Vec<Marker>) {
        let acks = markers.into_iter().map(Marker::acknowledge);
        self.sender.send(acks.collect()).await;
    }

    /// Settles the originals of confirmed dead letters, and all copies that arrived meanwhile.
    pub(super) async fn settle_originals(&self, confirmed: Vec<DeadLettered>) {
        jetsink_base::failpoint::hit("dead_letter.before_settle");
        let proofs: Vec<DeadLetterProof> = confirmed.iter().map(DeadLettered::proof).collect();
        let identities = || proofs.iter().map(DeadLetterProof::identity);
        let _bytes = self.context.unacked.note_stored(identities());
        let settle = if self.context.settings.ack_term_after_publish {
            DeadLettered::terminate
        } else {
            DeadLettered::acknowledge
        };
        // Until it is settled, a message can come again, and must not follow newer ones of its key.
        let claims = Vec::from_iter(confirmed.iter().filter_map(DeadLettered::claim_guard));
        let settlements = confirmed.into_iter().map(settle);
        self.sender.send(settlements.collect()).await;
        drop(claims);
        let copies = self.context.unacked.remove(identities());
        self.context.wake_loop.notify_one();
        let settlements = copies.into_iter().filter_map(|copy| {
            let proof = proofs
                .iter()
                .find(|proof| proof.identity() == copy.identity())?;
            proof.share(copy).ok().map(settle)
        });
        self.sender.send(settlements.collect()).await;
    }

    /// Returns whether the server leaves settlements unconfirmed. Pulling stops until it confirms
    /// them.
    pub(super) fn has_unconfirmed(&self) -> bool {
        self.sender.has_unconfirmed()
    }

    /// Returns whether the ack policy is `all`, so that one ack settles a message and all before
    /// it.
    pub(super) fn is_ack_all(&self) -> bool {
        self.context.binding.is_ack_all()
    }

    /// Returns whether every message can still be redriven after its dead letter.
    pub(super) fn dead_letters_preserve_messages(&self) -> bool {
        self.context.binding.publisher().preserves_messages()
    }

    /// Returns whether the message can be left to the bound durable for redelivery, whatever its
    /// delivery count.
    pub(super) fn can_be_redelivered(&self, identity: &Identity) -> bool {
        self.deliveries_if_redeliverable(identity).is_some()
    }

    /// Returns whether a nak can give this message back without bringing it near the crash limit.
    pub(super) fn may_nak(&self, identity: &Identity) -> bool {
        let crash_limit = self.context.binding.crash_limit();
        self.deliveries_if_redeliverable(identity)
            .is_some_and(|deliveries| count_allows_nak(deliveries, crash_limit))
    }

    /// Returns whether jetsink can drop this message, because its redelivery stays below the crash
    /// limit.
    pub(super) fn may_drop(&self, identity: &Identity) -> bool {
        let crash_limit = self.context.binding.crash_limit();
        self.deliveries_if_redeliverable(identity)
            .is_some_and(|deliveries| stays_below_crash_limit(deliveries, crash_limit))
    }

    /// The delivery count of a message. `None` if the message must stay in memory, for example
    /// because an earlier durable delivered it, or the stream may have removed it.
    fn deliveries_if_redeliverable(&self, identity: &Identity) -> Option<u64> {
        let durable = self.context.binding.get()?.durable;
        // With the ack policy `all`, the server would deliver the message out of order, and no
        // later message could be acknowledged. That no longer matters once jetsink is stopping.
        if durable.settles_together && !self.context.binding.is_rebinding_forbidden() {
            return None;
        }
        self.context
            .unacked
            .deliveries_if_redeliverable(identity, durable.incarnation)
    }

    /// Gives messages back to the server, so that another daemon gets them, or this one later.
    ///
    /// The limits of a stream also remove messages that are delivered and not settled, and those
    /// never come again. So this asks the stream first, and returns the messages that it perhaps no
    /// longer has. They stay in memory until they are stored.
    pub(super) async fn give_back(&self, work: Vec<Work>, redelivery: Redelivery) -> Vec<Work> {
        let identities: Vec<_> = work
            .iter()
            .map(|message| message.envelope().identity())
            .collect();
        let presence = self.context.binding.presence(&identities, None).await;
        let bound = self.context.binding.get();
        let common_delay = bound
            .map(|bound| bound.durable.ack_wait)
            .filter(|_| redelivery == Redelivery::AfterFullAckWait);
        let mut kept = Vec::new();
        let mut naks = Vec::new();
        for (message, presence) in work.into_iter().zip(presence) {
            let identity = message.envelope().identity();
            if presence != Presence::Stored {
                self.context.unacked.mark_only_copy([identity]);
                kept.push(message);
                continue;
            }
            let mut delay = common_delay;
            if let Work::Again(retry) = &message
                && retry.history.failures > 0
            {
                self.returned_histories
                    .lock()
                    .insert(identity, retry.history);
                if redelivery == Redelivery::WhenDue {
                    delay = Some(retry.due.duration_since(Instant::now()));
                }
            }
            naks.push(message.release(delay));
            // A copy of the message is a delivery too, so it is given back as well.
            let copies = self.context.unacked.remove([identity]);
            naks.extend(copies.into_iter().map(|copy| copy.release(delay)));
        }
        batch_log::given_back(&naks);
        if redelivery == Redelivery::Silently {
            self.context.metrics.deliveries_dropped.add(naks.len());
        } else {
            self.sender.release(naks).await;
        }
        kept
    }

    /// Gives back deliveries that were never taken into memory.
    pub(super) async fn release(&self, naks: Vec<Settlement>) {
        batch_log::given_back(&naks);
        self.sender.release(naks).await;
    }

    /// Takes the history of a message that was given back and has come again.
    pub(super) fn take_history(&self, identity: &Identity) -> Option<RetryHistory> {
        self.returned_histories.lock().take(identity)
    }

    /// The ownership of the messages in memory, for sinks that allow only one writer.
    pub(super) fn ownership(&self) -> Option<Arc<Ownership>> {
        self.ownership.clone()
    }

    /// Returns the detector that notices when the process stood still for longer than the ack wait.
    pub(super) const fn freeze(&self) -> &Arc<FreezeDetector> {
        &self.freeze
    }

    /// Returns the messages that jetsink can write. It drops those that the server has perhaps
    /// given to another daemon; they come again if no daemon settles them.
    pub(super) async fn keep_owned(&self, work: Vec<Work>) -> Vec<Work> {
        let Some(ownership) = &self.ownership else {
            return work;
        };
        while !ownership.is_certain() {
            if self.context.binding.is_rebinding_forbidden() && self.context.binding.get().is_none()
            {
                // jetsink stops without a connection. If the messages come again, the sink
                // recognises them.
                return work;
            }
            sleep(OWNERSHIP_POLL_INTERVAL).await;
        }
        let Some(before) = ownership.lost_before() else {
            return work;
        };
        let is_lost = |message: &Work| {
            let identity = message.envelope().identity();
            self.context.unacked.arrived_before(&identity, before) && self.may_nak(&identity)
        };
        let (lost, mut owned): (Vec<_>, Vec<_>) = work.into_iter().partition(is_lost);
        if !lost.is_empty() {
            owned.extend(self.give_back(lost, Redelivery::Silently).await);
        }
        owned
    }

    /// Keeps the server from redelivering the messages in memory. Never ends.
    pub(super) async fn extend_leases(self: Arc<Self>) {
        lease::extend_leases(&self.context, self.ownership.as_deref(), &self.freeze).await;
    }
}

#[cfg(test)]
impl Settler {
    pub(super) fn pretend_unconfirmed(&self) {
        self.sender.pretend_unconfirmed();
    }
}
