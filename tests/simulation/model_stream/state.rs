//! The state of the server, and how it is brought to the current time.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::backoff::Rng;
use jetsink_base::clock::Timestamp;
use jetsink_doubles::builders::reply_subject;
use jetsink_doubles::{Journal, ModelClock, Step};
use jetsink_message::envelope::{
    Body, Envelope, Identity, Incarnation, SharedMetadata, SourceNames,
};
use jetsink_nats::OpenPulls;
use tokio::time::Instant;

use super::dead_letters::DeadLetterStream;
use super::durable::{Durable, DurableConfig, Next};
use super::stream::{Retention, StoredMessage, Stream, StreamConfig};
use super::{ConnectionId, Network};

/// With this many accesses at one instant, a loop must be running without waiting.
const HOT: u64 = 100_000;

/// A settlement of one message, on its way to the server.
#[derive(Clone, Debug)]
pub(super) struct Command {
    pub(super) incarnation: Incarnation,
    pub(super) sequence: u64,
    pub(super) verb: Verb,
}

impl Command {
    /// The server ignores an ack or a term above the last sequence that it has delivered, and does
    /// not confirm it.
    pub(super) const fn is_void(&self, delivered: u64) -> bool {
        matches!(self.verb, Verb::Settle) && self.sequence > delivered
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Verb {
    /// An ack or a term.
    Settle,
    Nak(Option<Duration>),
    Extend,
}

/// What the server sends.
#[derive(Clone, Debug)]
pub(super) enum Frame {
    Delivery(Box<Envelope>, Incarnation),
    PullEnded { number: u64, unused: usize },
}

/// One connection of a daemon, with the data on its way.
#[derive(Clone, Debug)]
pub(super) struct Link {
    pub(super) bound: Incarnation,
    /// The daemon still runs.
    pub(super) alive: bool,
    /// The connection works.
    pub(super) up: bool,
    /// How often the connection was cut. Requests from before the last cut get no response.
    pub(super) cuts: u64,
    /// The client of the daemon has stopped because of a message that it cannot read.
    pub(super) broken: bool,
    pub(super) inbox: VecDeque<(Instant, Frame)>,
    /// Commands that the client keeps until the connection works again.
    pub(super) outbox: Vec<Command>,
    /// For a replicated durable, the client's count of its pulls. Otherwise the source sees the
    /// pulls at the server.
    pub(super) client_pulls: Option<OpenPulls>,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) clock: ModelClock,
    pub(super) journal: Journal,
    pub(super) rng: Rng,
    pub(super) network: Network,
    pub(super) stream: Option<Stream>,
    pub(super) durable: Option<Durable>,
    pub(super) durable_config: DurableConfig,
    pub(super) dead_letters: DeadLetterStream,
    pub(super) links: BTreeMap<ConnectionId, Link>,
    in_transit: BTreeMap<(Instant, u64), Vec<Command>>,
    number: u64,
    last_stored_at: Timestamp,
    /// The number of accesses at one instant, and this instant.
    looks: (Instant, u64),
    /// The size of the largest message so far. The client sends a pull only if this message would fit.
    pub(super) largest: usize,
    names: Arc<SourceNames>,
}

impl State {
    pub(super) fn new(
        stream: StreamConfig,
        durable: DurableConfig,
        seed: u64,
        clock: ModelClock,
        journal: Journal,
    ) -> Self {
        Self {
            clock,
            journal,
            rng: Rng::seeded(seed),
            network: Network::default(),
            names: SourceNames::shared(stream.name.clone(), durable.name.clone()),
            stream: Some(Stream::new(stream)),
            durable: Some(Durable::new(durable.clone(), Incarnation(1))),
            durable_config: durable,
            dead_letters: DeadLetterStream::default(),
            links: BTreeMap::new(),
            in_transit: BTreeMap::new(),
            number: 1,
            last_stored_at: Timestamp(0),
            looks: (clock.started(), 0),
            largest: 1024,
        }
    }

    /// When the stream stores its next message. This is later than all earlier messages.
    pub(super) fn stored_at(&mut self, now: Instant) -> Timestamp {
        let at = self
            .clock
            .at(now)
            .max(self.last_stored_at.plus(Duration::from_nanos(1)));
        self.last_stored_at = at;
        at
    }

    /// Counts the accesses at the same instant, to find a loop that never waits. A paused clock does not move during such a
    /// loop.
    pub(super) fn count_look(&mut self, now: Instant) {
        if self.looks.0 != now {
            self.looks = (now, 0);
        }
        self.looks.1 += 1;
        assert!(
            self.looks.1 < HOT,
            "a loop runs without waiting: it looked at the server {HOT} times at one instant"
        );
    }

    /// A number that was not given before.
    pub(super) fn number(&mut self) -> u64 {
        self.number += 1;
        self.number
    }

    /// Brings the server to `now`, every change at its own moment.
    pub(super) fn advance(&mut self, now: Instant) {
        while let Some(due) = self.next_due() {
            if due > now {
                break;
            }
            while self
                .in_transit
                .first_key_value()
                .is_some_and(|((at, _), _)| *at <= due)
            {
                let Some((_, commands)) = self.in_transit.pop_first() else {
                    break;
                };
                for command in commands {
                    self.obey(&command, due);
                }
            }
            if let (Some(durable), Some(stream)) = (&mut self.durable, &self.stream) {
                for sequence in durable.lapse(due) {
                    exhausted(&self.journal, stream, sequence, 1, due);
                }
            }
            self.dispatch(due);
        }
        self.dispatch(now);
    }

    /// The time of the next change that happens without an access.
    pub(super) fn next_due(&self) -> Option<Instant> {
        let command = self.in_transit.first_key_value().map(|((at, _), _)| *at);
        let durable = self.durable.as_ref().and_then(Durable::next_due);
        [command, durable].into_iter().flatten().min()
    }

