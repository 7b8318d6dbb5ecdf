//! What a test can do to the model server: publish messages, change stream and durable as an operator does, and kill the
//! server.

use bytes::Bytes;
use jetsink_delivery::ConsumerFacts;
use jetsink_doubles::Step;
use jetsink_message::envelope::{Headers, Identity, Incarnation};
use tokio::time::Instant;

use super::dead_letters::{DeadLetter, DeadLetterConduct};
use super::durable::Durable;
use super::state::{Frame, State};
use super::stream::{Retention, StoredMessage, Stream};
use super::{ConnectionId, ModelServer, Network};

/// A copy of the stream and its durable, to which an operator can roll back.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    stream: Option<Stream>,
    durable: Option<Durable>,
}

impl ModelServer {
    /// Publishes one message. `None` when there is no stream.
    pub(crate) fn publish(
        &self,
        subject: &str,
        headers: Headers,
        payload: impl Into<Bytes>,
    ) -> Option<Identity> {
        let payload = payload.into();
        self.with(|state, now| {
            let stored_at = state.stored_at(now);
            let message = StoredMessage {
                subject: subject.into(),
                headers,
                payload,
                stored_at,
            };
            state.largest = state.largest.max(message.weight());
            let (identity, removed) = state.stream.as_mut()?.store(message);
            state.journal.write_at(now, Step::Stored { identity });
            for identity in removed {
                state.journal.write_at(now, Step::Removed { identity });
            }
            Some(identity)
        })
    }

    /// Changes what the network does.
    pub(crate) fn set_network(&self, network: Network) {
        self.with(|state, _| state.network = network);
    }

    /// Changes what the dead-letter stream does.
    pub(crate) fn set_dead_letters(&self, conduct: DeadLetterConduct) {
        self.with(|state, _| state.dead_letters.conduct = conduct);
    }

    /// The dead letters that are stored.
    #[must_use]
    pub(crate) fn dead_letters(&self) -> Vec<DeadLetter> {
        self.without_waking(|state, _| state.dead_letters.letters.clone())
    }

    /// How often a dead letter was published, also if the stream refused it.
    #[must_use]
    pub(crate) fn dead_letter_tries(&self) -> u64 {
        self.without_waking(|state, _| state.dead_letters.tries)
    }

    /// The state of the durable, as the server reports it; `None` if the durable does not exist.
    #[must_use]
    pub(crate) fn facts(&self) -> Option<ConsumerFacts> {
        self.without_waking(|state, _| Some(state.durable.as_ref()?.facts(state.stream.as_ref()?)))
    }

    /// The number of undelivered and unsettled messages. This is far cheaper than [`Self::facts`].
    #[must_use]
    pub(crate) fn backlog(&self) -> Option<u64> {
        self.without_waking(|state, _| {
            Some(state.durable.as_ref()?.backlog(state.stream.as_ref()?))
        })
    }

    /// The messages the stream keeps.
    #[must_use]
    pub(crate) fn kept(&self) -> Vec<Identity> {
        self.without_waking(|state, _| state.stream.iter().flat_map(Stream::identities).collect())
    }

    /// How many unsettled messages the server has last delivered on this connection.
    #[must_use]
    pub(crate) fn held_by(&self, id: ConnectionId) -> usize {
        self.without_waking(|state, _| {
            state
                .durable
                .as_ref()
                .map_or(0, |durable| durable.held_by(id))
        })
    }

    /// Deliveries that have left the server and have not arrived at a daemon.
    #[must_use]
    pub(crate) fn under_way(&self) -> usize {
        self.without_waking(|state, _| {
            let frames = state
                .links
                .values()
                .filter(|link| link.alive)
                .flat_map(|link| &link.inbox);
            frames
                .filter(|(_, frame)| matches!(frame, Frame::Delivery(..)))
                .count()
        })
    }

    /// Sequences that are delivered and unsettled.
    #[must_use]
    pub(crate) fn unsettled(&self) -> Vec<u64> {
        self.without_waking(|state, _| state.durable.iter().flat_map(Durable::pending).collect())
    }

    /// The server redelivers a message at once although its ack wait runs, as a new leader does.
    pub(crate) fn redeliver_now(&self, sequence: u64) {
        self.with(|state, now| {
            if let Some(durable) = &mut state.durable {
                durable.lapse_now(sequence, now);
            }
        });
    }

