//! One binding of the durable. The loop lives longer than a binding: when a connection or a durable ends, the
//! messages stay in memory, and the next binding settles them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;
use tracing::{info, warn};

use super::core::Core;
use super::in_hand::Load;
use super::settings::DeliverySettings;
use super::suspicion::Suspicion;
use super::{RunError, Runner, ack_floor, lease, parking};
use crate::clock::Timestamp;
use crate::delivery::{
    Acker, BoxFuture, Budget, ConsumerWatch, DeadLetterError, DeadLetterPublisher, Presence,
    PublishReceipt, Received, Rejection, Source, SourceError,
};
use crate::disposition::LeftBehind;
use crate::envelope::{Envelope, Identity, Incarnation};

/// A bound durable, and the ports that reach it.
#[derive(Debug)]
pub struct Binding {
    /// Pulls its messages.
    pub source: Box<dyn Source>,
    /// Publishes dead letters.
    pub publisher: Arc<dyn DeadLetterPublisher>,
    /// Sends settlements.
    pub acker: Arc<dyn Acker>,
    /// Reads the state of the durable and its stream.
    pub watch: Arc<dyn ConsumerWatch>,
    /// What the server says about the durable.
    pub durable: Durable,
}

/// What the server says about the bound durable and its stream, as far as the loop depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Durable {
    /// Tells this durable from others of the same name.
    pub incarnation: Incarnation,
    /// The effective ack wait: the shortest that any delivery can get.
    pub ack_wait: Duration,
    /// `max_ack_pending`; `None` = unlimited.
    pub max_ack_pending: Option<usize>,
    /// `max_deliver`; `None` = unlimited.
    pub max_deliver: Option<u64>,
    /// The stream makes deletion markers.
    pub stream_makes_markers: bool,
    /// The limits of the stream can remove a message that is delivered and not settled.
    pub stream_may_remove: bool,
    /// One acknowledgement settles a message and all before it, so it can come much later than the write.
    pub settles_together: bool,
    /// What was unsettled when this process bound the durable for the first time.
    pub left_behind: Option<LeftBehind>,
}

/// The binding as the tasks of the loop use it.
#[derive(Debug)]
pub(super) struct Bound {
    publisher: Arc<dyn DeadLetterPublisher>,
    pub(super) acker: Arc<dyn Acker>,
    pub(super) watch: Arc<dyn ConsumerWatch>,
    pub(super) durable: Durable,
}

impl Core {
    /// The current binding; `None` while there is none.
    pub(super) fn bound(&self) -> Option<Arc<Bound>> {
        self.bound.read().clone()
    }

    fn set_bound(&self, bound: Option<Arc<Bound>>) {
        *self.bound.write() = bound;
        self.bound_changed.notify_waiters();
    }

    /// Whether one acknowledgement settles many messages, at the present or the last binding.
    pub(super) fn settles_together(&self) -> bool {
        self.last_bound()
            .is_some_and(|bound| bound.durable.settles_together)
    }

    /// Waits for a binding other than the one that has `ended`. `None`: jetsink stops, so there is no next binding.
    pub(super) async fn next_bound(&self, ended: Option<&Arc<Bound>>) -> Option<Arc<Bound>> {
        loop {
            let changed = self.bound_changed.notified();
            let bound = self.bound();
            let is_another =
                |bound: &Arc<Bound>| ended.is_none_or(|ended| !Arc::ptr_eq(ended, bound));
            if let Some(bound) = bound.filter(is_another) {
                return Some(bound);
            }
            if self.is_draining() {
                return None;
            }
            changed.await;
        }
    }

    /// The current binding, or the last one: its connection can still work although the durable is gone.
    fn last_bound(&self) -> Option<Arc<Bound>> {
        self.last_bound.read().clone()
    }

    /// The port that publishes dead letters.
    pub(super) fn publisher(&self) -> Arc<dyn DeadLetterPublisher> {
        self.last_bound().map_or_else(
            || Arc::new(Unbound) as _,
            |bound| Arc::clone(&bound.publisher),
        )
    }

    /// Asks whether the stream still has these messages.
    pub(super) async fn presence(&self, messages: &[Identity]) -> Vec<Presence> {
        let Some(bound) = self.last_bound().filter(|_| !messages.is_empty()) else {
            return vec![Presence::Unknown; messages.len()];
        };
        let mut presence = bound.watch.presence(messages.to_vec()).await;
        if !bound.durable.stream_may_remove && self.bound().is_some() {
            // The limits of this stream do not remove messages, only people do. So without an answer jetsink assumes
            // that the stream has them.
            presence
                .iter_mut()
                .filter(|own| **own == Presence::Unknown)
                .for_each(|own| *own = Presence::Stored);
        }
        presence
    }
}

