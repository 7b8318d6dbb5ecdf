//! Rejected messages on their way into the dead-letter stream.
//!
//! Until a dead letter is confirmed, jetsink keeps the message under its lease and sends no ack, term or nak. So
//! nothing is lost, and no delivery is used up. `publish_queue.rs` decides when each dead letter is published.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep_until};

use super::core::Core;
use super::publish_queue::PublishQueue;
use super::settle::settle;
use crate::delivery::{DeadLetterProof, DeadLettered, Rejected, Settlement};
use crate::telemetry::NotReady;

/// How many groups of settlements can run at once. Dead letters that are confirmed meanwhile form the next group. So
/// in a burst the groups are large, and each needs one confirmation only.
const SETTLING: usize = 4;

/// What the loop and its rounds share with the task that publishes dead letters.
#[derive(Debug, Default)]
pub(super) struct Parking {
    /// Rejected messages that the task has not taken yet. Permits and parking limits bound their number.
    pub(super) incoming: VecDeque<Incoming>,
    /// How many withheld messages can be published although the breaker is open.
    pub(super) released: usize,
    /// Rejected messages whose dead letters the stream does not confirm. An orderly stop does not wait for them.
    pub(super) stalled: usize,
    /// Rejected messages that keep a batch permit, since the parking limit is reached. While there are any, pulling
    /// stops.
    pub(super) unparked: usize,
    /// Why dead letters are not confirmed, for readiness.
    pub(super) troubles: BTreeMap<NotReady, Arc<str>>,
}

/// A rejected message on its way to the publish queue.
#[derive(Debug)]
pub(super) struct Incoming {
    /// Boxed, since a rejection has hundreds of bytes and the queues grow and shrink often.
    pub(super) rejected: Box<Rejected>,
    /// The breaker is open, so the dead letter must wait.
    pub(super) withheld: bool,
}

impl Core {
    /// Takes a rejected message, counts it, and has its dead letter published.
    pub(super) fn reject(&self, rejected: impl Into<Box<Rejected>>) {
        let rejected = rejected.into();
        let rejection = rejected.rejection();
        self.metrics
            .messages_rejected
            .increment((rejection.stage, rejection.reason));
        let was_open = self.breaker.is_open();
        let withheld = self.breaker.note_rejected(rejection.stage);
        self.parking
            .lock()
            .incoming
            .push_back(Incoming { rejected, withheld });
        self.rejected.notify_one();
        if !was_open && self.breaker.is_open() {
            self.changed.notify_one();
        }
    }
}

/// The task that publishes. Never ends.
pub(super) async fn publish_dead_letters(core: Arc<Core>) {
    let mut queue = PublishQueue::new(Arc::clone(&core));
    let mut settling: FuturesUnordered<BoxFuture<'static, ()>> = FuturesUnordered::new();
    loop {
        queue.take_in();
        queue.start();
        if !queue.confirmed.is_empty() && (settling.len() < SETTLING || core.settles_together()) {
            let next = Vec::with_capacity(queue.confirmed.len());
            let confirmed = std::mem::replace(&mut queue.confirmed, next);
            settling.push(Box::pin(settle_originals(Arc::clone(&core), confirmed)));
        }
        let wake = queue.wake();
        tokio::select! {
            // In this order, so that a simulated run is the same every time.
            biased;
            Some(published) = queue.publishing.next() => queue.note(published),
            Some(()) = settling.next() => queue.park_again(),
            () = core.rejected.notified() => {}
            () = sleep_until(wake.unwrap_or_else(far_away)), if wake.is_some() => {}
        }
    }
}

fn far_away() -> Instant {
    Instant::now() + Duration::from_secs(86_400)
}

/// Settles the original messages of confirmed dead letters, and all copies that arrived meanwhile.
async fn settle_originals(core: Arc<Core>, confirmed: Vec<DeadLettered>) {
    #[cfg(feature = "testing")]
    crate::failpoint::hit("dead_letter.before_settle");
    let proofs: Vec<DeadLetterProof> = confirmed.iter().map(DeadLettered::proof).collect();
    let _bytes = core
        .in_hand
        .note_stored(proofs.iter().map(DeadLetterProof::identity));
    let end = |letter: DeadLettered| -> Settlement {
        if core.settings.ack_term_after_publish {
            letter.terminate()
        } else {
            letter.acknowledge()
        }
    };
    settle(
        &core,
        confirmed.into_iter().map(end).collect(),
        core.confirm(),
    )
    .await;
    let copies = core
        .in_hand
        .leave(proofs.iter().map(DeadLetterProof::identity));
    core.changed.notify_one();
    let copies = copies.into_iter().filter_map(|copy| {
        let proof = proofs
            .iter()
            .find(|proof| proof.identity() == copy.identity())?;
        proof.share(copy).ok().map(end)
    });
    settle(&core, copies.collect(), core.confirm()).await;
}
