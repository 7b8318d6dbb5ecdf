//! One acknowledgement for many messages (`consumer.ack_policy = "all"`).
//!
//! With this policy the server settles the acknowledged message and all messages delivered before
//! it, also those that another client has. So jetsink acknowledges a message only when
//!
//! - it has settled all deliveries before this message,
//! - the deliveries since the last reset of the durable came in order, each message once, and none is missing, and
//! - the ack floor of the server is one of these deliveries. Otherwise another client has reset the durable or acknowledged messages.
//!
//! If a condition fails, the binding ends. The next binding resets the durable to the last
//! acknowledged message (docs/reference/delivery.md#one-acknowledgement-for-many-messages).

use std::collections::{HashSet, VecDeque};

use jetsink_delivery::{Settlement, SettlementKind};
use jetsink_jetstream::api::{ConsumerInfo, SequenceInfo};
use jetsink_message::envelope::Identity;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::reply::DeliveryFacts;

/// The deliveries of one binding that are not acknowledged. The source and the acker share it.
#[derive(Debug)]
pub(crate) struct Cumulative {
    state: Mutex<State>,
    /// Counts the changes, for those who wait for an acknowledgement.
    changes: watch::Sender<u64>,
    /// Locked while jetsink sends an acknowledgement, so that it sends one at a time.
    pub(crate) sending: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    /// The consumer sequence of the last delivery.
    last_delivery: u64,
    /// The last acknowledged delivery.
    acknowledged: Position,
    /// The deliveries after the last acknowledged one, in stream order.
    unacknowledged: VecDeque<Delivery>,
    /// Messages of an earlier binding that were settled before the server has delivered them again.
    settled_early: HashSet<Identity>,
    /// Whether a message was nak'ed. No later message can then be acknowledged.
    given_back: bool,
    /// Whether jetsink is stopping and its last pull has ended. The server will then not redeliver
    /// the messages in `settled_early` to this process.
    finished: bool,
    /// Whether the binding has ended, so that nothing more may be acknowledged.
    ended: bool,
}

/// A delivery, by its consumer sequence and the stream sequence of its message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) delivery: u64,
    pub(crate) message: u64,
}

impl From<&SequenceInfo> for Position {
    fn from(at: &SequenceInfo) -> Self {
        Self {
            delivery: at.consumer_seq,
            message: at.stream_seq,
        }
    }
}

#[derive(Debug)]
struct Delivery {
    identity: Identity,
    is_settled: bool,
}

/// The next step of the acker after it has recorded settlements.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Everything up to this delivery is settled: acknowledge it.
    Acknowledge(Position),
    /// Wait for a change: an earlier message is not settled.
    Wait,
    /// The messages are acknowledged, or this process cannot acknowledge them: an earlier one was
    /// given back, or jetsink stops before the server has delivered them again.
    Done,
    /// The binding has ended.
    Ended,
}

impl Cumulative {
    /// A durable on which nothing is unacknowledged.
    pub(crate) fn new(info: &ConsumerInfo) -> Self {
        let (last, floor) = (info.delivered.consumer_seq, Position::from(&info.ack_floor));
        let state = State {
            last_delivery: last,
            acknowledged: floor,
            ..State::default()
        };
        Self {
            state: Mutex::new(state),
            changes: watch::Sender::new(0),
            sending: tokio::sync::Mutex::default(),
        }
    }

    /// Notes a delivery. The binding ends if it is a repeated one, or if one before it did not
    /// arrive.
    pub(crate) fn arrived(&self, facts: DeliveryFacts) {
        let mut state = self.state.lock();
        let identity = Identity {
            sequence: facts.stream_sequence,
            stored_at: facts.stored_at,
        };
        let previous_sequence = state
            .unacknowledged
            .back()
            .map_or(state.acknowledged.message, |last| last.identity.sequence);
        if facts.consumer_sequence != state.last_delivery + 1
            || facts.delivered != 1
            || identity.sequence <= previous_sequence
        {
            state.ended = true;
        }
        let mut is_settled = false;
        if !state.ended {
            state.last_delivery = facts.consumer_sequence;
            is_settled = state.settled_early.remove(&identity);
            state.unacknowledged.push_back(Delivery {
                identity,
                is_settled,
            });
        }
        let has_changed = state.ended || is_settled;
        drop(state);
        if has_changed {
            self.notify_change();
        }
    }

