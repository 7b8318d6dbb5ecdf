//! A rejected message that waits for its dead letter.
//!
//! The message is *parked* if possible: it then counts against a separate memory limit, and frees
//! its *permit*, its room among the batches, so that pulling continues.

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_delivery::{Order, Rejected};

use crate::settings::DeliverySettings;
use crate::unacked::UnackedMessages;

pub(super) struct WaitingLetter {
    pub(super) rejected: Box<Rejected>,
    pub(super) state: LetterState,
}

/// The history of a dead letter's publishes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LetterState {
    /// Whether the message has given its batch permit back.
    pub(super) is_parked: bool,
    /// How many publishes have failed.
    pub(super) failures: u32,
    /// Whether the last failure says nothing about other letters, as for a letter that is too
    /// large.
    pub(super) has_own_problem: bool,
    /// Whether a failed publish can have stored the letter all the same.
    pub(super) may_be_stored: bool,
    /// Whether the sink may have stored a newer message of the same key.
    pub(super) is_overtaken: bool,
}

impl WaitingLetter {
    /// Frees the batch permit of the message, if the parking limit allows.
    pub(super) fn park(&mut self, unacked: &UnackedMessages) {
        let reason = self.rejected.rejection().reason;
        self.state.is_parked = unacked.park(self.rejected.identity(), reason);
    }

    /// Copies the payload, which otherwise keeps a shared receive buffer in memory. Only worth its
    /// cost if the message waits long.
    pub(super) fn prepare_for_long_wait(&mut self) {
        if self.state.is_parked {
            self.rejected.detach_payload();
        }
    }

    /// Returns whether the sink can get the message again without harm: the message must not end up
    /// both stored and dead-lettered, and must not break an order.
    pub(super) fn may_write_again(&self, settings: &DeliverySettings) -> bool {
        let has_order = settings.keeps_order_after_failures()
            || (settings.last_write_wins && settings.order != Order::Any);
        // A message that still claims its key has kept all newer messages of that key waiting.
        // That is not enough for a strict order, which also concerns the messages of other keys.
        let holds_claim =
            self.rejected.claimed_key().is_some() && !self.state.is_overtaken && !settings.strict;
        let rejection = self.rejected.rejection();
        // A plain limit needs no evidence, so its messages can be victims of an outage.
        let has_reached_limit =
            rejection.reason == ReasonCode::AttemptsExhausted && settings.retry.limit.is_some();
        (rejection.stage == Stage::Sink || has_reached_limit)
            && !self.state.may_be_stored
            && !self.state.has_own_problem
            && (holds_claim || !has_order)
    }
}
