//! Carries out a *bypass*: when a record that has long blocked its key, the *blocker*, fails once
//! more, the round writes the key's next messages one by one. If one of them is stored, the sink
//! works, and those that failed just before it get dead letters. Otherwise all keep waiting.
//! `disposition/bypass.rs` decides when a bypass is due.

use std::collections::VecDeque;

use jetsink_delivery::Admitted;
use jetsink_disposition::backpressure::Isolation;
use tokio::time::Instant;

use super::{HeldAck, Round};
use crate::output::admit::CheckThreads;
use crate::queues::KeyOrder;
use crate::retry::FailedRecords;
use crate::work::PendingRetry;
use crate::writer::{Admittance, WriteEnd};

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

    /// Bypasses the blocker if the latest write has left it waiting with an unclear error.
    pub(super) async fn bypass_blocker(&mut self) {
        let Some(mut blocker) = self.take_failed_blocker() else {
            return self.cancel_bypass();
        };
        let followers = self.bypass.take().map(|bypass| bypass.followers);
        let checker = &self.executor.checker;
        let admission = checker
            .admit(followers.unwrap_or_default(), CheckThreads::One)
            .await;
        self.histories.extend(admission.histories);
        let mut untried = VecDeque::from(admission.records);
        let mut failed = FailedRecords::new();
        let stored = self.write_until_stored(&mut untried, &mut failed).await;
        self.return_untried(untried.into_iter());
        if let Some(stored) = stored {
            self.give_up_before(stored, blocker.record, failed).await;
        } else {
            // These failures say nothing new about the followers, so they are not counted.
            self.return_untried(failed.into_iter().map(|(record, _)| record));
            blocker
                .history
                .note_failed_bypass(self.write_began, Instant::now());
            self.outcome.retries.push(blocker.into());
        }
    }

    fn take_failed_blocker(&mut self) -> Option<PendingRetry> {
        let blocker = self.bypass.as_ref()?.blocker;
        let has_just_failed = |retry: &PendingRetry| {
            let history = &retry.history;
            retry.record.identity() == blocker
                && history.blocking_since().is_some()
                && history.has_failed_since(self.write_began)
        };
        let mut retries = self.outcome.retries.iter();
        let position = retries.position(|work| work.as_retry().is_some_and(has_just_failed))?;
        self.outcome.retries.remove(position).into_retry()
    }

    /// Writes the records one by one until one is stored, and moves those that may be bad to
    /// `failed`. Ends early if the sink is down or busy, and after the time of one slow request.
    async fn write_until_stored(
        &mut self,
        untried: &mut VecDeque<Admitted>,
        failed: &mut FailedRecords,
    ) -> Option<HeldAck> {
        let writer = &self.executor.writer;
        let deadline = Instant::now() + writer.timeout();
        while Instant::now() < deadline
            && !self.executor.is_out_of_time()
            && !self.key_order.is_some_and(KeyOrder::is_interrupted)
        {
            let claim = untried.front()?.claim_guard()?;
            let group = Vec::from_iter(untried.pop_front());
            let isolation = Isolation {
                keeps_key_order: true,
                ..Isolation::default()
            };
            let mut written = match writer.write(group, Admittance::now(), isolation).await {
                WriteEnd::Reported(written, _) => written,
                WriteEnd::Withdrawn(records) | WriteEnd::OwnershipLost(records) => {
                    untried.extend(records);
                    break;
                }
            };
            if let Some(committed) = written.committed.pop() {
                return Some(HeldAck { committed, claim });
            }
            let (record, fault) = written.failed.pop()?;
            if fault.is_missing_reference() {
                self.return_untried(std::iter::once(record));
            } else if fault.is_unclear() || fault.is_refusal() {
                failed.push((record, fault));
            } else {
                untried.push_front(record);
                break;
            }
        }
        None
    }

    /// Rejects the records that failed just before a message of their key was stored.
    async fn give_up_before(&mut self, stored: HeldAck, blocker: Admitted, failed: FailedRecords) {
        let verdicts = &self.executor.attribution.verdicts;
        let sequence = stored.committed.identity().sequence;
        let error = verdicts.take_error(&blocker);
        self.committed
            .extend(verdicts.bypass(blocker, &error, sequence).await);
        for (record, fault) in failed {
            self.committed
                .extend(verdicts.bypass(record, fault.detail(), sequence).await);
        }
        let committed = std::slice::from_ref(&stored.committed);
        let is_single = true;
        let _no_failures = self.assess_write(committed, Vec::new(), is_single).await;
        self.outcome.committed = true;
        self.outcome.bypassed_by = Some(stored);
    }
}
