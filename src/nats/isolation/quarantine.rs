//! Tracks the malformed messages of one pipeline over all its connections. A malformed message has
//! headers or a subject on which the NATS client drops its connection, at every delivery.
//!
//! A lost connection proves nothing, since networks and servers end connections too. The quarantine
//! decides when jetsink reads the unsettled messages from the stream to find out. If reading is
//! denied, it infers the message from the durable's sequences. It does no I/O.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use jetsink_delivery::{Received, Settlement, SettlementKind};
use jetsink_jetstream::api::ConsumerInfo;
use jetsink_message::envelope::Incarnation;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::arrived::Arrived;

/// After this number of lost connections without progress jetsink reads the unsettled messages,
/// also if the server ended the connections.
const DISCONNECTS_BEFORE_SEARCH: u64 = 2;
/// After a malformed message jetsink expects more of them for this time.
const RECENT_FIND_LIFETIME: Duration = Duration::from_secs(5);
/// jetsink pulls known malformed messages only while every unsettled message is more than this many
/// deliveries below `delivery.crash_limit`, at which it would be dead-lettered.
const SPARE_DELIVERIES: u64 = 3;
/// The maximum number of sequences that jetsink remembers as settled, and the most that it holds
/// back.
const MAX_REMEMBERED: usize = 10_000;

/// What to do about a lost connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Nothing: every message was settled.
    Unsuspicious,
    /// Nothing yet: if it happens again, search.
    Wait,
    /// Read the unsettled messages.
    Search {
        /// The message that ended the connection, if the durable's sequences identify it. It is
        /// used if the stream cannot be read.
        culprit: Option<u64>,
    },
}

/// Knows the malformed messages of one pipeline. It outlives connections and clients.
#[derive(Default)]
pub struct Quarantine {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The identity of the durable that this state describes.
    incarnation: Option<Incarnation>,
    /// The identity of the last connection that was examined.
    connection: Option<(String, u64)>,
    /// How often the connection was lost while messages were unsettled. A malformed message among
    /// them may be the cause. It returns to 0 when everything that was delivered before is settled.
    disconnects: u64,
    /// The highest stream sequence that was delivered when the last of these connections was lost.
    delivered: u64,
    /// When the last malformed message was found.
    last_found_at: Option<Instant>,
    /// Until this time pulls ask for one message only, since jetsink cannot read the stream.
    single_pulls_until: Option<Instant>,
    /// The highest stream sequence and the highest consumer sequence that arrived.
    received: (u64, u64),
    /// The stream sequences that the client has received, which are therefore not malformed.
    arrived: Arrived,
    /// Whether at most one message was pulled and has not arrived.
    is_single_pull: bool,
    /// Malformed messages that jetsink has found and not settled yet.
    waiting: BTreeSet<u64>,
    /// Malformed messages that are settled, and can still be above the ack floor. A search skips
    /// them, unless the server has lost the settlement.
    settled: BTreeSet<u64>,
    /// Messages that are held back: jetsink cannot read them, and sends in-progress so that the
    /// server does not deliver them.
    held: BTreeSet<u64>,
    /// Malformed messages that stop a durable with `ack_policy = "all"`, in order.
    blocking: Vec<u64>,
    /// The number of malformed messages found so far.
    isolated: u64,
}

impl Quarantine {
    /// The number of malformed messages found so far.
    #[must_use]
    pub fn isolated(&self) -> u64 {
        self.lock().isolated
    }

    /// Notes the durable that is bound now, and forgets what was known about another one. Returns
    /// true if a client that is gone had bound the same durable.
    pub(super) fn bind(&self, incarnation: Incarnation) -> bool {
        let mut state = self.lock();
        let bound_before = state.incarnation == Some(incarnation);
        if !bound_before {
            *state = State {
                incarnation: Some(incarnation),
                isolated: state.isolated,
                ..State::default()
            };
        }
        // The runner that had these messages is gone. The next search finds them again.
        state.waiting.clear();
        bound_before
    }

