//! The part of [`Output`] that frees keys: those that a bad message blocks, and those of deletes
//! that have not found their documents.

use std::collections::HashMap;
use std::sync::Arc;

use jetsink_delivery::{NewerWrites, Origin, WeakKeyClaim};
use jetsink_disposition::{Absence, AbsenceEvidence, DEFAULT_LIMIT, GiveUpAfter, MAX_IN_A_ROW};
use tokio::time::Instant;

use super::round::{Bypass, HeldAck};
use super::{FinishedTask, Output, OutputPhase};
use crate::work::{PendingRetry, Work};

impl Output {
    /// Shortens the default wait of a blocked key.
    pub(crate) const fn note_backfill(&mut self) {
        self.bypass_rule.note_backfill();
    }

    /// Takes the followers of one record of this batch whose bypass is due. One bypass in a round
    /// is enough, since each can be slow. The blocked keys take turns.
    pub(super) fn take_bypass(&mut self, batch: &mut [Work]) -> Option<Bypass> {
        if self.queues.followers.is_empty() || !self.may_bypass() {
            return None;
        }
        let key_order = self.queues.key_order.as_ref()?;
        let now = Instant::now();
        let retries = batch.iter_mut().filter_map(|work| match work {
            Work::Again(retry) => Some(retry),
            Work::New(_) => None,
        });
        let mut due =
            Vec::from_iter(retries.filter(|retry| self.bypass_rule.is_due(&retry.history, now)));
        due.sort_by_key(|retry| retry.history.next_bypass);
        due.into_iter().find_map(|blocker| {
            let followers = &mut self.queues.followers;
            let next = key_order.take_next_followers(&blocker.record, followers, MAX_IN_A_ROW);
            (!next.is_empty()).then(|| {
                // No other record may delay the bypass after the blocker's failure.
                blocker.history.max_batch_size = 1;
                Bypass {
                    blocker: blocker.record.identity(),
                    followers: next.into_iter().map(Work::from).collect(),
                }
            })
        })
    }

    /// False if a dead letter could lose its message, or if `delivery.retry.limit` ends the wait.
    fn may_bypass(&self) -> bool {
        let settings = &self.context.settings;
        self.phase == OutputPhase::Running
            && settings.orders_only_keys()
            && settings.retry.limit.is_none()
            && self.rounds.settler.dead_letters_preserve_messages()
    }

    /// Acknowledges the held messages before which everything of their key is settled.
    pub(crate) fn send_held_acks(&mut self) {
        let Some(key_order) = &self.queues.key_order else {
            return;
        };
        let is_first = |held: &mut HeldAck| {
            let (key, identity) = (held.claim.key_hash(), held.committed.identity());
            !key_order.has_older_claim(key, identity, WeakKeyClaim::is_alive)
        };
        let ready = self.held_acks.extract_if(.., is_first);
        let (committed, claims): (Vec<_>, Vec<_>) =
            ready.map(|held| (held.committed, held.claim)).unzip();
        if committed.is_empty() {
            return;
        }
        let settler = Arc::clone(&self.rounds.settler);
        self.tasks.spawn(async move {
            settler.acknowledge(committed).await;
            drop(claims);
            FinishedTask::Settled
        });
    }

    /// Returns how many stored messages wait for the dead letters of older messages.
    pub(crate) const fn held_acks(&self) -> usize {
        self.held_acks.len()
    }

    /// Ends the deletes that a newer message replaces, and queues those that get another try.
    pub(super) fn update_doubted_deletes(&mut self, is_end_of_backfill: bool, now: Instant) {
        if self.queues.doubted_deletes.is_empty() {
            return;
        }
        self.settle_replaced_deletes();
        let lanes = &self.queues.lanes;
        let limit = GiveUpAfter::limit_or(self.context.settings.give_up_after, DEFAULT_LIMIT);
        let is_outage = self.scheduler.nothing_succeeds() && self.may_fail_again();
        let evidence = AbsenceEvidence {
            success_began: self.rounds.attribution.write_stats.lock().success_began,
            // While all other requests fail too, the route is probably still missing.
            limit: limit.filter(|_| !is_outage),
            is_last_work: is_end_of_backfill
                && !self.running.is_writing()
                && self.running.late_requests() == 0
                && !self.queues.has_failed()
                && (lanes.is_empty() || lanes.is_held()),
        };
        let is_due = |retry: &mut PendingRetry| {
            if let Some(Absence::Doubted(since)) = retry.history.absence {
                if evidence.ends_doubt(since, now) {
                    retry.history.absence = Some(Absence::Credible);
                } else if retry.due <= now {
                    retry.history.absence = Some(Absence::Repeated(since));
                } else {
                    return false;
                }
            }
            true
        };
        let due = self.queues.doubted_deletes.extract_if(.., is_due);
        let due = due.map(Work::from).collect();
        self.queues.put_back(due);
    }

    fn settle_replaced_deletes(&mut self) {
        if !self.has_followers() {
            return;
        }
        let mut newest = HashMap::new();
        for retry in self.queues.pending_retries() {
            let identity = retry.record.identity();
            let of_key = newest.entry(retry.record.claimed_key()).or_insert(identity);
            *of_key = identity.max(*of_key);
        }
        let is_replaced = |retry: &mut PendingRetry| {
            let record = &retry.record;
            let key = record.claimed_key();
            record.failure_origin() == Origin::Absent(NewerWrites::Replace)
                && key.is_some()
                && newest.get(&key) > Some(&record.identity())
        };
        let replaced = self.queues.doubted_deletes.extract_if(.., is_replaced);
        self.held_acks.extend(replaced.filter_map(|retry| {
            let claim = retry.record.claim_guard()?;
            let committed = retry.record.accept_absence().ok()?;
            Some(HeldAck { committed, claim })
        }));
    }
}
