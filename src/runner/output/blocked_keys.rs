//! The part of [`Output`] that frees keys: those that a bad message blocks, and those of deletes
//! that have not found their documents.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use jetsink_delivery::{NewerWrites, Origin, WeakKeyClaim};
use jetsink_disposition::{
    Absence, AbsenceEvidence, Case, DEFAULT_LIMIT, GiveUpAfter, Ground, MAX_IN_A_ROW, Pressure,
    RetryHistory, RetryRules,
};
use tokio::time::Instant;

use super::round::{Bypass, HeldAck};
use super::{FinishedTask, Output, OutputPhase};
use crate::work::{PendingRetry, Work};

impl Output {
    /// Shortens the default wait of a blocked key.
    pub(crate) fn note_backfill(&self) {
        self.rounds
            .attribution
            .is_backfill
            .store(true, Ordering::Relaxed);
    }

    /// Takes the followers of one record of this batch whose bypass is due. One bypass in a round
    /// is enough, since each can be slow. The blocked keys take turns.
    pub(super) fn take_bypass(&mut self, batch: &mut Vec<Work>) -> Option<Bypass> {
        let settings = &self.context.settings;
        let strict = settings.strict;
        let is_key_blocked = settings.orders_only_keys() && !self.queues.followers.is_empty();
        if self.phase != OutputPhase::Running || !(strict || is_key_blocked) {
            return None;
        }
        // Only its first record blocks a strict lane.
        let candidates = batch.iter().take(if strict { 1 } else { usize::MAX });
        let (rules, now) = (self.rounds.attribution.rules(), Instant::now());
        let mut due = Vec::from_iter(candidates.enumerate().filter_map(|(index, work)| {
            let history = &work.as_retry()?.history;
            let case = self.case_of_bypass(history, &rules, now)?;
            let verdict = rules.judge(case, Pressure::None, now)?;
            Some((history.next_bypass, index, case, verdict))
        }));
        due.sort_by_key(|(next_bypass, ..)| *next_bypass);
        if strict && !due.is_empty() {
            self.queues.lanes.put_first(batch.split_off(1), now);
        }
        due.into_iter().find_map(|(_, index, case, verdict)| {
            let blocker = batch.get_mut(index)?.as_retry_mut()?;
            let followers = self.queues.take_behind(&blocker.record, MAX_IN_A_ROW);
            (!followers.is_empty()).then(|| {
                // No other record may delay the bypass after the blocker's failure.
                blocker.history.max_batch_size = 1;
                Bypass {
                    blocker: blocker.record.identity(),
                    followers,
                    since: case.since,
                    verdict,
                }
            })
        })
    }

    /// Returns the case that a successful bypass would prove against a record with this history.
    fn case_of_bypass(
        &self,
        history: &RetryHistory,
        rules: &RetryRules,
        now: Instant,
    ) -> Option<Case> {
        let settings = &self.context.settings;
        let incidents = *self.rounds.attribution.incidents.lock();
        if history.next_bypass.is_some_and(|next| now < next) {
            return None;
        }
        if history.was_refused {
            // Without this test, one bad message at a start would wait like a whole outage.
            let has_no_letter_due = self.context.unacked.usage().parked.messages == 0;
            let is_due = incidents.refusals.is_unconfirmed() && has_no_letter_due;
            return is_due.then(|| Case::proven(Ground::Refused, now));
        }
        let limit = rules
            .limit(Ground::BlockedKey)
            .filter(|_| settings.retry.limit.is_none())?;
        let own = history.blocking_since()?;
        let is_last_attempt = u32::from(history.failures_alone) + 1 >= rules.max_attempts;
        Some(match incidents.blocked_keys.began(Some(limit), now) {
            _ if is_last_attempt && settings.limits_only_attempts => {
                Case::proven(Ground::Attempts, own)
            }
            Some(shared) if is_last_attempt => Case::proven(Ground::BlockedKey, own.min(shared)),
            Some(_) | None => Case::proven(Ground::BlockedKey, own),
        })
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
        let limit = GiveUpAfter::limit_or(self.context.settings.give_up_after, Some(DEFAULT_LIMIT));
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