    /// Returns whether this connection differs from the last one. After an edit of a durable, the
    /// next binding uses the same connection.
    pub(super) fn note_connection(&self, identity: (String, u64)) -> bool {
        let previous = self.lock().connection.replace(identity.clone());
        previous != Some(identity)
    }

    pub(super) fn note_received(&self, received: &[Received]) {
        let mut state = self.lock();
        for envelope in received.iter().map(Received::envelope) {
            let (sequence, deliveries) = state.received;
            state.received = (
                sequence.max(envelope.stream_sequence),
                deliveries.max(envelope.consumer_sequence),
            );
            state.is_single_pull = false;
            // A message that was read from the stream has no consumer sequence. It can be
            // malformed.
            if envelope.consumer_sequence > 0 {
                state.arrived.note(envelope.stream_sequence);
            }
        }
    }

    /// The parts of a range that can have malformed messages, since the client has not received
    /// them.
    pub(super) fn not_received(&self, range: RangeInclusive<u64>) -> Vec<RangeInclusive<u64>> {
        self.lock().arrived.missing(range)
    }

    /// The next pull asks for one message, and no other pull is open.
    pub(super) fn note_single_pull(&self) {
        self.lock().is_single_pull = true;
    }

    /// Decides after a reconnect whether to search. `has_other_cause`: the last connection ended
    /// because its server stopped, or because the link was too slow.
    pub(super) fn assess_reconnect(
        &self,
        durable: &ConsumerInfo,
        has_other_cause: bool,
    ) -> Verdict {
        let (delivered, floor) = (&durable.delivered, durable.ack_floor.stream_seq);
        let mut state = self.lock();
        state.settled = state.settled.split_off(&floor.saturating_add(1));
        state.held = state.held.split_off(&floor.saturating_add(1));
        let culprit = state.culprit(durable);
        // What has not arrived by now was lost with the connection.
        let (sequence, deliveries) = state.received;
        state.received = (
            sequence.max(delivered.stream_seq),
            deliveries.max(delivered.consumer_seq),
        );
        state.is_single_pull = false;
        let is_all_settled = durable.num_ack_pending == 0 || delivered.stream_seq <= floor;
        if is_all_settled || floor >= state.delivered {
            state.disconnects = 0;
        }
        if is_all_settled {
            state.held.clear();
            return Verdict::Unsuspicious;
        }
        state.delivered = delivered.stream_seq;
        state.disconnects = state.disconnects.saturating_add(1);
        if has_other_cause && state.disconnects < DISCONNECTS_BEFORE_SEARCH {
            Verdict::Wait
        } else {
            Verdict::Search { culprit }
        }
    }

    /// An upper bound for the deliveries of one unsettled message, as far as lost connections have
    /// raised them. The server delivers every unsettled message again, and the counts that arrive
    /// do not show it.
    pub(super) fn max_deliveries(&self) -> u64 {
        self.lock().disconnects.saturating_add(1)
    }

    /// Whether the client can die once more without bringing an unsettled message close to the
    /// crash limit.
    pub(super) fn may_cost_a_delivery(&self, crash_limit: u64) -> bool {
        self.max_deliveries().saturating_add(SPARE_DELIVERIES) < crash_limit
    }

    /// A search has found this malformed message.
    pub(super) fn note_found(&self, sequence: u64, now: Instant) {
        let mut state = self.lock();
        (state.last_found_at, state.single_pulls_until) = (Some(now), None);
        state.held.remove(&sequence);
        state.waiting.insert(sequence);
        state.isolated = state.isolated.saturating_add(1);
    }

    /// A search has found no message to blame. A server that was killed can have lost a settlement,
    /// so it can deliver a message again that is remembered as settled. Another dead letter for it
    /// is a duplicate, which the stream drops.
    pub(super) fn found_nothing(&self) {
        let mut state = self.lock();
        state.settled.clear();
        // A restored stream can have another message at a sequence that has arrived.
        state.arrived = Arrived::default();
        state.waiting.clear();
    }

    /// Whether a malformed message was found a moment ago.
    pub(super) fn has_found_recently(&self, now: Instant) -> bool {
        self.lock()
            .last_found_at
            .is_some_and(|last_found_at| now.duration_since(last_found_at) < RECENT_FIND_LIFETIME)
    }

