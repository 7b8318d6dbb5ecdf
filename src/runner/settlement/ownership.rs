//! Sinks with [`Guarantee::OnceWithOneWriter`] store a message twice if two daemons write it at the
//! same time. For them jetsink writes a message only while the server certainly gives it to no
//! other daemon (docs/reference/delivery.md#ownership).

use std::time::Duration;

use jetsink_delivery::Guarantee;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::freeze::SOCKET_DRAIN_TIME;
use crate::settings::DeliverySettings;

/// Until when the server certainly gives another daemon no message that jetsink holds.
#[derive(Debug)]
pub(crate) struct Ownership {
    until: watch::Sender<Instant>,
    /// The server has perhaps given away the messages that arrived before this time.
    lost_before: Mutex<Option<Instant>>,
}

impl Ownership {
    /// Returns `None` if the sink needs no ownership, or if `delivery.in_progress` is off. The
    /// configuration warns of the latter.
    pub(super) fn new(guarantee: Guarantee, settings: &DeliverySettings) -> Option<Self> {
        let is_needed = guarantee == Guarantee::OnceWithOneWriter && settings.in_progress;
        let until = watch::Sender::new(Instant::now());
        is_needed.then(|| Self {
            until,
            lost_before: Mutex::default(),
        })
    }

    /// Extends the ownership after the server has confirmed the in-progress replies sent `at` this
    /// time. No lease was then older than a third of the ack wait, so two thirds remain. Ownership
    /// lasts for half of the ack wait, which leaves a sixth for an aborted write that is still on
    /// its way to the sink.
    pub(super) fn confirmed(&self, at: Instant, ack_wait: Duration) {
        self.until.send_modify(|until| {
            if *until < Instant::now() {
                self.lose_before(*until);
            }
            *until = at + ack_wait / 2;
        });
    }

    /// Notes that the process stood still. Deliveries that waited in the socket meanwhile arrive
    /// now, and only look new.
    pub(super) fn note_freeze(&self) {
        self.lose_before(Instant::now() + SOCKET_DRAIN_TIME);
    }

    fn lose_before(&self, time: Instant) {
        let mut lost_before = self.lost_before.lock();
        *lost_before = lost_before.max(Some(time));
    }

    /// The server has perhaps given away the messages that arrived before this time.
    pub(super) fn lost_before(&self) -> Option<Instant> {
        *self.lost_before.lock()
    }

    pub(super) fn is_certain(&self) -> bool {
        Instant::now() < *self.until.borrow()
    }

    /// Waits until another daemon can get the messages, so that a write must end.
    pub(crate) async fn ended(&self) {
        loop {
            let until = *self.until.borrow();
            sleep_until(until).await;
            if !self.is_certain() {
                return;
            }
        }
    }
}