    /// Notes settlements. Returns the highest stream sequence among them.
    pub(crate) fn settled(&self, settlements: &[Settlement]) -> u64 {
        let mut state = self.state.lock();
        let State {
            unacknowledged,
            settled_early,
            given_back,
            acknowledged,
            ..
        } = &mut *state;
        for settlement in settlements {
            let identity = settlement.identity();
            if matches!(settlement.kind(), SettlementKind::Nak { .. }) {
                *given_back = true;
                continue;
            }
            let index = unacknowledged
                .binary_search_by_key(&identity.sequence, |entry| entry.identity.sequence);
            match index.ok().and_then(|index| unacknowledged.get_mut(index)) {
                Some(delivery) if delivery.identity == identity => delivery.is_settled = true,
                None if identity.sequence > acknowledged.message => {
                    settled_early.insert(identity);
                }
                // It is acknowledged, or the stream has another message with this sequence now.
                Some(_) | None => {}
            }
        }
        drop(state);
        self.notify_change();
        settlements
            .iter()
            .map(|settlement| settlement.identity().sequence)
            .max()
            .unwrap_or(0)
    }

    /// What to do so that everything up to this stream sequence is acknowledged.
    pub(crate) fn next(&self, last_sequence: u64) -> Next {
        let state = self.state.lock();
        if state.ended {
            return Next::Ended;
        }
        if state.acknowledged.message >= last_sequence {
            return Next::Done;
        }
        let settled = state
            .unacknowledged
            .iter()
            .take_while(|delivery| delivery.is_settled)
            .count();
        match settled.checked_sub(1).and_then(|last| state.position(last)) {
            Some(last) => Next::Acknowledge(last),
            None if state.given_back || (state.finished && state.unacknowledged.is_empty()) => {
                Next::Done
            }
            None => Next::Wait,
        }
    }

    /// Compares the ack floor of the server with the deliveries, before an acknowledgement is sent.
    /// Returns false if the floor is none of them: then somebody else has reset the durable and
    /// taken messages, and the next consumer sequence followed by chance. If the floor is one of
    /// them, the same messages follow it. The server raises the floor itself when the stream
    /// removes a message that is not acknowledged.
    pub(crate) fn accept_ack_floor(&self, floor: &SequenceInfo) -> bool {
        let (mut state, floor) = (self.state.lock(), Position::from(floor));
        let is_known = floor == state.acknowledged || state.index_of(floor).is_some();
        if is_known && !state.ended {
            state.settle_up_to(floor);
        }
        is_known && !state.ended
    }

    /// The server has confirmed the acknowledgement of this delivery.
    pub(crate) fn acknowledged(&self, position: Position) {
        self.state.lock().settle_up_to(position);
        self.notify_change();
    }

    /// Notes that jetsink stops and its last pull has ended. jetsink still acknowledges the
    /// messages that it has received.
    pub(crate) fn finish(&self) {
        self.state.lock().finished = true;
        self.notify_change();
    }

    /// Ends the binding: the server can have deliveries that did not arrive.
    pub(crate) fn end(&self) {
        self.state.lock().ended = true;
        self.notify_change();
    }

    /// Whether the durable must be reset before more messages can be acknowledged.
    pub(crate) fn has_ended(&self) -> bool {
        self.state.lock().ended
    }

    /// Sees every later change.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn notify_change(&self) {
        self.changes.send_modify(|count| *count += 1);
    }
}

impl State {
    /// The index of this delivery in `unacknowledged`.
    fn index_of(&self, position: Position) -> Option<usize> {
        let index = self
            .unacknowledged
            .binary_search_by_key(&position.message, |entry| entry.identity.sequence)
            .ok()?;
        (self.position(index)? == position).then_some(index)
    }

    /// The position of the delivery at this index. The consumer sequences have no gaps.
    fn position(&self, index: usize) -> Option<Position> {
        let delivery = self
            .last_delivery
            .saturating_sub((self.unacknowledged.len() - index - 1) as u64);
        self.unacknowledged.get(index).map(|entry| Position {
            delivery,
            message: entry.identity.sequence,
        })
    }