impl Runner {
    /// Continues with this binding of the durable. Lowers limits to what the durable allows.
    pub fn bind(&mut self, binding: Binding) {
        let Binding {
            mut source,
            publisher,
            acker,
            watch,
            durable,
        } = binding;
        let now = Instant::now();
        let crash_limit = crash_limit(self.core.settings.crash_limit, durable.max_deliver);
        let (batch_size, bounds) = fit(&self.core.settings, durable.max_ack_pending);
        self.core.crash_limit.store(crash_limit, Ordering::Release);
        self.core
            .in_hand
            .set_bounds(bounds, durable.settles_together, durable.max_ack_pending);
        self.lanes.set_batch_size(batch_size);
        self.permits = bounds.batches.messages;
        self.suspicion = Suspicion::new(self.permits, crash_limit);
        for left in durable
            .left_behind
            .into_iter()
            .chain(source.take_left_behind())
        {
            self.suspicion.left_behind(left, now);
        }
        self.standstill.begin(durable.max_ack_pending, now);
        (self.ack_wait, self.stream_makes_markers) =
            (durable.ack_wait, durable.stream_makes_markers);
        // These reasons for not being ready belong to the last binding. The new binding can perhaps publish.
        self.core.parking.lock().troubles.clear();
        self.source = source;
        self.next_watch = Some(now);
        self.next_release.get_or_insert(now + durable.ack_wait);
        let bound = Arc::new(Bound {
            publisher,
            acker,
            watch,
            durable,
        });
        *self.core.last_bound.write() = Some(Arc::clone(&bound));
        self.core.set_bound(Some(bound));
        if self.background_tasks.is_empty() {
            self.begin_background_tasks();
            self.begin_routine_probe(now);
        }
        self.ask_what_is_due();
    }

    fn begin_background_tasks(&mut self) {
        self.background_tasks
            .spawn(parking::publish_dead_letters(Arc::clone(&self.core)));
        self.background_tasks
            .spawn(ack_floor::tell_the_sink(Arc::clone(&self.core)));
        if self.core.settings.in_progress {
            self.background_tasks
                .spawn(lease::extend_leases(Arc::clone(&self.core)));
        }
    }

    /// Writes the messages in memory while no durable is bound. Their settlements wait for the next binding. Returns
    /// only if there is a bug in jetsink. Cancel-safe.
    pub async fn work_unbound(&mut self) -> RunError {
        loop {
            self.dispatch();
            if let Err(error) = self.step().await {
                return error;
            }
        }
    }

    /// Ends the binding. Takes the messages that have arrived and that the source has not handed over yet.
    pub(super) fn unbind(&mut self) {
        let mut source = std::mem::replace(&mut self.source, Box::new(Unbound));
        self.core.set_bound(None);
        self.next_watch = None;
        self.ending = None;
        self.take_received(source.take_rest());
    }
}

/// The batch size and the limits of memory, lowered to what the durable allows. All messages in memory,
/// with the parked ones, must stay below its `max_ack_pending`. Otherwise the server would deliver nothing new.
fn fit(settings: &DeliverySettings, max_ack_pending: Option<usize>) -> (usize, Load) {
    let mut batch_size = settings.batch_size;
    let wanted = settings
        .batch_size
        .saturating_mul(settings.max_in_flight_batches)
        .max(1);
    let limit = max_ack_pending
        .filter(|limit| *limit > 0)
        .unwrap_or(usize::MAX);
    let parked = settings
        .max_parked
        .unwrap_or_else(|| (limit / 4).min(wanted / 4))
        .clamp(1, limit.div_ceil(2));
    let permits = wanted.min(limit.saturating_sub(parked)).max(1);
    if permits < wanted {
        batch_size = batch_size.min(permits.div_ceil(2)).max(1);
        info!(
            max_ack_pending = limit,
            batch_size,
            needed = wanted.saturating_add(settings.max_parked.unwrap_or(wanted / 4).max(1)),
            "the durable allows fewer unsettled messages than the batches need, so jetsink uses fewer or smaller batches; for full \
             batches set max_ack_pending of the durable to the number in `needed`"
        );
    }
    let bytes = settings
        .batch_bytes
        .saturating_mul(settings.max_in_flight_batches);
    let bounds = Load {
        batches: Budget {
            messages: permits,
            bytes,
        },
        parked: Budget {
            messages: parked,
            bytes: settings.parked_bytes,
        },
    };
    (batch_size, bounds)
}

/// The crash limit must be below `max_deliver`, since the server gives up after the last delivery. But if
/// `max_deliver` is 2 or 3, the limit equals it: otherwise a single crash could dead-letter all messages in memory.
fn crash_limit(configured: u64, max_deliver: Option<u64>) -> u64 {
    match max_deliver {
        Some(max_deliver) if max_deliver <= configured => {
            let limit = if max_deliver > 3 {
                max_deliver - 1
            } else {
                max_deliver.max(2)
            };
            warn!(
                max_deliver,
                crash_limit = limit,
                "max_deliver of the durable is not above delivery.crash_limit, so jetsink uses a lower crash_limit; to avoid this, set max_deliver = -1"
            );
            limit
        }
        Some(_) | None => configured,
    }
}

/// Replaces the source and the publisher while no durable is bound. Receives and publishes nothing.
#[derive(Debug)]
pub(super) struct Unbound;

impl Source for Unbound {
    fn pull(&mut self, _budget: Budget) -> BoxFuture<'_, Result<Vec<Received>, SourceError>> {
        Box::pin(std::future::pending())
    }

    fn open_pulls(&self) -> usize {
        0
    }
}

impl DeadLetterPublisher for Unbound {
    fn publish<'a>(
        &'a self,
        _envelope: &'a Envelope,
        _rejection: &'a Rejection,
        _failed_at: Timestamp,
    ) -> BoxFuture<'a, Result<PublishReceipt, DeadLetterError>> {
        let error = DeadLetterError::Unavailable("no durable was bound yet".into());
        Box::pin(std::future::ready(Err(error)))
    }
}
