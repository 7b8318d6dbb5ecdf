//! Chooses the records of a *trial* for a sink whose keys keep their order.
//!
//! A trial tests whether a failing sink works again: it writes a few records one by one, and ends
//! at the first success. Usually the retry scheduler chooses these records. But with ordered keys,
//! only the oldest record of each key may be sent, and keys are known only after the checks. So the
//! scheduler passes on all queued messages, and the choice is made here.

use jetsink_delivery::Admitted;

use super::{Round, RoundPurpose};
use crate::output::admit::Admission;
use crate::retry::trial_width;

impl Round<'_> {
    /// Reduces a trial to a few records, and returns the rest to the event loop. The candidates are
    /// the oldest records of their keys. The trial takes the first candidate, and the last few,
    /// which are the least likely to share its problem. Does nothing in other rounds.
    pub(super) fn choose_for_trial(&mut self, admission: &mut Admission) {
        let Some(key_order) = self.key_order else {
            return;
        };
        if self.outcome.purpose != RoundPurpose::Trial || !key_order.survives_failures() {
            return;
        }
        self.histories.clone_from(&admission.histories);
        let records = &mut admission.records;
        for record in records.iter_mut() {
            self.claim_key(record);
        }
        let mut candidates = records
            .iter()
            .filter(|record| !key_order.is_follower(record))
            .map(Admitted::identity);
        let first = candidates.next();
        let width = trial_width(admission.histories.values());
        let chosen: Vec<_> = candidates.rev().take(width).chain(first).collect();
        let others = records.extract_if(.., |record| !chosen.contains(&record.identity()));
        self.return_untried(others);
        // No other round runs beside this trial, so none can overtake the unchecked messages.
        let postponed = std::mem::take(&mut admission.postponed);
        self.return_postponed(postponed);
    }
}
