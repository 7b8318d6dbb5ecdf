//! Finds the record that makes a whole write fail, by writing each half of the records again.
//!
//! A database often rolls back a batch without naming the row that is invalid, is locked or lacks
//! its parent row. A half that fails is halved again, until the bad record fails alone and the good
//! records are stored.

use jetsink_delivery::{Admitted, Origin};
use jetsink_disposition::Fault;

use super::Round;
use crate::retry::FailedRecords;

impl Round<'_> {
    /// Removes and returns the records that failed together because an unknown record among them
    /// was refused, or lacks its parent row.
    pub(super) fn take_refused_together(&self, failed: &mut FailedRecords) -> Vec<Admitted> {
        let mut to_bisect = take_shared(failed, |_, fault| {
            matches!(fault, Fault::RefusedSomewhere(_))
        });
        if self.has_parent_limit() {
            // A row without a parent becomes a dead letter after this time limit. That must not
            // happen to the rows that only share its batch.
            to_bisect.extend(take_shared(failed, |record, fault| {
                fault.is_missing_reference() && !record.failed_individually()
            }));
        }
        to_bisect
    }

    /// Removes and returns the records that failed together at a database lock. The search is
    /// skipped in strict order, and for a destination that is known to store nothing.
    pub(super) fn take_locked(&self, failed: &mut FailedRecords) -> Vec<Admitted> {
        if failed.len() < 2 || self.executor.strict {
            return Vec::new();
        }
        let write_stats = self.executor.attribution.write_stats.lock();
        let needs_bisection = |(record, _): &mut (Admitted, Fault)| {
            record.failure_origin() == Origin::Lock
                && !record.failed_individually()
                && !write_stats.destinations.is_failing(record.destination())
        };
        let locked = failed.extract_if(.., needs_bisection);
        locked.map(|(record, _)| record).collect()
    }

    /// Makes the two halves of `records` the next two writes of this round.
    pub(super) fn queue_halves(&mut self, mut records: Vec<Admitted>) {
        if self.is_late {
            // This round only handles a late response and writes nothing. The size limit makes
            // later rounds write the halves.
            for record in &records {
                let history = self.histories.entry(record.identity()).or_default();
                history.max_batch_size = records.len().div_ceil(2);
            }
        }
        let second_half = records.split_off(records.len() / 2);
        for half in [second_half, records] {
            if !half.is_empty() {
                self.groups.push_front(half);
            }
        }
    }
}

/// Removes and returns the records whose failure `is_shared`. A single such record stays in
/// `failed`, because it must be the cause.
fn take_shared(
    failed: &mut FailedRecords,
    is_shared: fn(&Admitted, &Fault) -> bool,
) -> Vec<Admitted> {
    let shared = failed
        .iter()
        .filter(|(record, fault)| is_shared(record, fault));
    if shared.count() < 2 {
        return Vec::new();
    }
    let together = failed.extract_if(.., |(record, fault)| is_shared(record, fault));
    together.map(|(record, _)| record).collect()
}
