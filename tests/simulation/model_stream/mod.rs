//! An in-memory JetStream: one stream, one durable with explicit ack, a dead-letter stream, and the network between them
//! and any number of daemons.
//!
//! It uses tokio's clock and has no task of its own. Each access first brings the server to the current time, with
//! every ack wait and every expiry at its exact moment. So each run with the same seed is the same.

mod acker;
mod dead_letters;
mod durable;
mod link;
mod operator;
mod source;
mod state;
mod stream;

use std::sync::Arc;
use std::time::Duration;

use jetsink_doubles::{Journal, ModelClock};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

pub(crate) use dead_letters::{DeadLetter, DeadLetterConduct};
pub(crate) use durable::DurableConfig;
pub(crate) use link::ModelConnection;
pub(crate) use operator::Snapshot;
use state::State;
pub(crate) use stream::{Retention, StreamConfig};

/// Identifies the connection of one daemon to the model server. The [`Journal`] uses the same number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ConnectionId(pub(crate) u32);

/// Delays and losses of the network.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Network {
    /// How long data takes from the server to a daemon.
    pub(crate) delivery_latency: Duration,
    /// How long data takes from a daemon to the server.
    pub(crate) settlement_latency: Duration,
    /// Share of settle calls that arrive only in part: all settlements after a random one are lost.
    pub(crate) lost_settlements: f64,
    /// Share of settle calls that arrive, but whose confirmation is lost.
    pub(crate) lost_confirmations: f64,
    /// Share of deliveries that are sent and never arrive.
    pub(crate) lost_deliveries: f64,
    /// Share of deliveries that arrive late, with all that follow them.
    pub(crate) late_deliveries: f64,
    /// The longest delay of a late delivery.
    pub(crate) lateness: Duration,
}

impl Default for Network {
    fn default() -> Self {
        Self {
            delivery_latency: Duration::from_micros(200),
            settlement_latency: Duration::from_micros(200),
            lost_settlements: 0.0,
            lost_confirmations: 0.0,
            lost_deliveries: 0.0,
            late_deliveries: 0.0,
            lateness: Duration::from_secs(1),
        }
    }
}

/// The server. Clones are the same server.
#[derive(Clone, Debug)]
pub(crate) struct ModelServer {
    state: Arc<Mutex<State>>,
    changed: Arc<Notify>,
    journal: Journal,
    clock: ModelClock,
}

impl ModelServer {
    /// A server with an empty stream and a new durable. `seed` decides what the network loses.
    #[must_use]
    pub(crate) fn new(stream: StreamConfig, durable: DurableConfig, seed: u64) -> Self {
        let journal = Journal::open();
        let clock = ModelClock::start();
        let state = State::new(stream, durable, seed, clock, journal.clone());
        Self {
            state: Arc::new(Mutex::new(state)),
            changed: Arc::new(Notify::new()),
            journal,
            clock,
        }
    }

    /// The events so far.
    #[must_use]
    pub(crate) const fn journal(&self) -> &Journal {
        &self.journal
    }

    /// The wall clock that stamps its messages.
    #[must_use]
    pub(crate) const fn clock(&self) -> ModelClock {
        self.clock
    }

    /// A new connection of a new daemon, bound to the durable as it is now. A pull stays open for `expires`.
    #[must_use]
    pub(crate) fn connect(&self, expires: Duration) -> ModelConnection {
        let id = self.with(State::add_link);
        ModelConnection::new(self.clone(), id, expires)
    }

    /// Brings the server to the current time and lets `act` change it. Wakes all who wait for a change.
    fn with<T>(&self, act: impl FnOnce(&mut State, Instant) -> T) -> T {
        let now = Instant::now();
        let mut state = self.lock();
        state.count_look(now);
        state.advance(now);
        let result = act(&mut state, now);
        state.advance(now);
        drop(state);
        self.changed.notify_waiters();
        result
    }

    /// Like [`Self::with`], but wakes nobody.
    fn without_waking<T>(&self, action: impl FnOnce(&mut State, Instant) -> T) -> T {
        let now = Instant::now();
        let mut state = self.lock();
        state.count_look(now);
        state.advance(now);
        action(&mut state, now)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

#[cfg(test)]
mod tests;