    /// Sends commands on their way; `at` is when they arrive.
    pub(super) fn send(&mut self, commands: Vec<Command>, at: Instant) {
        let number = self.number();
        self.in_transit.insert((at, number), commands);
    }

    /// Loses the commands that are on their way to the server.
    pub(super) fn lose_in_transit(&mut self) {
        self.in_transit.clear();
    }

    fn obey(&mut self, command: &Command, now: Instant) {
        let (Some(durable), Some(stream)) = (&mut self.durable, &mut self.stream) else {
            return;
        };
        if durable.incarnation != command.incarnation || command.is_void(durable.delivered()) {
            return;
        }
        match command.verb {
            Verb::Settle => {
                durable.settle(command.sequence, now);
                if stream.config.retention != Retention::Limits {
                    stream.remove(command.sequence);
                }
            }
            Verb::Nak(delay) => durable.nak(command.sequence, delay, now),
            Verb::Extend => durable.extend(command.sequence, now),
        }
    }

    /// Gives the waiting messages to the pulls, in turn.
    fn dispatch(&mut self, now: Instant) {
        loop {
            self.end_pulls(now);
            let (Some(durable), Some(stream)) = (&mut self.durable, &self.stream) else {
                return;
            };
            if durable.pulls.is_empty() {
                return;
            }
            let next = match durable.next(stream, now) {
                Ok(Some(next)) => next,
                Ok(None) => return,
                Err((sequence, count)) => {
                    exhausted(&self.journal, stream, sequence, count, now);
                    continue;
                }
            };
            let Some(message) = stream.get(next.sequence) else {
                return;
            };
            let Some(mut pull) = durable.pulls.pop_front() else {
                return;
            };
            if message.weight() > pull.bytes {
                pull.is_too_small = true;
                durable.pulls.push_front(pull);
                continue;
            }
            pull.messages -= 1;
            pull.bytes -= message.weight();
            let connection = pull.connection;
            durable.pulls.push_back(pull);
            durable.sent(next, connection, now);
            let incarnation = durable.incarnation;
            let pending = stream.count_after(durable.delivered());
            let envelope = envelope(&self.names, next, message, pending);
            self.deliver(connection, envelope, incarnation, now);
        }
    }

    fn deliver(
        &mut self,
        connection: ConnectionId,
        envelope: Envelope,
        incarnation: Incarnation,
        now: Instant,
    ) {
        let step = Step::Delivered {
            identity: envelope.identity(),
            reply: reply_subject(&envelope),
            incarnation,
            count: envelope.delivery_count,
            daemon: connection.0,
        };
        self.journal.write_at(now, step);
        let lost = self.network.lost_deliveries > 0.0
            && self.rng.fraction() < self.network.lost_deliveries;
        if !lost {
            self.put(
                connection,
                Frame::Delivery(Box::new(envelope), incarnation),
                now,
            );
        }
    }

    fn end_pulls(&mut self, now: Instant) {
        let Some(durable) = &mut self.durable else {
            return;
        };
        let mut ended = Vec::new();
        durable.pulls.retain(|pull| {
            let open = pull.expires_at > now && pull.messages > 0 && !pull.is_too_small;
            if !open {
                ended.push(pull.clone());
            }
            open
        });
        for pull in ended {
            let status = Frame::PullEnded {
                number: pull.number,
                unused: pull.messages,
            };
            if self.durable_config.quorum_latency.is_some() && pull.expires_at > now {
                self.put_ahead(pull.connection, status, now);
            } else {
                self.put(pull.connection, status, now);
            }
        }
    }

    /// Puts a frame on the wire, ahead of the deliveries that wait for a quorum.
    fn put_ahead(&mut self, connection: ConnectionId, frame: Frame, now: Instant) {
        let at = now + self.network.delivery_latency;
        let link = self.links.get_mut(&connection);
        if let Some(link) = link.filter(|link| link.up && link.alive) {
            let index = link.inbox.partition_point(|(other, _)| *other <= at);
            link.inbox.insert(index, (at, frame));
        }
    }

    /// Puts a frame on the wire, behind all others of its connection.
    fn put(&mut self, connection: ConnectionId, frame: Frame, now: Instant) {
        let mut at = now + self.network.delivery_latency;
        if matches!(frame, Frame::Delivery(..)) {
            at += self.durable_config.quorum_latency.unwrap_or_default();
        }
        if self.network.late_deliveries > 0.0 && self.rng.fraction() < self.network.late_deliveries
        {
            at += self.network.lateness.mul_f64(self.rng.fraction());
        }
        let Some(link) = self.links.get_mut(&connection) else {
            return;
        };
        if !link.up || !link.alive {
            return;
        }
        if let Some((before, _)) = link.inbox.back() {
            at = at.max(*before);
        }
        link.inbox.push_back((at, frame));
    }
}

fn exhausted(journal: &Journal, stream: &Stream, sequence: u64, count: u64, now: Instant) {
    if let Some(message) = stream.get(sequence) {
        let identity = Identity {
            sequence,
            stored_at: message.stored_at,
        };
        journal.write_at(now, Step::Exhausted { identity, count });
    }
}

fn envelope(
    names: &Arc<SourceNames>,
    next: Next,
    message: &StoredMessage,
    pending: u64,
) -> Envelope {
    Envelope {
        subject: message.subject.clone(),
        headers: message.headers.clone(),
        payload: message.payload.clone(),
        body: Body::Present,
        source: Arc::clone(names),
        stream_sequence: next.sequence,
        consumer_sequence: next.consumer_sequence,
        delivery_count: next.count,
        stored_at: message.stored_at,
        pending,
        metadata: SharedMetadata::NONE,
    }
}
