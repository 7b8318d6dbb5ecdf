//! Sends settlements to the server, and makes sure that they arrive (docs/internals/guarantees.md#acknowledgements).

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::binding::Bound;
use super::core::Core;
use super::notices::Event;
use crate::clock::Timestamp;
use crate::delivery::{
    CommitProof, Committed, Confirm, Recalled, Received, Rejection, Settled, Settlement,
    SettlementKind,
};
use crate::envelope::Body;
use crate::reason::{ErrorType, ReasonCode, Stage};

/// In nanoseconds.
const SECOND: i64 = 1_000_000_000;

/// After this many tries jetsink asks the server whether the durable is still the same one.
const TRIES: u32 = 3;

/// Acknowledges the committed messages, and all copies of them that arrived meanwhile.
pub(super) async fn acknowledge(core: &Core, committed: Vec<Committed>) {
    if committed.is_empty() {
        return;
    }
    #[cfg(feature = "testing")]
    crate::failpoint::hit("runner.before_ack");
    core.metrics.messages_committed.add(committed.len());
    let proofs: Vec<CommitProof> = committed.iter().map(Committed::proof).collect();
    note_times(core, proofs.iter().map(|proof| proof.identity().stored_at));
    core.metrics.bytes_committed.add(
        core.in_hand
            .note_stored(proofs.iter().map(CommitProof::identity)),
    );
    settle(
        core,
        committed.into_iter().map(Committed::acknowledge).collect(),
        core.confirm(),
    )
    .await;
    #[cfg(feature = "testing")]
    crate::failpoint::hit("runner.after_ack");
    let copies = core.in_hand.leave(proofs.iter().map(CommitProof::identity));
    let copies = copies.into_iter().filter_map(|copy| {
        let proof = proofs
            .iter()
            .find(|proof| proof.identity() == copy.identity())?;
        proof.share(copy).ok().map(Committed::acknowledge)
    });
    settle(core, copies.collect(), core.confirm()).await;
}

/// Notes how far behind the sink is.
fn note_times(core: &Core, stored_at: impl Iterator<Item = Timestamp> + Clone) {
    let Timestamp(now) = core.ports.clock.now();
    core.metrics.last_commit.set(now / SECOND);
    if let (Some(Timestamp(oldest)), Some(Timestamp(newest))) =
        (stored_at.clone().min(), stored_at.max())
    {
        let age = u64::try_from(now.saturating_sub(oldest)).unwrap_or(0);
        core.metrics.message_age.observe(Duration::from_nanos(age));
        core.metrics.stored_up_to.set(newest / SECOND);
    }
}

/// Settles a message without reading it, since it has reached the crash limit, the server gave up on it, or another
/// client terminated it. If the sink has the message, jetsink acknowledges it: a server or a daemon that is killed
/// between commit and ack also raises the count. Otherwise the message is dead-lettered.
///
/// # Errors
/// Returns the message if the sink does not say in time whether it has the message.
pub(super) async fn end_unread(core: &Core, received: Received) -> Result<(), Box<Received>> {
    let received = match received
        .recall(&*core.ports.sink, core.settings.write_timeout)
        .await
    {
        Recalled::Stored(committed) => {
            acknowledge(core, vec![committed]).await;
            return Ok(());
        }
        Recalled::Unknown(received) => received,
        Recalled::NoAnswer(received) => return Err(received),
    };
    match received.into_rejected() {
        Ok(rejected) => {
            core.metrics
                .messages_lost
                .add(usize::from(rejected.envelope().body == Body::Lost));
            core.notices
                .log(Event::GivenUp, rejected.envelope(), rejected.rejection());
            core.reject(rejected);
        }
        Err(received) => {
            let deliveries = received.envelope().delivery_count;
            warn!(
                stream_sequence = received.identity().sequence,
                subject = received.envelope().subject,
                deliveries,
                "the message was delivered delivery.crash_limit times and perhaps crashes jetsink: jetsink publishes a dead letter without reading it"
            );
            core.reject(received.reject_unread(Rejection {
                stage: Stage::Delivery,
                reason: ReasonCode::SuspectedCrash,
                error_type: ErrorType::UndeliverableMessage,
                detail: format!(
                    "delivered {deliveries} times and never settled; dead-lettered unread"
                ),
                quote: None,
            }));
        }
    }
    Ok(())
}

