//! Carries out a *bypass*: when a record that has long blocked its key, the *blocker*, fails once
//! more, the round writes the messages behind it one by one. If one of them is stored, the sink
//! works, and those that failed just before it get dead letters. Otherwise all keep waiting.
//! `output/blocked_keys.rs` says when a bypass is due.

use std::collections::VecDeque;

use jetsink_delivery::{Admitted, Committed, KeyClaim};
use jetsink_disposition::backpressure::Isolation;
use jetsink_disposition::{Case, Fault, Ground};
use tokio::time::Instant;

use super::{Bypass, HeldAck, Round};
use crate::output::admit::CheckThreads;
use crate::queues::KeyOrder;
use crate::retry::FailedRecords;
use crate::work::PendingRetry;
use crate::writer::{Admittance, WriteEnd};

/// An outage that ends during a bypass makes dead letters of good messages. So a bypass that fails
/// is followed by a pause of this many times its duration.
const PAUSE_FACTOR: u32 = 30;

impl Round<'_> {
    pub(super) fn has_blocker(&self, group: &[Admitted]) -> bool {
        self.bypass.as_ref().is_some_and(|bypass| {
            let mut identities = group.iter().map(Admitted::identity);
            identities.any(|identity| identity == bypass.blocker)
        })
    }

    /// Returns the followers to the event loop, unless a bypass has taken them.
    pub(super) fn cancel_bypass(&mut self) {
        if let Some(bypass) = self.bypass.take() {
            self.outcome.retries.extend(bypass.followers);
        }
    }

    /// Bypasses the blocker if the latest write has left it waiting with the same kind of error.
    pub(super) async fn bypass_blocker(&mut self) {
        let Some((mut blocker, mut bypass)) = self.take_failed_blocker() else {
            return self.cancel_bypass();
        };
        let followers = std::mem::take(&mut bypass.followers);
        let mut admission = self
            .executor
            .checker
            .admit(followers, CheckThreads::One)
            .await;
        self.histories.extend(admission.histories);
        self.outcome.skipped.append(&mut admission.skipped);
        self.return_postponed(admission.postponed);
        let mut untried = VecDeque::from(admission.records);
        let mut failed = FailedRecords::new();
        let was_refused = blocker.history.was_refused;
        let stored = self
            .write_until_stored(&mut untried, &mut failed, was_refused)
            .await;
        self.return_untried(untried.into_iter());
        if let Some(stored) = stored {
            let error = self
                .executor
                .attribution
                .verdicts
                .take_error(&blocker.record);
            let refusal = self.waiting_refusal.take().filter(|_| was_refused);
            failed.insert(
                0,
                (
                    blocker.record,
                    refusal.unwrap_or_else(|| Fault::transient(&*error)),
                ),
            );
            return self.give_up_before(stored, failed, &bypass).await;
        }
        let now = Instant::now();
        blocker.history.next_bypass = Some(now + (now - self.write_began) * PAUSE_FACTOR);
        if was_refused {
            // In a strict lane, only the newer messages of its batch can end the wait.
            blocker.history.max_batch_size = usize::MAX;
            let attribution = &self.executor.attribution;
            let limit = attribution.rules().limit(Ground::RefusedRun);
            for _ in &failed {
                attribution
                    .incidents
                    .lock()
                    .refusals
                    .note_failure(None, limit, now);
            }
        } else {
            blocker.history.wait = Some(Case::proven(Ground::BlockedKey, bypass.since));
        }
        // These failures say nothing new about the followers, so their histories stay.
        self.return_untried(failed.into_iter().map(|(record, _)| record));
        self.outcome.retries.push(blocker.into());
    }

    fn take_failed_blocker(&mut self) -> Option<(PendingRetry, Bypass)> {
        let bypass = self.bypass.as_ref()?;
        let has_just_failed = |retry: &PendingRetry| {
            let history = &retry.history;
            let has_same_error = if bypass.verdict.ground() == Ground::Refused {
                history.was_refused
            } else {
                history.blocking_since().is_some()
            };
            retry.record.identity() == bypass.blocker
                && has_same_error
                && history.has_failed_since(self.write_began)
        };
        let mut retries = self.outcome.retries.iter();
        let position = retries.position(|work| work.as_retry().is_some_and(has_just_failed))?;
        self.outcome
            .retries
            .remove(position)
            .into_retry()
            .zip(self.bypass.take())
    }

    /// Writes the records one by one until one is stored, and moves those that may be bad to
    /// `failed`. Ends early if the sink is down or busy, and after the time of one slow request.
    /// Behind a blocker that `was_refused`, no wait has passed, so an unclear error ends it too.
    async fn write_until_stored(
        &mut self,
        untried: &mut VecDeque<Admitted>,
        failed: &mut FailedRecords,
        was_refused: bool,
    ) -> Option<(Committed, Option<KeyClaim>)> {
        let writer = &self.executor.writer;
        let deadline = Instant::now() + writer.timeout();
        while Instant::now() < deadline
            && !self.executor.is_out_of_time()
            && !self.key_order.is_some_and(KeyOrder::is_interrupted)
        {
            let mut record = untried.pop_front()?;
            self.claim_key(&mut record);
            let claim = record.claim_guard();
            let isolation = Isolation {
                keeps_key_order: true,
                ..Isolation::default()
            };
            let mut written = match writer
                .write(vec![record], Admittance::now(), isolation)
                .await
            {
                WriteEnd::Reported(written, _) => written,
                WriteEnd::Withdrawn(records) | WriteEnd::OwnershipLost(records) => {
                    untried.extend(records);
                    break;
                }
            };
            if let Some(committed) = written.committed.pop() {
                return Some((committed, claim));
            }
            let (record, fault) = written.failed.pop()?;
            if fault.is_missing_reference() && !self.executor.strict {
                self.return_untried(std::iter::once(record));
            } else if fault.is_refusal() || (fault.is_unclear() && !was_refused) {
                failed.push((record, fault));
            } else {
                untried.push_front(record);
                break;
            }
        }
        None
    }

    /// Rejects the records that failed just before a message behind them was stored.
    async fn give_up_before(
        &mut self,
        (committed, claim): (Committed, Option<KeyClaim>),
        failed: FailedRecords,
        bypass: &Bypass,
    ) {
        let attribution = &self.executor.attribution;
        let sequence = committed.identity().sequence;
        for (record, fault) in failed {
            let verdicts = &attribution.verdicts;
            self.committed.extend(
                verdicts
                    .bypass(record, bypass.verdict, fault, sequence)
                    .await,
            );
        }
        let is_single = true;
        let stored = std::slice::from_ref(&committed);
        let _no_failures = self.assess_write(stored, Vec::new(), is_single).await;
        if bypass.verdict.ground() == Ground::BlockedKey {
            let limit = attribution.rules().limit(Ground::BlockedKey);
            attribution
                .incidents
                .lock()
                .blocked_keys
                .join(bypass.since, limit, Instant::now());
        }
        self.outcome.committed = true;
        match claim {
            Some(claim) => self.outcome.bypassed_by = Some(HeldAck { committed, claim }),
            None => self.committed.push(committed),
        }
    }
}
