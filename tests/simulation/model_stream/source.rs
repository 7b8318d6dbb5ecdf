//! Where a daemon's deliveries come from, and what it learns of the durable.

use std::time::Duration;

use jetsink_delivery::{
    BoxFuture, Budget, ConsumerFacts, ConsumerWatch, Presence, Received, Source, SourceError,
};
use jetsink_doubles::{Step, builders};
use jetsink_message::envelope::Identity;
use jetsink_nats::{End, GRACE, OpenPulls};
use tokio::time::Instant;

use super::durable::Pull;
use super::state::{Frame, State};
use super::{ConnectionId, ModelServer};

/// Pulls that one source keeps open at once.
const MAX_OPEN_PULLS: usize = 4;
/// How long the source waits for a connection before it reports an error.
const CONNECTION_TIMEOUT: Duration = Duration::from_millis(250);
/// Deadline of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct ModelSource {
    server: ModelServer,
    id: ConnectionId,
    expires: Duration,
    expiry_limit: Option<Duration>,
}

impl ModelSource {
    pub(super) const fn new(server: ModelServer, id: ConnectionId, expires: Duration) -> Self {
        Self {
            server,
            id,
            expires,
            expiry_limit: None,
        }
    }

    async fn receive(&self, budget: Budget) -> Result<Vec<Received>, SourceError> {
        let give_up = Instant::now() + CONNECTION_TIMEOUT;
        let expires = self.expires.min(self.expiry_limit.unwrap_or(Duration::MAX));
        loop {
            let mut changed = std::pin::pin!(self.server.changed.notified());
            changed.as_mut().enable();
            let until = match self
                .server
                .without_waking(|state, now| state.pull(self.id, budget, expires, now))
            {
                Found::Deliveries(deliveries) => {
                    self.note_taken_in(&deliveries);
                    return Ok(deliveries);
                }
                Found::Error(error) => return Err(error),
                Found::Hang => std::future::pending().await,
                Found::Nothing(until) => until,
                Found::Down if Instant::now() >= give_up => {
                    return Err(SourceError::Again {
                        detail: "not connected".into(),
                    });
                }
                Found::Down => Some(give_up),
            };
            match until {
                Some(until) => {
                    // The loop looks at the state again, whatever came first.
                    let _either = tokio::time::timeout_at(until, changed).await;
                }
                None => changed.await,
            }
        }
    }
}

impl ModelSource {
    fn note_taken_in(&self, deliveries: &[Received]) {
        for delivery in deliveries {
            self.server.journal().write(Step::TakenIn {
                identity: delivery.identity(),
                daemon: self.id.0,
            });
        }
    }
}

impl Source for ModelSource {
    fn pull(&mut self, budget: Budget) -> BoxFuture<'_, Result<Vec<Received>, SourceError>> {
        Box::pin(self.receive(budget))
    }

    fn open_pulls(&self) -> usize {
        self.server
            .without_waking(|state, _| state.open_pulls(self.id))
    }

    fn limit_expiry(&mut self, limit: Option<Duration>) {
        self.expiry_limit = limit;
    }

    fn take_rest(&mut self) -> Vec<Received> {
        let (rest, _) = self
            .server
            .without_waking(|state, now| state.take_arrived(self.id, now));
        self.note_taken_in(&rest);
        rest
    }
}

enum Found {
    Deliveries(Vec<Received>),
    Error(SourceError),
    Nothing(Option<Instant>),
    Down,
    Hang,
}

impl State {
    fn presence(&self, message: Identity, id: ConnectionId) -> Presence {
        let stored = self
            .stream
            .as_ref()
            .and_then(|stream| stream.get(message.sequence));
        if stored.is_none_or(|stored| stored.stored_at != message.stored_at) {
            return Presence::Removed;
        }
        self.journal.write(Step::StillStored {
            identity: message,
            daemon: id.0,
        });
        Presence::Stored
    }

    fn client_pulls(&self, id: ConnectionId) -> Option<&OpenPulls> {
        self.links.get(&id)?.client_pulls.as_ref()
    }

    fn open_pulls(&self, id: ConnectionId) -> usize {
        if let Some(client_pulls) = self.client_pulls(id) {
            return client_pulls.count();
        }
        let open = self.durable.iter().flat_map(|durable| &durable.pulls);
        let ending = self.links.get(&id).into_iter().flat_map(|link| &link.inbox);
        open.filter(|pull| pull.connection == id).count()
            + ending
                .filter(|(_, frame)| matches!(frame, Frame::PullEnded { .. }))
                .count()
    }

    /// How many messages and bytes can still come from open pulls.
    fn outstanding(&self, id: ConnectionId) -> Budget {
        let mut outstanding = Budget::default();
        let open = self.durable.iter().flat_map(|durable| &durable.pulls);
        for pull in open.filter(|pull| pull.connection == id) {
            outstanding.messages += pull.messages;
            outstanding.bytes += pull.bytes;
        }
        for (_, frame) in self.links.get(&id).into_iter().flat_map(|link| &link.inbox) {
            if let Frame::Delivery(envelope, _) = frame {
                outstanding.messages += 1;
                outstanding.bytes += envelope.weight();
            }
        }
        outstanding
    }