    /// Deletes the durable. An interest stream keeps nothing without it.
    pub(crate) fn delete_consumer(&self) {
        self.with(|state, now| {
            state.durable = None;
            let stream = state
                .stream
                .as_mut()
                .filter(|own| own.config.retention == Retention::Interest);
            let removed = stream.map(Stream::purge).unwrap_or_default();
            state.removed(removed.into_iter(), now);
        });
    }

    /// Creates the durable again. The new durable delivers every message again.
    pub(crate) fn create_consumer(&self) {
        self.with(|state, _| {
            let incarnation = state.next_incarnation();
            state.durable = Some(Durable::new(state.durable_config.clone(), incarnation));
        });
    }

    /// Purges the stream.
    pub(crate) fn purge(&self) {
        self.with(|state, now| {
            let Some(stream) = &mut state.stream else {
                return;
            };
            let removed = stream.purge();
            if let Some(durable) = &mut state.durable {
                durable.forget_missing(stream, now);
            }
            state.removed(removed.into_iter(), now);
        });
    }

    /// A copy of stream and durable. [`Self::roll_back`] can restore it.
    #[must_use]
    pub(crate) fn snapshot(&self) -> Snapshot {
        self.without_waking(|state, _| Snapshot {
            stream: state.stream.clone(),
            durable: state.durable.clone(),
        })
    }

    /// Restores stream and durable from a snapshot, under the same names, and cuts every connection. The restored durable has
    /// a new incarnation, so daemons see that it is another one.
    pub(crate) fn roll_back(&self, snapshot: Snapshot) {
        self.with(|state, now| {
            state.hang_up_all(now);
            state.lose_in_transit();
            let lost: Vec<_> = state
                .stream
                .iter()
                .flat_map(Stream::identities)
                .filter(|own| {
                    !snapshot
                        .stream
                        .iter()
                        .flat_map(Stream::identities)
                        .any(|kept| kept == *own)
                })
                .collect();
            state.removed(lost.into_iter(), now);
            let incarnation = state.next_incarnation();
            state.stream = snapshot.stream;
            state.durable = snapshot.durable;
            if let Some(durable) = &mut state.durable {
                durable.pulls.clear();
                durable.incarnation = incarnation;
            }
        });
    }

    /// Kills the server and cuts every connection. With `forgetful` the server forgets its last 20 ms.
    pub(crate) fn kill_server(&self) {
        self.with(|state, now| {
            state.hang_up_all(now);
            state.lose_in_transit();
            if let Some(durable) = &mut state.durable {
                durable.restart(now);
            }
        });
    }

    /// Kills the server as a power cut does: the stream loses its last `count` messages, and new
    /// ones get their sequences. The durable goes back to the end of the stream at most. It has a
    /// new incarnation, as the daemons' check of its position gives it.
    pub(crate) fn lose_writes(&self, count: u64) {
        self.kill_server();
        self.with(|state, now| {
            let incarnation = state.next_incarnation();
            let Some(stream) = &mut state.stream else {
                return;
            };
            let lost = stream.truncate(count);
            let last = stream.last_sequence();
            if let Some(durable) = &mut state.durable {
                durable.cut_back(last, now);
                durable.incarnation = incarnation;
            }
            state.removed(lost.into_iter(), now);
        });
    }

    /// `nats consumer reset`: the same durable goes on at this sequence, and all deliveries count
    /// as first ones.
    pub(crate) fn reset_consumer(&self, sequence: u64) {
        self.with(|state, _| {
            if let Some(durable) = &mut state.durable {
                durable.reset(sequence);
            }
        });
    }

    /// Every connection works again, unless its client has stopped.
    pub(crate) fn reconnect_all(&self) {
        self.with(|state, now| {
            for id in state.links.keys().copied().collect::<Vec<_>>() {
                state.pick_up(id, now);
            }
        });
    }
}

impl State {
    fn next_incarnation(&mut self) -> Incarnation {
        Incarnation(i64::try_from(self.number()).unwrap_or(i64::MAX))
    }

    fn hang_up_all(&mut self, now: Instant) {
        for id in self.links.keys().copied().collect::<Vec<_>>() {
            self.hang_up(id, now);
        }
    }

    fn removed(&self, identities: impl Iterator<Item = Identity>, now: Instant) {
        for identity in identities {
            self.journal.write_at(now, Step::Removed { identity });
        }
    }
}
