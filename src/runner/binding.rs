//! A binding is jetsink's attachment to one durable over one connection. The loop lives longer than
//! a binding: when a connection or a durable ends, the messages stay in memory, and the next
//! binding settles them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::{
    Acker, BoxFuture, Budget, ConsumerWatch, DeadLetterError, DeadLetterPublisher, Presence,
    PublishReceipt, Received, Rejection, Source, SourceError,
};
use jetsink_disposition::{Death, LeftBehind};
use jetsink_message::envelope::{Envelope, Identity, Incarnation};
use parking_lot::RwLock;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::delivery_count::may_let_lease_expire;
use super::settings::DeliverySettings;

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
    /// The longest ack wait that any delivery can get: the steps of `backoff` can differ.
    pub longest_ack_wait: Duration,
    /// The durable has a priority group, so one daemon at a time gets its messages.
    pub is_pinned: bool,
    /// `max_ack_pending`; `None` = unlimited.
    pub max_ack_pending: Option<usize>,
    /// `max_deliver`; `None` = unlimited.
    pub max_deliver: Option<u64>,
    /// The stream makes deletion markers.
    pub stream_makes_markers: bool,
    /// The limits of the stream can remove a message that is delivered and not settled.
    pub stream_may_remove: bool,
    /// Whether the ack policy is `all`. One acknowledgement then settles a message and all before
    /// it, so it can come much later than the write.
    pub settles_together: bool,
    /// The deliveries that were unsettled at the time of the binding.
    pub unsettled: usize,
    /// The pulls that waited at the server at that time.
    pub waiting_pulls: usize,
    /// What was unsettled when this process bound the durable for the first time.
    pub left_behind: Option<LeftBehind>,
}

impl Durable {
    /// Returns whether the order needs a single daemon at work, and jetsink must see to that. A pin
    /// does so by itself, and so does the binding of a durable with the ack policy `all`.
    pub(crate) const fn needs_standby(&self, settings: &DeliverySettings) -> bool {
        let needs_order = settings.strict || (settings.keeps_key_order && !settings.shares_durable);
        needs_order && !self.is_pinned && !self.settles_together
    }

    /// Returns whether a lost connection would cost the messages that an earlier process has left
    /// unsettled only time: they can spare a delivery, and no newer message waits for them.
    pub fn can_risk_a_connection_at_start(&self, settings: &DeliverySettings) -> bool {
        // The server does not say how often a redelivered message was delivered.
        let were_delivered_once = self
            .left_behind
            .is_some_and(|left_behind| left_behind.death == Death::OfProcess { redelivered: 0 });
        let keeps_order =
            settings.keeps_order_after_failures() || self.is_pinned || self.settles_together;
        were_delivered_once
            && self.max_deliver.is_none()
            && may_let_lease_expire(1, settings.crash_limit)
            && !keeps_order
    }
}

/// The binding as the tasks of the loop use it.
#[derive(Debug)]
pub(super) struct ActiveBinding {
    pub(super) publisher: Arc<dyn DeadLetterPublisher>,
    pub(super) acker: Arc<dyn Acker>,
    pub(super) watch: Arc<dyn ConsumerWatch>,
    pub(super) durable: Durable,
}

/// The binding that is in force. The loop changes it, and its tasks read it.
#[derive(Debug)]
pub(super) struct CurrentBinding {
    /// The active binding. `None` while no durable is bound.
    current: RwLock<Option<Arc<ActiveBinding>>>,
    /// The current binding, or the last one: its connection can still work although the durable is
    /// gone.
    latest: RwLock<Option<Arc<ActiveBinding>>>,
    /// Signals each change. Unlike a watch channel, it wakes its waiters in a fixed order, which
    /// simulations need.
    changed: Notify,
    /// `delivery.crash_limit`, or less if the durable allows fewer deliveries.
    crash_limit: AtomicU64,
    is_rebinding_forbidden: AtomicBool,
}