    fn settle_up_to(&mut self, position: Position) {
        if position.message > self.acknowledged.message {
            self.acknowledged = position;
        }
        while self
            .unacknowledged
            .front()
            .is_some_and(|first| first.identity.sequence <= position.message)
        {
            self.unacknowledged.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use jetsink_base::clock::Timestamp;
    use jetsink_delivery::Received;
    use jetsink_doubles::builders::Deliver as _;
    use jetsink_message::envelope::builder;

    use super::*;

    /// A binding that has delivered these stream sequences, each for the first time.
    fn delivered(sequences: &[u64]) -> Cumulative {
        let cumulative = Cumulative::new(&ConsumerInfo::default());
        for (number, sequence) in (1..).zip(sequences) {
            cumulative.arrived(facts(number, *sequence, 1));
        }
        cumulative
    }

    fn facts(consumer_sequence: u64, stream_sequence: u64, delivered: u64) -> DeliveryFacts {
        let stored_at = message(stream_sequence).identity().stored_at;
        DeliveryFacts {
            delivered,
            stream_sequence,
            consumer_sequence,
            stored_at,
            pending: 0,
        }
    }

    const fn at(message: u64, delivery: u64) -> Position {
        Position { delivery, message }
    }

    /// The second number is that of the delivery.
    const fn acknowledge(message: u64, delivery: u64) -> Next {
        Next::Acknowledge(at(message, delivery))
    }

    fn message(sequence: u64) -> Received {
        builder::envelope(sequence).received()
    }

    /// As if the sink had stored the message.
    fn settle(cumulative: &Cumulative, sequence: u64) -> Next {
        let marker = builder::envelope(sequence)
            .payload("")
            .header("Nats-Marker-Reason", "MaxAge")
            .received();
        let last_sequence = cumulative.settled(&[marker.into_marker(true).unwrap().acknowledge()]);
        cumulative.next(last_sequence)
    }

    #[test]
    fn an_acknowledgement_waits_for_every_earlier_message() {
        let cumulative = delivered(&[2, 5, 6, 9]);
        assert_eq!(settle(&cumulative, 5), Next::Wait);
        assert_eq!(settle(&cumulative, 9), Next::Wait);
        assert_eq!(settle(&cumulative, 2), acknowledge(5, 2), "one for both");
        cumulative.acknowledged(at(5, 2));
        assert_eq!(
            [cumulative.next(5), cumulative.next(9)],
            [Next::Done, Next::Wait]
        );
        assert_eq!(settle(&cumulative, 6), acknowledge(9, 4));
    }

    #[test]
    fn nothing_is_acknowledged_after_a_delivery_that_does_not_follow_the_last_one() {
        for (what, next) in [
            ("one before it is missing", facts(4, 7, 1)),
            ("it is a repeated one", facts(3, 7, 2)),
            ("it is an earlier message", facts(3, 4, 1)),
            ("somebody has reset the durable", facts(1, 1, 1)),
        ] {
            let cumulative = delivered(&[2, 5]);
            settle(&cumulative, 2);
            cumulative.arrived(next);
            assert_eq!(cumulative.next(2), Next::Ended, "{what}");
        }
    }

    #[test]
    fn another_ack_floor_than_the_own_one_shows_that_somebody_else_was_there() {
        let floor = |message, delivery| SequenceInfo {
            consumer_seq: delivery,
            stream_seq: message,
            last_active: None,
        };
        for (other, is_known) in [
            ((0, 0), true),
            ((2, 1), true),
            ((2, 2), false),
            ((3, 2), false),
            ((0, 1), false),
        ] {
            let cumulative = delivered(&[2, 5]);
            assert_eq!(
                cumulative.accept_ack_floor(&floor(other.0, other.1)),
                is_known,
                "{other:?}"
            );
        }
        let cumulative = delivered(&[2, 5, 6]);
        assert!(
            cumulative.accept_ack_floor(&floor(5, 2)),
            "the stream has removed them"
        );
        assert_eq!(
            [cumulative.next(5), cumulative.next(6)],
            [Next::Done, Next::Wait]
        );
    }

    #[test]
    fn settlement_of_an_earlier_binding_counts_at_redelivery() {
        let cumulative = delivered(&[2]);
        assert_eq!(settle(&cumulative, 5), Next::Wait);
        settle(&cumulative, 2);
        cumulative.acknowledged(at(2, 1));
        let other = DeliveryFacts {
            stored_at: Timestamp(1),
            ..facts(2, 5, 1)
        };
        cumulative.arrived(other);
        assert_eq!(
            cumulative.next(5),
            Next::Wait,
            "another message has this sequence now"
        );

        let cumulative = delivered(&[2]);
        settle(&cumulative, 5);
        cumulative.arrived(facts(2, 5, 1));
        assert_eq!(settle(&cumulative, 2), acknowledge(5, 2));
    }

    #[test]
    fn a_stop_acknowledges_what_has_come_again_and_waits_for_nothing_else() {
        let cumulative = delivered(&[2]);
        settle(&cumulative, 5);
        cumulative.finish();
        assert_eq!(
            cumulative.next(5),
            Next::Wait,
            "the sink still writes message 2"
        );
        assert_eq!(settle(&cumulative, 2), acknowledge(2, 1));
        cumulative.acknowledged(at(2, 1));
        assert_eq!(cumulative.next(5), Next::Done);
    }

    #[test]
    fn nobody_waits_behind_a_message_that_was_given_back() {
        let cumulative = delivered(&[2, 5, 6]);
        settle(&cumulative, 2);
        cumulative.settled(&[message(5).release(None)]);
        assert_eq!(settle(&cumulative, 6), acknowledge(2, 1));
        cumulative.acknowledged(at(2, 1));
        assert_eq!(cumulative.next(6), Next::Done);
    }
}
