//! Decides whether a message is the reason why the broker hangs up. MQTT 3.1.1 has no other way to refuse a message.
//!
//! A *suspect* has ended a fresh connection as the only message in flight. A hang-up is *confirmed* if the very next messages, its
//! *witnesses*, are stored. An outage has no witnesses. If the broker hangs up at random, at whatever rate, a suspect is more likely
//! to be stored than to get another confirmed hang-up.

use std::collections::HashMap;
use std::time::Duration;

use jetsink_message::envelope::Identity;
use tokio::time::Instant;

/// Confirmed hang-ups after which the next one refuses the message.
const CONFIRMATIONS: u32 = 4;
/// The same after a connection was lost by chance: 2⁻³⁰ is less than 10⁻⁹.
const CONFIRMATIONS_IF_FLAKY: u32 = 30;
/// How long a connection that was lost by chance makes the broker count as flaky.
const FLAKY_FOR: Duration = Duration::from_secs(300);
/// The most suspects in memory. Another daemon can settle a message, so not every suspect comes back.
const MAX_SUSPECTS: usize = 10_000;

/// Identifies an MQTT message across writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct MessageKey {
    pub(super) identity: Identity,
    /// The index of the field, with `topic_per_field`.
    pub(super) field: Option<usize>,
}

#[derive(Debug, Default)]
pub(super) struct Suspects {
    /// The confirmed hang-ups of each suspect.
    confirmed: HashMap<MessageKey, u32>,
    /// The suspects whose last hang-up waits for witnesses.
    unconfirmed: Vec<MessageKey>,
    witnesses_seen: usize,
    /// Confirmations take one and two witnesses in turn. So a broker that hangs up at every second or third message, as a rate
    /// limit may, does not keep hitting the same one.
    needs_two_witnesses: bool,
    last_chance_loss: Option<Instant>,
}

impl Suspects {
    pub(super) fn is_empty(&self) -> bool {
        self.confirmed.is_empty()
    }

    pub(super) fn contains(&self, message: MessageKey) -> bool {
        self.confirmed.contains_key(&message)
    }

    /// How many messages must be stored to confirm a hang-up.
    pub(super) fn witnesses_needed(&self) -> usize {
        1 + usize::from(self.needs_two_witnesses)
    }

    pub(super) fn is_broker_flaky(&self) -> bool {
        self.last_chance_loss
            .is_some_and(|loss| loss.elapsed() < FLAKY_FOR)
    }

    fn confirmations_needed(&self) -> u32 {
        if self.is_broker_flaky() {
            CONFIRMATIONS_IF_FLAKY
        } else {
            CONFIRMATIONS
        }
    }

    /// Whether the message is a suspect that the next hang-up would not refuse yet.
    pub(super) fn needs_evidence(&self, message: MessageKey) -> bool {
        self.confirmed
            .get(&message)
            .is_some_and(|confirmed| *confirmed < self.confirmations_needed())
    }

    /// The message ended a fresh connection alone. Returns how often it has done so, if that proves it to be the cause.
    pub(super) fn note_hang_up(&mut self, message: MessageKey) -> Option<u32> {
        if self.witnesses_seen > 0 || !self.contains(message) {
            self.discard_unconfirmed_hang_ups();
        }
        if self.confirmed.len() >= MAX_SUSPECTS && !self.contains(message) {
            self.confirmed.clear();
        }

        let confirmed = *self.confirmed.entry(message).or_default();
        if confirmed >= self.confirmations_needed() {
            self.forget(message);
            return Some(confirmed + 1);
        }
        if !self.unconfirmed.contains(&message) {
            self.unconfirmed.push(message);
        }
        None
    }

    /// A message that is no suspect was stored.
    pub(super) fn note_witness(&mut self) {
        if self.unconfirmed.is_empty() {
            return;
        }
        self.witnesses_seen += 1;
        if self.witnesses_seen < self.witnesses_needed() {
            return;
        }
        for message in self.unconfirmed.drain(..) {
            self.confirmed
                .entry(message)
                .and_modify(|confirmed| *confirmed += 1);
        }
        self.witnesses_seen = 0;
        self.needs_two_witnesses = !self.needs_two_witnesses;
    }

    /// Something else has failed, so the hang-ups just before it prove nothing.
    pub(super) fn discard_unconfirmed_hang_ups(&mut self) {
        self.unconfirmed.clear();
        self.witnesses_seen = 0;
    }

    /// A connection was lost, and no message was the cause.
    pub(super) fn note_chance_loss(&mut self) {
        self.discard_unconfirmed_hang_ups();
        self.last_chance_loss = Some(Instant::now());
    }

    /// Returns whether the message was a suspect.
    pub(super) fn forget(&mut self, message: MessageKey) -> bool {
        self.confirmed.remove(&message).is_some()
    }

    pub(super) fn forget_fields(&mut self, message: Identity) {
        self.confirmed.retain(|key, _| key.identity != message);
    }
}

#[cfg(test)]
mod tests {
    use jetsink_base::backoff::Rng;
    use jetsink_base::clock::Timestamp;

    use super::*;

    fn message(sequence: u64) -> MessageKey {
        let identity = Identity {
            sequence,
            stored_at: Timestamp(0),
        };
        MessageKey {
            identity,
            field: None,
        }
    }

    /// Tries message 0 in turn with new messages. Returns after how many tries it is refused; `None` if it is stored, or still waits.
    fn refused_after(
        suspects: &mut Suspects,
        mut hangs_up: impl FnMut(u64) -> bool,
    ) -> Option<u32> {
        let mut others = 1..;
        for tries in 1..200 {
            if !hangs_up(0) {
                suspects.forget(message(0));
                return None;
            }
            if suspects.note_hang_up(message(0)).is_some() {
                return Some(tries);
            }
            for other in others.by_ref().take(suspects.witnesses_needed()) {
                if hangs_up(other) {
                    suspects.discard_unconfirmed_hang_ups()
                } else {
                    suspects.note_witness()
                }
            }
        }
        None
    }

    #[test]
    fn a_message_is_refused_after_five_hang_ups_or_more_with_a_flaky_broker() {
        let mut suspects = Suspects::default();
        assert_eq!(
            refused_after(&mut suspects, |sequence| sequence == 0),
            Some(5)
        );
        suspects.note_chance_loss();
        assert_eq!(
            refused_after(&mut suspects, |sequence| sequence == 0),
            Some(31)
        );
        assert!(suspects.is_empty());
    }

    #[test]
    fn an_outage_and_a_periodic_hang_up_refuse_nothing() {
        for period in 1..6 {
            let mut sent = 0..;
            let hangs_up = |_| sent.next().is_some_and(|count| count % period == 0);
            assert_eq!(
                refused_after(&mut Suspects::default(), hangs_up),
                None,
                "every {period}. message"
            );
        }
    }

    #[test]
    fn a_broker_that_is_known_to_hang_up_at_random_refuses_nothing() {
        let mut rng = Rng::seeded(1);
        for rate in [0.1, 0.5, 0.9] {
            let mut suspects = Suspects::default();
            suspects.note_chance_loss();
            for _ in 0..20_000 {
                assert_eq!(
                    refused_after(&mut suspects, |_| rng.fraction() < rate),
                    None,
                    "{rate}"
                );
            }
        }
    }
}
