//! Keeps the order of each key, such as a Kafka key or a URL, while a round writes one batch.
//!
//! A record that *claims* its key keeps all newer records of that key from being sent. This file
//! decides when the records of a round make and end their claims. If the sink has no ordered keys,
//! the round has no `key_order`, and nothing is claimed.

use jetsink_delivery::{Admitted, Origin, Turn};
use jetsink_disposition::Fault;

use super::{Round, RoundPurpose};
use crate::output::admit::Admission;
use crate::queues::{FirstTry, KeyOrder, OrderingRule};

impl Round<'_> {
    /// Returns whether the keys decide which records the round may write. Otherwise the sink can
    /// encode them while it stores the earlier batches.
    pub(super) fn needs_turn_before_encoding(&self) -> bool {
        let is_trial = self.outcome.purpose == RoundPurpose::Trial;
        self.key_order
            .is_some_and(|key_order| is_trial || !key_order.is_clear())
    }

    /// Waits for the batch's turn, and then queues its records for writing. The wait comes first,
    /// because the claims of the earlier batches decide which records may be sent.
    pub(super) async fn queue_in_key_order(
        &mut self,
        mut admission: Admission,
        turn: Turn,
        first_try: &mut FirstTry,
    ) {
        turn.wait().await;
        self.choose_for_trial(&mut admission);
        self.queue(admission);
        // Once all records have their claims, the next batch can run concurrently. Postponed
        // messages are not checked yet, so their keys are unknown and the next batch must wait.
        if self.claims_before_sending() && self.postponed.is_empty() {
            first_try.end_turn();
        }
    }

    /// Claims the keys of all records if the sink sends them concurrently.
    pub(super) fn claim_before_sending(&self, records: &mut [Admitted]) {
        if self.claims_before_sending() {
            for record in records {
                self.claim_key(record);
            }
        }
    }

    /// Prolongs the claims of these records until the round has settled them. Otherwise a crash
    /// before the ack could redeliver a record after a newer record of its key was stored.
    pub(super) fn keep_claims_until_settled(&mut self, group: &[Admitted]) {
        if self.key_order.is_some() {
            self.claim_guards
                .extend(group.iter().filter_map(Admitted::claim_guard));
        }
    }

    /// Acknowledges stored records that have claimed their keys, so that the next write can have
    /// newer records of those keys. Concurrent requests leave that to the end of their round.
    pub(super) async fn end_claims_of_stored(&mut self) {
        if !self.claim_guards.is_empty() && !self.claims_before_sending() {
            self.acknowledge().await;
            self.claim_guards.clear();
        }
    }

    /// Claims the key of a record that a write has not stored, or releases the key if newer records
    /// may overtake this failure.
    pub(super) fn update_claim_of_unstored(&self, record: &mut Admitted, fault: &Fault) {
        let Some(key_order) = self.key_order else {
            return;
        };
        let is_written_next = matches!(fault, Fault::Deferred | Fault::RefusedSomewhere(_))
            && !matches!(record.failure_origin(), Origin::HeldBack(_));
        // A newer message of the key may bring the missing row.
        let waits_for_row = fault.is_missing_reference() && record.failed_individually();
        if (key_order.survives_failures() || self.is_late || is_written_next) && !waits_for_row {
            key_order.claim(record);
        } else {
            record.release_key();
        }
    }

    /// Returns whether the next write must send no record behind an unstored record of its
    /// destination.
    pub(super) fn keeps_key_order(&self) -> bool {
        // In strict order, only a newer record in the same write can show that a sink which refuses
        // nearly everything works. The pipeline would otherwise wait forever.
        // The refused message then needs its dead letter at once, so earlier letters must be confirmed.
        let needs_witness = self.executor.strict
            && self.incidents_before.refusals.is_confirmed()
            && self.executor.context.unacked.usage().parked.messages == 0;
        self.key_order.is_some_and(KeyOrder::survives_failures) && !needs_witness
    }

    /// Claims the key of a record that waits, unless it waits for a missing row.
    pub(super) fn claim_key(&self, record: &mut Admitted) {
        let Some(key_order) = self.key_order else {
            return;
        };
        let history = self.histories.get(&record.identity());
        if history.is_some_and(|history| history.lacks_parent && history.has_failed_alone()) {
            record.release_key();
        } else {
            key_order.claim(record);
        }
    }

    fn claims_before_sending(&self) -> bool {
        self.key_order.map(KeyOrder::rule) == Some(OrderingRule::ClaimBeforeSending)
    }
}
