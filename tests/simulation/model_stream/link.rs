//! The connection of one daemon to the model server. Tests can cut the connection.
//!
//! The daemon gets its ports here: [`Source`], [`Acker`], [`ConsumerWatch`] and [`DeadLetterPublisher`].

use std::sync::Arc;
use std::time::Duration;

use jetsink_delivery::{Acker, ConsumerWatch, DeadLetterPublisher, Source};
use jetsink_message::envelope::Incarnation;
use jetsink_nats::{OpenPulls, PullLimits};
use tokio::time::Instant;

use super::acker::ModelAcker;
use super::dead_letters::ModelPublisher;
use super::source::{ModelSource, ModelWatch};
use super::state::{Link, State};
use super::{ConnectionId, ModelServer};

const fn pull_limits(messages: usize) -> PullLimits {
    PullLimits {
        messages,
        bytes: 8 << 20,
        largest_message: 1024,
        waiting: 512,
    }
}

/// One daemon's connection to the server.
#[derive(Clone, Debug)]
pub(crate) struct ModelConnection {
    server: ModelServer,
    id: ConnectionId,
    expires: Duration,
}

impl ModelConnection {
    pub(super) const fn new(server: ModelServer, id: ConnectionId, expires: Duration) -> Self {
        Self {
            server,
            id,
            expires,
        }
    }

    /// The number of this connection.
    #[must_use]
    pub(crate) const fn id(&self) -> ConnectionId {
        self.id
    }

    /// The port from which the daemon pulls messages.
    #[must_use]
    pub(crate) fn source(&self) -> Box<dyn Source> {
        Box::new(ModelSource::new(self.server.clone(), self.id, self.expires))
    }

    /// The port through which the daemon settles messages.
    #[must_use]
    pub(crate) fn acker(&self) -> Arc<dyn Acker> {
        Arc::new(ModelAcker::new(self.server.clone(), self.id))
    }

    /// The port through which the daemon reads the state of the durable.
    #[must_use]
    pub(crate) fn watch(&self) -> Arc<dyn ConsumerWatch> {
        Arc::new(ModelWatch::new(self.server.clone(), self.id))
    }

    /// The port through which the daemon publishes dead letters.
    #[must_use]
    pub(crate) fn publisher(&self) -> Arc<dyn DeadLetterPublisher> {
        Arc::new(ModelPublisher::new(self.server.clone(), self.id))
    }

    /// Kills the daemon: nothing that it tries has an effect any more, and all its ports hang.
    pub(crate) fn kill(&self) {
        self.server.with(|state, now| {
            state.hang_up(self.id, now);
            if let Some(link) = state.links.get_mut(&self.id) {
                link.alive = false;
                link.inbox.clear();
                link.outbox.clear();
            }
        });
    }

    /// Cuts the connection. Data that has arrived stays, data on its way is lost.
    pub(crate) fn disconnect(&self) {
        self.server.with(|state, now| state.hang_up(self.id, now));
    }

    /// The connection works again, and the client sends the settlements that it has kept.
    pub(crate) fn reconnect(&self) {
        self.server.with(|state, now| state.pick_up(self.id, now));
    }

    /// The daemon makes a new connection and binds the durable as it is now. Its ports use the new connection.
    pub(crate) fn renew(&self) {
        self.server.with(|state, now| {
            state.hang_up(self.id, now);
            let bound = state
                .durable
                .as_ref()
                .map_or(Incarnation(0), |durable| durable.incarnation);
            if let Some(link) = state.links.get_mut(&self.id).filter(|link| link.alive) {
                (link.bound, link.up, link.broken) = (bound, true, false);
                link.inbox.clear();
                link.outbox.clear();
            }
        });
    }

    /// The client stops because of a message that it cannot read. Only a new connection helps.
    pub(crate) fn break_client(&self) {
        self.server.with(|state, now| {
            state.hang_up(self.id, now);
            if let Some(link) = state.links.get_mut(&self.id) {
                link.broken = true;
            }
        });
    }
}

impl State {
    pub(super) fn add_link(&mut self, _now: Instant) -> ConnectionId {
        let id = ConnectionId(u32::try_from(self.links.len()).unwrap_or(u32::MAX));
        let link = Link {
            bound: self
                .durable
                .as_ref()
                .map_or(Incarnation(0), |durable| durable.incarnation),
            alive: true,
            up: true,
            cuts: 0,
            broken: false,
            inbox: std::collections::VecDeque::new(),
            outbox: Vec::new(),
            client_pulls: self
                .durable_config
                .quorum_latency
                .map(|_| OpenPulls::new(pull_limits(self.durable_config.max_batch))),
        };
        self.links.insert(id, link);
        id
    }

    pub(super) fn hang_up(&mut self, id: ConnectionId, now: Instant) {
        if let Some(durable) = &mut self.durable {
            durable.pulls.retain(|pull| pull.connection != id);
        }
        if let Some(link) = self.links.get_mut(&id) {
            link.up = false;
            link.cuts += 1;
            if let Some(client_pulls) = &mut link.client_pulls {
                client_pulls.forget();
            }
            link.inbox.retain(|(at, _)| *at <= now);
        }
    }

    pub(super) fn pick_up(&mut self, id: ConnectionId, now: Instant) {
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        if link.broken {
            return;
        }
        link.up = true;
        // The client sends the settlements that it kept before anything new.
        let kept = std::mem::take(&mut link.outbox);
        self.send(kept, now);
    }
}

impl ModelServer {
    /// How often this connection was cut.
    pub(super) fn cuts(&self, id: ConnectionId) -> u64 {
        self.without_waking(|state, _| state.links.get(&id).map_or(u64::MAX, |link| link.cuts))
    }
}
