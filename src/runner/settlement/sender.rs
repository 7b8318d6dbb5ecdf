//! Sends *settlements* (acks, terms and naks) to the server, and repeats acks and terms until the
//! server confirms them (docs/reference/delivery.md#acknowledgements).
//!
//! A settlement can outlive its *binding*, the attachment to one durable over one connection. It is
//! then sent through the next binding, unless the durable's *incarnation* has changed, which means
//! that the durable was recreated or restored.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use jetsink_delivery::{Confirm, ConsumerFacts, Settled, Settlement, SettlementKind};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::batch_log::SettlementLog;
use crate::binding::ActiveBinding;
use crate::context::RunnerContext;

/// After this many tries jetsink asks the server whether the durable was replaced or reset.
const TRIES_BEFORE_CHECK: u32 = 3;

/// Sends acks, terms and naks through the current binding.
pub(super) struct SettlementSender {
    context: Arc<RunnerContext>,
    confirm: Confirm,
    /// The number of batches whose settlements the server does not confirm.
    unconfirmed: AtomicUsize,
}

impl SettlementSender {
    pub(super) fn new(context: &Arc<RunnerContext>, confirm: Confirm) -> Self {
        Self {
            context: Arc::clone(context),
            confirm,
            unconfirmed: AtomicUsize::new(0),
        }
    }

    pub(super) fn has_unconfirmed(&self) -> bool {
        self.unconfirmed.load(Ordering::Acquire) > 0
    }

    /// Sends settlements until the server confirms them, or until they turn out to belong to a
    /// durable that was replaced or reset. While the server does not confirm, pulling stops and
    /// readiness names the reason. While no durable is bound, the settlements wait for the next
    /// binding.
    pub(super) async fn send(&self, settlements: Vec<Settlement>) {
        if settlements.is_empty() {
            return;
        }
        self.count_sent(&settlements);
        let began = Instant::now();
        let mut unconfirmed = UnconfirmedBatch {
            sender: self,
            is_counted: false,
        };
        let mut remaining = settlements;
        let mut tries = 0u32;
        let mut ended_binding = None;
        while let Some(bound) = self.context.binding.next(ended_binding.as_ref()).await {
            remaining = self.drop_for_replaced_durable(remaining, &bound);
            if remaining.is_empty() {
                return;
            }
            let log = SettlementLog::begin(&remaining);
            let result = bound.acker.settle(remaining, self.confirm).await;
            log.finish(&result, began);
            remaining = match result {
                Settled::Done => return self.context.metrics.ack_seconds.observe(began.elapsed()),
                Settled::Gone(remaining) => {
                    ended_binding = Some(bound);
                    remaining
                }
                Settled::Unconfirmed(mut remaining) => {
                    tries += 1;
                    self.count_unconfirmed(&remaining);
                    if tries >= TRIES_BEFORE_CHECK {
                        match bound.watch.facts().await {
                            Ok(facts) if facts.incarnation != bound.durable.incarnation => {
                                ended_binding = Some(bound);
                            }
                            Ok(facts) if self.drop_after_reset(&mut remaining, &facts, &bound) => {}
                            Ok(_) | Err(_) => {
                                unconfirmed.announce(tries);
                                sleep(self.context.delays.retry(tries - TRIES_BEFORE_CHECK + 1))
                                    .await;
                            }
                        }
                    }
                    remaining
                }
            };
        }
    }

    /// Drops settlements of a durable that was replaced or restored: they would settle new messages
    /// with the same sequences.
    fn drop_for_replaced_durable(
        &self,
        mut settlements: Vec<Settlement>,
        bound: &ActiveBinding,
    ) -> Vec<Settlement> {
        let before = settlements.len();
        settlements.retain(|settlement| settlement.incarnation() == bound.durable.incarnation);
        let dropped = before - settlements.len();
        if dropped > 0 {
            self.context.metrics.settlements_gone.add(dropped);
            info!(
                settlements = dropped,
                "the durable was replaced, or restored from a copy: jetsink does not acknowledge messages of the old one, so the server can deliver them again"
            );
        }
        settlements
    }