/// Sends settlements until the server confirms them, or until they turn out to belong to a durable that was replaced.
/// While the server does not confirm, pulling stops and readiness names the reason. While no durable is bound, the
/// settlements wait for the next binding.
pub(super) async fn settle(core: &Core, settlements: Vec<Settlement>, confirm: Confirm) {
    if settlements.is_empty() {
        return;
    }
    count_sent(core, &settlements);
    let began = Instant::now();
    let mut waiting = Waiting {
        core,
        announced: false,
    };
    let mut rest = settlements;
    let mut tries = 0u32;
    let mut ended = None;
    while let Some(bound) = core.next_bound(ended.as_ref()).await {
        rest = without_earlier_lives(core, rest, &bound);
        if rest.is_empty() {
            return;
        }
        rest = match bound.acker.settle(rest, confirm).await {
            Settled::Done => return core.metrics.ack_seconds.observe(began.elapsed()),
            Settled::Gone(rest) => {
                ended = Some(bound);
                rest
            }
            Settled::Unconfirmed(rest) => {
                tries += 1;
                count_unconfirmed(core, &rest);
                if tries >= TRIES {
                    if bound
                        .watch
                        .facts()
                        .await
                        .is_ok_and(|facts| facts.incarnation != bound.durable.incarnation)
                    {
                        ended = Some(bound);
                    } else {
                        waiting.announce(tries);
                        sleep(core.delay(tries - TRIES + 1)).await;
                    }
                }
                rest
            }
        };
    }
}

/// Drops settlements of a durable that was replaced or restored: they would settle new messages with the same
/// sequences.
fn without_earlier_lives(
    core: &Core,
    mut settlements: Vec<Settlement>,
    bound: &Bound,
) -> Vec<Settlement> {
    let before = settlements.len();
    settlements.retain(|settlement| settlement.incarnation() == bound.durable.incarnation);
    let dropped = before - settlements.len();
    if dropped > 0 {
        core.metrics.settlements_gone.add(dropped);
        info!(
            settlements = dropped,
            "the durable was replaced, or restored from a copy: jetsink does not acknowledge messages of the old one, so the server can deliver them again"
        );
    }
    settlements
}

/// Gives messages back. Needs no confirmation, since without a nak the server delivers them again after the ack wait.
pub(super) async fn release(core: &Core, settlements: Vec<Settlement>) {
    if settlements.is_empty() {
        return;
    }
    count_sent(core, &settlements);
    let Some(bound) = core.bound() else {
        core.metrics.deliveries_dropped.add(settlements.len());
        return;
    };
    let settlements = without_earlier_lives(core, settlements, &bound);
    match bound.acker.settle(settlements, Confirm::Nothing).await {
        Settled::Done => {}
        Settled::Unconfirmed(rest) => core.metrics.deliveries_dropped.add(rest.len()),
        Settled::Gone(rest) => core.metrics.settlements_gone.add(rest.len()),
    }
}

/// Counts one batch whose acks the server does not confirm, from `announce` until the drop. So the count is also
/// right when the task is dropped.
struct Waiting<'a> {
    core: &'a Core,
    announced: bool,
}

impl Waiting<'_> {
    fn announce(&mut self, tries: u32) {
        if !self.announced {
            self.announced = true;
            self.core.unconfirmed.fetch_add(1, Ordering::AcqRel);
        }
        warn!(
            tries,
            "the server does not confirm acknowledgements: jetsink stops pulling and sends them again"
        );
        self.core.changed.notify_one();
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if self.announced && self.core.unconfirmed.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.core.changed.notify_one();
        }
    }
}

fn count_sent(core: &Core, settlements: &[Settlement]) {
    for settlement in settlements {
        match settlement.kind() {
            SettlementKind::Ack => core.metrics.acks_sent.increment(),
            SettlementKind::Nak { .. } => core.metrics.naks_sent.increment(),
            SettlementKind::Term { .. } => core.metrics.terms_sent.increment(),
        }
    }
}

fn count_unconfirmed(core: &Core, rest: &[Settlement]) {
    core.metrics.settlements_unconfirmed.add(rest.len());
    let terms = rest
        .iter()
        .filter(|settlement| matches!(settlement.kind(), SettlementKind::Term { .. }));
    core.metrics.terms_unconfirmed.add(terms.count());
}