    fn pull(&mut self, id: ConnectionId, budget: Budget, expires: Duration, now: Instant) -> Found {
        let (found, ended) = self.take_arrived(id, now);
        let Some(link) = self.links.get(&id) else {
            return Found::Hang;
        };
        if !link.alive {
            return Found::Hang;
        }
        if !found.is_empty() {
            return Found::Deliveries(found);
        }
        if link.broken {
            let detail = "the client has stopped".into();
            return Found::Error(SourceError::Disconnected { detail });
        }
        if !link.up {
            return Found::Down;
        }
        if self
            .durable
            .as_ref()
            .is_none_or(|durable| durable.incarnation != link.bound)
        {
            let detail = "consumer deleted".into();
            return Found::Error(SourceError::Gone { detail });
        }
        if ended {
            return Found::Deliveries(Vec::new());
        }
        self.send_pull(id, budget, expires, now);
        let arrival = self
            .links
            .get(&id)
            .and_then(|link| link.inbox.front())
            .map(|(at, _)| *at);
        let deadline = self.client_pulls(id).and_then(OpenPulls::next_deadline);
        let wakes = [arrival.or(deadline), self.next_due()];
        Found::Nothing(wakes.into_iter().flatten().min())
    }

    /// Frames that have arrived: deliveries, and whether a pull has ended.
    fn take_arrived(&mut self, id: ConnectionId, now: Instant) -> (Vec<Received>, bool) {
        let (mut found, mut ended) = (Vec::new(), false);
        let Some(link) = self.links.get_mut(&id) else {
            return (found, ended);
        };
        while link.inbox.front().is_some_and(|(at, _)| *at <= now) {
            match link.inbox.pop_front() {
                Some((_, Frame::Delivery(envelope, incarnation))) => {
                    if let Some(client_pulls) = &mut link.client_pulls {
                        client_pulls.arrived(envelope.weight());
                    }
                    found.push(builders::received(*envelope, incarnation));
                }
                Some((_, Frame::PullEnded { number, unused })) => {
                    ended |= link.client_pulls.as_mut().is_none_or(|client_pulls| {
                        let open_before = client_pulls.count();
                        client_pulls.ended(number, Some(unused), now) == End::Empty
                            || client_pulls.count() < open_before
                    });
                }
                None => break,
            }
        }
        // The real source also keeps its pulls while a slow link still carries data.
        if let Some(client_pulls) = link.client_pulls.as_mut().filter(|_| link.inbox.is_empty()) {
            let open_before = client_pulls.count();
            client_pulls.expire(now);
            ended |= client_pulls.count() < open_before;
        }
        (found, ended)
    }

    /// Sends one more pull for what the budget leaves free.
    fn send_pull(&mut self, id: ConnectionId, budget: Budget, expires: Duration, now: Instant) {
        let Some((number, size)) = self.next_pull(id, budget, expires, now) else {
            return;
        };
        if let Some(durable) = &mut self.durable {
            durable.pulls.push_back(Pull {
                connection: id,
                number,
                messages: size.messages,
                bytes: size.bytes,
                is_too_small: false,
                expires_at: now + expires,
            });
        }
        self.advance(now);
    }

    /// The number and the size of a pull that is sent now, if the budget allows one.
    fn next_pull(
        &mut self,
        id: ConnectionId,
        budget: Budget,
        expires: Duration,
        now: Instant,
    ) -> Option<(u64, Budget)> {
        if let Some(client_pulls) = &mut self.links.get_mut(&id)?.client_pulls {
            let ask = client_pulls.next(budget)?;
            let size = Budget {
                messages: ask.messages,
                bytes: ask.bytes,
            };
            return (size.bytes >= self.largest).then(|| {
                client_pulls.sent(ask, now, expires + GRACE);
                (ask.number, size)
            });
        }
        let outstanding = self.outstanding(id);
        let size = Budget {
            messages: budget.messages.saturating_sub(outstanding.messages),
            bytes: budget.bytes.saturating_sub(outstanding.bytes),
        };
        let fits = size.messages > 0 && size.bytes >= self.largest;
        (fits && self.open_pulls(id) < MAX_OPEN_PULLS).then_some((0, size))
    }
}

#[derive(Debug)]
pub(super) struct ModelWatch {
    server: ModelServer,
    id: ConnectionId,
}

impl ModelWatch {
    pub(super) const fn new(server: ModelServer, id: ConnectionId) -> Self {
        Self { server, id }
    }

    async fn request_facts(&self) -> Result<ConsumerFacts, SourceError> {
        if !self.server.await_connection(self.id, REQUEST_TIMEOUT).await {
            return Err(SourceError::Again {
                detail: "no answer to consumer info".into(),
            });
        }
        self.server
            .without_waking(|state, _| match (&state.durable, &state.stream) {
                (Some(durable), Some(stream)) => Ok(durable.facts(stream)),
                _ => Err(SourceError::Gone {
                    detail: "consumer not found".into(),
                }),
            })
    }
}

impl ConsumerWatch for ModelWatch {
    fn facts(&self) -> BoxFuture<'_, Result<ConsumerFacts, SourceError>> {
        Box::pin(self.request_facts())
    }

    fn presence(&self, messages: Vec<Identity>) -> BoxFuture<'_, Vec<Presence>> {
        Box::pin(async move {
            if !self.server.await_connection(self.id, REQUEST_TIMEOUT).await {
                return vec![Presence::Unknown; messages.len()];
            }
            self.server.without_waking(|state, _| {
                messages
                    .iter()
                    .map(|own| state.presence(*own, self.id))
                    .collect()
            })
        })
    }
}

impl ModelServer {
    /// Waits until this daemon has a connection, but not longer than `longest_wait`. Never returns if the daemon was killed.
    pub(super) async fn await_connection(&self, id: ConnectionId, longest_wait: Duration) -> bool {
        let give_up = Instant::now() + longest_wait;
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            let (alive, up) = self.without_waking(|state, _| {
                state
                    .links
                    .get(&id)
                    .map_or((false, false), |link| (link.alive, link.up))
            });
            if !alive {
                std::future::pending::<()>().await;
            }
            if up {
                return true;
            }
            if tokio::time::timeout_at(give_up, changed).await.is_err() {
                return false;
            }
        }
    }
}