    /// Drops the settlements that the durable does not wait for, and returns whether there were
    /// any. A reset has moved the durable behind them, so the server ignores them and delivers
    /// their messages again. It can still report the old position then, but no unsettled delivery.
    fn drop_after_reset(
        &self,
        settlements: &mut Vec<Settlement>,
        facts: &ConsumerFacts,
        bound: &ActiveBinding,
    ) -> bool {
        // jetsink resets a durable with the ack policy `all` itself, and then waits for the
        // messages to come again.
        if bound.durable.settles_together {
            return false;
        }
        let before = settlements.len();
        let delivered = facts.delivered;
        settlements.retain(|settlement| {
            facts.ack_pending > 0 && settlement.identity().sequence <= delivered
        });
        let dropped = before - settlements.len();
        if dropped > 0 {
            self.context.metrics.deliveries_dropped.add(dropped);
            info!(
                settlements = dropped,
                delivered,
                "the durable does not wait for these acknowledgements, probably because it was reset: jetsink drops them, and the server can deliver their messages again"
            );
        }
        dropped > 0
    }

    /// Gives messages back. Needs no confirmation, since without a nak the server delivers them
    /// again after the ack wait.
    pub(super) async fn release(&self, settlements: Vec<Settlement>) {
        if settlements.is_empty() {
            return;
        }
        self.count_sent(&settlements);
        let Some(bound) = self.context.binding.get() else {
            self.context
                .metrics
                .deliveries_dropped
                .add(settlements.len());
            return;
        };
        let settlements = self.drop_for_replaced_durable(settlements, &bound);
        match bound.acker.settle(settlements, Confirm::Nothing).await {
            Settled::Done => {}
            Settled::Unconfirmed(remaining) => {
                self.context.metrics.deliveries_dropped.add(remaining.len())
            }
            Settled::Gone(remaining) => self.context.metrics.settlements_gone.add(remaining.len()),
        }
    }

    fn count_sent(&self, settlements: &[Settlement]) {
        let metrics = &self.context.metrics;
        for settlement in settlements {
            match settlement.kind() {
                SettlementKind::Ack => metrics.acks_sent.increment(),
                SettlementKind::Nak { .. } => metrics.naks_sent.increment(),
                SettlementKind::Term { .. } => metrics.terms_sent.increment(),
            }
        }
    }

    fn count_unconfirmed(&self, remaining: &[Settlement]) {
        self.context
            .metrics
            .settlements_unconfirmed
            .add(remaining.len());
        let terms = remaining
            .iter()
            .filter(|settlement| matches!(settlement.kind(), SettlementKind::Term { .. }));
        self.context.metrics.terms_unconfirmed.add(terms.count());
    }
}

/// Counts one batch whose acks the server does not confirm, from `announce` until the drop. So the
/// count is also right when the task is dropped.
struct UnconfirmedBatch<'a> {
    sender: &'a SettlementSender,
    is_counted: bool,
}

impl UnconfirmedBatch<'_> {
    fn announce(&mut self, tries: u32) {
        if !self.is_counted {
            self.is_counted = true;
            self.sender.unconfirmed.fetch_add(1, Ordering::AcqRel);
        }
        warn!(
            tries,
            "the server does not confirm acknowledgements: jetsink stops pulling and sends them again"
        );
        self.sender.context.wake_loop.notify_one();
    }
}

impl Drop for UnconfirmedBatch<'_> {
    fn drop(&mut self) {
        if self.is_counted && self.sender.unconfirmed.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.sender.context.wake_loop.notify_one();
        }
    }
}

#[cfg(test)]
impl SettlementSender {
    pub(super) fn pretend_unconfirmed(&self) {
        self.unconfirmed.store(1, Ordering::Release);
    }
}