    /// jetsink cannot read the stream, so pulls ask for one message only until this time.
    pub(super) fn pull_singly_until(&self, until: Instant) {
        self.lock().single_pulls_until = Some(until);
    }

    /// Whether pulls ask for one message only.
    pub(super) fn pulls_singly(&self, now: Instant) -> bool {
        self.lock()
            .single_pulls_until
            .is_some_and(|until| now < until)
    }

    /// Holds a message back. Returns false if it was held back before.
    pub(super) fn hold(&self, sequence: u64) -> bool {
        let mut state = self.lock();
        state.held.len() < MAX_REMEMBERED && state.held.insert(sequence)
    }

    /// The messages that are held back.
    pub(super) fn held(&self) -> Vec<u64> {
        self.lock().held.iter().copied().collect()
    }

    /// The messages that stopped a durable with `ack_policy = "all"` at the last check, in order.
    pub(super) fn blocking(&self) -> Vec<u64> {
        self.lock().blocking.clone()
    }

    pub(super) fn set_blocking(&self, sequences: Vec<u64>) {
        self.lock().blocking = sequences;
    }

    /// The sequences that these settlements acknowledge or terminate. Empty, and cheap, while no
    /// malformed message waits for its settlement.
    pub(crate) fn final_sequences(&self, settlements: &[Settlement]) -> Vec<u64> {
        if !self.is_waiting() {
            return Vec::new();
        }
        let ended = settlements
            .iter()
            .filter(|settlement| !matches!(settlement.kind(), SettlementKind::Nak { .. }));
        ended
            .map(|settlement| settlement.identity().sequence)
            .collect()
    }

    /// These messages are settled. Those that are not malformed are ignored.
    pub(crate) fn settled(&self, sequences: Vec<u64>) {
        if sequences.is_empty() {
            return;
        }
        let mut state = self.lock();
        for sequence in sequences {
            if state.waiting.remove(&sequence) && state.settled.len() < MAX_REMEMBERED {
                state.settled.insert(sequence);
            }
        }
    }

    /// Whether a malformed message is not settled yet.
    pub(super) fn is_waiting(&self) -> bool {
        !self.lock().waiting.is_empty()
    }

    /// Whether this malformed message was found before.
    pub(super) fn knows(&self, sequence: u64) -> bool {
        let state = self.lock();
        state.waiting.contains(&sequence) || state.settled.contains(&sequence)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    /// The message that ended the connection, if the numbers leave only one. This needs a pull for
    /// a single message, and exactly one delivery that did not arrive. The message is the one with
    /// the highest delivered sequence if that sequence has risen, else the only unsettled one.
    fn culprit(&self, durable: &ConsumerInfo) -> Option<u64> {
        let (highest, deliveries) = self.received;
        if !self.is_single_pull || durable.delivered.consumer_seq != deliveries.saturating_add(1) {
            None
        } else if durable.delivered.stream_seq > highest {
            Some(durable.delivered.stream_seq)
        } else {
            (durable.num_ack_pending == 1).then(|| durable.ack_floor.stream_seq.saturating_add(1))
        }
    }
}

impl fmt::Debug for Quarantine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Quarantine")
            .field("isolated", &self.isolated())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use jetsink_jetstream::api::SequenceInfo;

    use super::*;

    fn at(floor: u64, delivered: u64, deliveries: u64, pending: u64) -> ConsumerInfo {
        let place = |consumer_seq, stream_seq| SequenceInfo {
            consumer_seq,
            stream_seq,
            last_active: None,
        };
        ConsumerInfo {
            delivered: place(deliveries, delivered),
            ack_floor: place(0, floor),
            num_ack_pending: pending,
            ..ConsumerInfo::default()
        }
    }

    fn stuck() -> ConsumerInfo {
        at(1, 8, 8, 7)
    }

    const SEARCH: Verdict = Verdict::Search { culprit: None };

