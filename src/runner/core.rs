//! What the loop and its tasks share.

use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::Instant;

use super::Ports;
use super::attempts::Ledger;
use super::binding::Bound;
use super::blame::TrackRecord;
use super::breaker::Breaker;
use super::in_hand::InHand;
use super::notices::Notices;
use super::ownership::Ownership;
use super::parking::Parking;
use super::refusals::Refusals;
use super::settings::DeliverySettings;
use super::writes::Writes;
use crate::backpressure::Pacer;
use crate::delivery::Confirm;
use crate::disposition::Rng;
use crate::telemetry::{Health, Metrics};

/// Shared by the loop and its tasks.
#[derive(Debug)]
pub(super) struct Core {
    pub(super) ports: Ports,
    pub(super) settings: DeliverySettings,
    /// The current binding of the durable; `None` while there is none.
    pub(super) bound: RwLock<Option<Arc<Bound>>>,
    /// Wakes those who wait for a binding. Unlike a watch channel it does so in a fixed order, which simulations need.
    pub(super) bound_changed: Notify,
    /// The current binding, or the last one while there is none.
    pub(super) last_bound: RwLock<Option<Arc<Bound>>>,
    /// After this many deliveries jetsink dead-letters a message without reading it. The bound durable can allow fewer than the
    /// settings.
    pub(super) crash_limit: AtomicU64,
    pub(super) in_hand: InHand,
    /// `None` if the sink does not need it.
    pub(super) ownership: Option<Ownership>,
    pub(super) breaker: Breaker,
    pub(super) refusals: Refusals,
    pub(super) parking: Mutex<Parking>,
    /// Wakes the task that publishes dead letters.
    pub(super) rejected: Notify,
    pub(super) metrics: Arc<Metrics>,
    pub(super) health: Health,
    pub(super) notices: Notices,
    pub(super) writes: Writes,
    /// Limits how many chunks a slow gate checks at once: one for each core.
    pub(super) gate_threads: Semaphore,
    /// Wakes the loop: permits are free again, or something has changed that stops the pulls.
    pub(super) changed: Notify,
    /// Batches whose acks the server does not confirm. While there are any, pulling stops.
    pub(super) unconfirmed: AtomicUsize,
    /// The orderly stop has begun.
    pub(super) draining: AtomicBool,
    /// When the orderly stop gives up sending the messages of a slow destination.
    pub(super) sending_ends: OnceLock<Instant>,
    pub(super) pacer: Arc<Pacer>,
    /// What the sink has stored and failed lately.
    pub(super) track_record: Mutex<TrackRecord>,
    /// The last known ack floor: everything up to this stream sequence is settled.
    pub(super) ack_floor: watch::Sender<u64>,
    /// How often the records that jetsink gave back have failed.
    pub(super) ledger: Mutex<Ledger>,
    rng: Mutex<Rng>,
}

impl Core {
    pub(super) fn new(
        ports: Ports,
        settings: DeliverySettings,
        telemetry: (Arc<Metrics>, Health),
        seed: u64,
    ) -> Self {
        let (metrics, health) = telemetry;
        Self {
            ownership: Ownership::new(&ports, &settings),
            in_hand: InHand::new(ports.spans.clone()),
            ports,
            breaker: Breaker::new(settings.breaker),
            refusals: Refusals::new(settings.breaker.is_some()),
            crash_limit: AtomicU64::new(settings.crash_limit),
            pacer: Arc::new(Pacer::new(settings.rate_limit)),
            settings,
            bound: RwLock::default(),
            bound_changed: Notify::new(),
            last_bound: RwLock::default(),
            parking: Mutex::default(),
            rejected: Notify::new(),
            metrics,
            health,
            notices: Notices::default(),
            writes: Writes::new(Instant::now()),
            gate_threads: Semaphore::new(
                std::thread::available_parallelism().map_or(1, NonZeroUsize::get),
            ),
            changed: Notify::new(),
            unconfirmed: AtomicUsize::new(0),
            draining: AtomicBool::new(false),
            sending_ends: OnceLock::new(),
            track_record: Mutex::default(),
            ack_floor: watch::Sender::new(0),
            ledger: Mutex::default(),
            rng: Mutex::new(Rng::seeded(seed)),
        }
    }

    /// The delay before the next try after this many failures.
    pub(super) fn delay(&self, failures: u32) -> Duration {
        let mut rng = self.rng.lock();
        self.settings.retry.delay(failures.max(1), &mut rng)
    }

    /// The delay before the breaker's next trial.
    pub(super) fn trial_delay(&self) -> Duration {
        self.breaker.delay(&mut self.rng.lock())
    }

    /// A write has ended.
    pub(super) fn end_write(&self, may_be_slow: bool) {
        if self.writes.ended(may_be_slow, Instant::now()) {
            self.changed.notify_one();
        }
    }

    /// How batches of settlements are confirmed.
    pub(super) const fn confirm(&self) -> Confirm {
        if self.settings.ack_confirmation.enabled {
            Confirm::Every
        } else {
            Confirm::Last
        }
    }

    /// Whether the orderly stop has no more time for a destination that needs several writes for a batch.
    pub(super) fn is_out_of_time(&self) -> bool {
        self.sending_ends
            .get()
            .is_some_and(|end| *end <= Instant::now())
    }

    /// Whether the orderly stop has begun.
    pub(super) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }
}
