//! Decides what a round (one attempt to store a batch) does with the records that a write has not
//! stored.
//!
//! | the record | what follows |
//! |---|---|
//! | is *deferred*: the write ended before it was sent | the round writes it next |
//! | is a delete that has not found its document | it waits until that is credible |
//! | failed together with an unknown bad record | the round bisects these records |
//! | is *refused*: the sink can never store it | `refusals.rs` decides |
//! | failed otherwise, or was *held back* by a limit | `FailureAttribution` decides on a retry |

use std::sync::Arc;

use jetsink_delivery::{Admitted, Committed, Origin};
use jetsink_disposition::backpressure::{DeferReason, Isolation};
use jetsink_disposition::{Absence, Fault, RetryClass};
use tokio::time::Instant;

use super::{Round, RoundPurpose};
use crate::retry::{AssessedWrite, FailedRecords, FailureAssessment};
use crate::work::Work;

/// The records of one write that are neither stored nor rejected.
pub(super) struct UnstoredRecords {
    /// The decisions about the failed and the held-back records.
    pub(super) assessment: FailureAssessment,
    pub(super) deferred: Vec<Admitted>,
    to_bisect: Vec<Admitted>,
}

impl Round<'_> {
    /// Rejects the records of a write that get no further try, and returns the other unstored
    /// records. It runs after a successful write too, which is evidence that the sink works.
    pub(super) async fn assess_write(
        &mut self,
        committed: &[Committed],
        unstored: FailedRecords,
        is_single: bool,
    ) -> UnstoredRecords {
        let executor = self.executor;
        let (mut failed, deferred, held_back) = self.split_unstored(unstored);
        self.sort_out_absent(&mut failed);
        let mut to_bisect = self.take_refused_together(&mut failed);
        let mut failed = self.sort_out_refusals(committed, failed).await;
        to_bisect.extend(self.take_locked(&mut failed));
        if executor.strict && failed.len() > 1 {
            // Only the first failure stops the queue, and the records behind it wait with it.
            self.return_untried(failed.drain(1..).map(|(record, _)| record));
        }
        self.outcome.is_unclear = failed.iter().any(|(_, fault)| fault.is_unclear());
        let write = AssessedWrite {
            histories: &self.histories,
            is_single,
            began: self.write_began,
        };
        let assessment = executor
            .attribution
            .assess(&write, committed, failed, held_back)
            .await;
        self.outcome.failed = assessment.may_be_outage && committed.is_empty();
        UnstoredRecords {
            assessment,
            deferred,
            to_bisect,
        }
    }

    /// Queues each record for its next write in this round, for a later round, or for the server.
    pub(super) fn requeue(&mut self, unstored: UnstoredRecords) {
        self.apply_assessment(unstored.assessment);
        if !unstored.deferred.is_empty() {
            self.groups.push_front(unstored.deferred);
        }
        // The halves go to the front too, so they are written before the deferred records.
        self.queue_halves(unstored.to_bisect);
    }

    fn apply_assessment(&mut self, mut assessment: FailureAssessment) {
        self.committed.append(&mut assessment.already_stored);
        self.given_back
            .extend(assessment.given_back.into_iter().map(Work::from));
        self.outcome
            .retries
            .extend(assessment.waiting.into_iter().map(Work::from));
        self.outcome.hold = self.outcome.hold.take().or(assessment.hold);
    }

    /// Splits the unstored records into the failed, the deferred and the held-back records.
    fn split_unstored(
        &self,
        unstored: FailedRecords,
    ) -> (FailedRecords, Vec<Admitted>, Vec<(Admitted, DeferReason)>) {
        let mut failed = FailedRecords::new();
        let mut deferred = Vec::new();
        let mut held_back = Vec::new();
        for (mut record, fault) in unstored {
            self.update_claim_of_unstored(&mut record, &fault);
            match (fault, record.failure_origin()) {
                (Fault::Deferred, Origin::HeldBack(defer_reason)) => {
                    held_back.push((record, defer_reason))
                }
                (Fault::Deferred, _) => deferred.push(record),
                (fault, _) => failed.push((record, fault)),
            }
        }
        (failed, deferred, held_back)
    }

    /// Takes the deletes that have not found their documents. They are done, or wait for evidence.
    fn sort_out_absent(&mut self, failed: &mut FailedRecords) {
        let is_absent = |(record, _): &mut (Admitted, Fault)| {
            matches!(record.failure_origin(), Origin::Absent(_))
        };
        for (record, fault) in failed.extract_if(.., is_absent) {
            let history = self.histories.get(&record.identity());
            let since = match history.and_then(|history| history.absence) {
                Some(Absence::Credible) => {
                    self.committed.extend(record.accept_absence());
                    continue;
                }
                Some(Absence::Doubted(since) | Absence::Repeated(since)) => since,
                None => Instant::now(),
            };
            let attribution = &self.executor.attribution;
            let waiting = attribution.doubt_absence(record, fault.detail(), since);
            self.outcome.retries.push(waiting.into());
        }
    }

    /// Describes for the sink which records and destinations of the next write have failed before,
    /// so that the sink can keep them from delaying the other records.
    pub(super) fn isolation(&self, group: &[Admitted]) -> Isolation {
        let purpose = self.outcome.purpose;
        let keeps_key_order = self.keeps_key_order();
        let write_stats = self.executor.attribution.write_stats.lock();
        let retry_class = |record: &Admitted| {
            let history = self.histories.get(&record.identity());
            let is_untried = history.is_none_or(|history| history.failures == 0);
            if is_untried
                && write_stats.probably_failed_before_restart(record.envelope().delivery_count)
            {
                return RetryClass::Persistent;
            }
            history.map_or(RetryClass::New, |history| {
                history.retry_class(write_stats.successes)
            })
        };
        let are_all_new =
            self.histories.is_empty() && !write_stats.redeliveries_fail_despite_successes();
        let with_history = if are_all_new { &[] } else { group };
        let failing = write_stats.destinations.failing();
        Isolation {
            retry_classes: with_history.iter().map(retry_class).collect(),
            failing: (!failing.is_empty()).then(|| Arc::clone(failing)),
            may_hold_back: !self.executor.strict && purpose != RoundPurpose::Replay,
            may_leave_requests: matches!(purpose, RoundPurpose::Store | RoundPurpose::Retry)
                && !self.has_blocker(group),
            may_leave_batches: self.executor.overtakes_slow_batches,
            keeps_key_order,
        }
    }
}