    #[test]
    fn a_client_that_loses_its_connection_to_a_living_server_is_suspicious_at_once() {
        assert_eq!(
            Quarantine::default().assess_reconnect(&stuck(), false),
            SEARCH
        );
        assert_eq!(
            Quarantine::default().assess_reconnect(&at(8, 8, 8, 0), false),
            Verdict::Unsuspicious
        );
    }

    #[test]
    fn a_server_that_has_ended_is_suspicious_only_when_it_happens_again_without_progress() {
        let quarantine = Quarantine::default();
        assert_eq!(quarantine.assess_reconnect(&stuck(), true), Verdict::Wait);
        assert_eq!(
            quarantine.assess_reconnect(&at(8, 10, 10, 2), true),
            Verdict::Wait,
            "all of them were settled"
        );
        assert_eq!(quarantine.assess_reconnect(&at(9, 10, 10, 1), true), SEARCH);
    }

    #[test]
    fn settled_messages_are_known_until_the_floor_passes_them() {
        let (quarantine, now) = (Quarantine::default(), Instant::now());
        quarantine.bind(Incarnation(1));
        quarantine.note_found(3, now);
        quarantine.note_found(4, now);
        assert_eq!(quarantine.isolated(), 2);
        quarantine.settled(vec![3, 5]);
        assert!(
            quarantine.knows(3)
                && quarantine.knows(4)
                && !quarantine.knows(5)
                && quarantine.is_waiting()
        );
        quarantine.bind(Incarnation(1));
        assert!(!quarantine.is_waiting() && !quarantine.knows(4));
        quarantine.assess_reconnect(&at(3, 8, 8, 5), false);
        assert!(!quarantine.knows(3));
    }

    #[test]
    fn settled_messages_are_suspected_again_without_another_cause() {
        let (quarantine, now) = (Quarantine::default(), Instant::now());
        quarantine.note_found(3, now);
        quarantine.note_found(4, now);
        quarantine.settled(vec![3]);
        quarantine.found_nothing();
        assert!(!quarantine.knows(3) && !quarantine.knows(4));
    }

    #[test]
    fn without_reading_the_numbers_must_leave_one_message_only() {
        let verdict_after = |at: ConsumerInfo, received: u64, single: bool| {
            let quarantine = Quarantine::default();
            quarantine.lock().received = (received, 7);
            if single {
                quarantine.note_single_pull();
            }
            quarantine.assess_reconnect(&at, false)
        };
        assert_eq!(
            verdict_after(stuck(), 7, false),
            SEARCH,
            "more than one may have come"
        );
        assert_eq!(
            verdict_after(stuck(), 7, true),
            Verdict::Search { culprit: Some(8) }
        );
        assert_eq!(
            verdict_after(stuck(), 8, true),
            SEARCH,
            "any of seven came again"
        );
        assert_eq!(
            verdict_after(at(1, 8, 8, 1), 8, true),
            Verdict::Search { culprit: Some(2) }
        );
        assert_eq!(
            verdict_after(at(1, 8, 9, 7), 7, true),
            SEARCH,
            "others pull too"
        );
    }

    #[test]
    fn a_delivery_is_charged_on_purpose_only_far_from_the_crash_limit() {
        let quarantine = Quarantine::default();
        quarantine.assess_reconnect(&stuck(), false);
        assert_eq!(quarantine.max_deliveries(), 2);
        assert!(quarantine.may_cost_a_delivery(6) && !quarantine.may_cost_a_delivery(5));
        quarantine.assess_reconnect(&stuck(), false);
        assert_eq!(quarantine.max_deliveries(), 3);
        quarantine.assess_reconnect(&at(8, 9, 9, 1), false);
        assert_eq!(quarantine.max_deliveries(), 2, "those messages are settled");
    }

    #[test]
    fn another_durable_begins_with_nothing() {
        let quarantine = Quarantine::default();
        quarantine.bind(Incarnation(1));
        assert!(quarantine.hold(4) && !quarantine.hold(4));
        quarantine.bind(Incarnation(1));
        assert_eq!(quarantine.held(), [4]);
        quarantine.bind(Incarnation(2));
        assert_eq!(quarantine.held(), [0_u64; 0]);
    }
}