impl CurrentBinding {
    pub(super) fn new(crash_limit: u64) -> Self {
        Self {
            current: RwLock::default(),
            latest: RwLock::default(),
            changed: Notify::new(),
            crash_limit: AtomicU64::new(crash_limit),
            is_rebinding_forbidden: AtomicBool::new(false),
        }
    }

    /// `None` while no durable is bound.
    pub(super) fn get(&self) -> Option<Arc<ActiveBinding>> {
        self.current.read().clone()
    }

    pub(super) fn set(&self, bound: ActiveBinding, crash_limit: u64) {
        let bound = Arc::new(bound);
        self.crash_limit.store(crash_limit, Ordering::Release);
        *self.latest.write() = Some(Arc::clone(&bound));
        *self.current.write() = Some(bound);
        self.changed.notify_waiters();
    }

    pub(super) fn clear(&self) {
        *self.current.write() = None;
        self.changed.notify_waiters();
    }

    /// Declares that no further binding will come, since the graceful stop has begun. The tasks
    /// that wait for one give up.
    pub(super) fn forbid_rebinding(&self) {
        self.is_rebinding_forbidden.store(true, Ordering::Release);
        self.changed.notify_waiters();
    }

    pub(super) fn is_rebinding_forbidden(&self) -> bool {
        self.is_rebinding_forbidden.load(Ordering::Acquire)
    }

    /// Waits for a binding other than `ended`, and returns it. Returns `None` if jetsink is
    /// stopping and no such binding exists.
    pub(super) async fn next(
        &self,
        ended: Option<&Arc<ActiveBinding>>,
    ) -> Option<Arc<ActiveBinding>> {
        let is_new =
            |bound: &Arc<ActiveBinding>| ended.is_none_or(|ended| !Arc::ptr_eq(ended, bound));
        loop {
            let changed = self.changed.notified();
            if let Some(bound) = self.get().filter(is_new) {
                return Some(bound);
            }
            if self.is_rebinding_forbidden() {
                return None;
            }
            changed.await;
        }
    }

    /// After this many deliveries jetsink dead-letters a message without reading it.
    pub(super) fn crash_limit(&self) -> u64 {
        self.crash_limit.load(Ordering::Acquire)
    }

    /// Returns whether the durable of the current or the last binding has the ack policy `all`.
    pub(super) fn is_ack_all(&self) -> bool {
        self.latest()
            .is_some_and(|bound| bound.durable.settles_together)
    }

    /// The port that publishes dead letters.
    pub(super) fn publisher(&self) -> Arc<dyn DeadLetterPublisher> {
        self.latest().map_or_else(
            || Arc::new(Unbound) as _,
            |bound| Arc::clone(&bound.publisher),
        )
    }

    /// Returns for each message whether the stream still has it, as far as the server responds by
    /// the `deadline`.
    pub(super) async fn presence(
        &self,
        messages: &[Identity],
        deadline: Option<Instant>,
    ) -> Vec<Presence> {
        if messages.is_empty() {
            return Vec::new();
        }
        let unknown = || vec![Presence::Unknown; messages.len()];
        let Some(bound) = self.latest() else {
            return unknown();
        };
        let request = bound.watch.presence(messages.to_vec());
        let mut presences = match deadline {
            Some(deadline) => timeout_at(deadline, request)
                .await
                .unwrap_or_else(|_| unknown()),
            None => request.await,
        };
        if !bound.durable.stream_may_remove && self.get().is_some() {
            // The limits of this stream do not remove messages, only people do. So without a
            // response jetsink assumes that the stream has them.
            for presence in &mut presences {
                if *presence == Presence::Unknown {
                    *presence = Presence::Stored;
                }
            }
        }
        presences
    }

    pub(super) fn latest(&self) -> Option<Arc<ActiveBinding>> {
        self.latest.read().clone()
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
        _had_unclear_try: bool,
        _failed_at: Timestamp,
    ) -> BoxFuture<'a, Result<PublishReceipt, DeadLetterError>> {
        let error = DeadLetterError::Unavailable("no durable was bound yet".into());
        Box::pin(std::future::ready(Err(error)))
    }
}
