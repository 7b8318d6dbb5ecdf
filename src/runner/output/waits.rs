//! The part of [`Output`] that ends the waits of failed records, by a retry or a dead letter.
//!
//! A failure counts against a record only if it has a *witness*: another message that the sink
//! stored since the previous try. The record is *at fault* once chance cannot explain these
//! failures. If waiting records fill the memory, the flow pauses, so this file also tells the loop
//! when to pull a further witness, and tells readiness when the pause ends.
//!
//! A *follower* is a record that has not failed itself, but queues behind an older record of its
//! destination. A *trial* is a write of one record that tests a failing destination.

use std::sync::Arc;

use jetsink_disposition::{Ground, RetryCause, Verdict};
use tokio::time::Instant;

use super::{FinishedTask, Output, OutputPhase};
use crate::retry::{
    Exhaustion, LimitReached, PauseEnd, WaitingRecords, WitnessDemand, first_deadline,
    lacks_witness,
};
use crate::work::{PendingRetry, Work};

/// Waiting records fill the memory if at most one in this many messages there is not waiting.
const OTHER_MESSAGES_DIVISOR: usize = 16;

impl Output {
    /// Gives up on the records whose wait has ended, and releases those whose destination works.
    pub(crate) fn update_failed_records(&mut self, is_end_of_backfill: bool, now: Instant) {
        self.evict_followers();
        self.update_doubted_deletes(is_end_of_backfill, now);
        if !self.queues.has_failed() {
            return;
        }
        let may_give_up = self.phase == OutputPhase::Running && !self.scheduler.health().seems_down;
        let is_room_needed = may_give_up && self.is_filled_by_waiting();
        let is_backfill_blocked = may_give_up
            && is_end_of_backfill
            && !self.status().has_batches
            && self.running.late_requests() == 0;
        let incidents = *self.rounds.attribution.incidents.lock();
        let has_followers = self.followers_in_waiting_room() > 0;
        let condemned = self.with_waiting_records(now, |records| {
            records.retry_after_wait(&incidents);
            records.release_recovered();
            records.join_backlogs();
            let mut condemned = records.take_given_up();
            let evicted = records.make_room(is_room_needed);
            for (retry, verdict) in evicted.iter().filter(|_| has_followers) {
                let destinations = &mut records.write_stats.destinations;
                destinations.note_given_up(retry.record.destination(), *verdict, now);
            }
            condemned.extend(evicted);
            if is_backfill_blocked {
                condemned.extend(records.take_last_work());
            }
            condemned
        });
        self.carry_out(condemned);
    }

    /// Gives up on the oldest records that queue for a failed destination, if their memory is
    /// needed. At a destination that hangs, a try for each would take hours.
    fn evict_followers(&mut self) {
        let may_give_up = self.phase == OutputPhase::Running
            && self.followers_in_waiting_room() > 0
            && !self.scheduler.health().seems_down;
        // The dead letters of an earlier eviction have yet to free their room at the server.
        if !may_give_up
            || !self.is_filled_by(self.queues.followers.len())
            || self.context.unacked.usage().parked.messages > 0
        {
            return;
        }
        let attribution = &self.rounds.attribution;
        let errors = attribution.write_stats.lock().destinations.confirmed();
        if errors.is_empty() {
            return;
        }
        let followers = &mut self.queues.followers;
        let doomed = followers.iter().filter_map(|(identity, retry)| {
            Some((*identity, errors.get(&retry.record.claimed_key()?)?))
        });
        for (identity, (verdict, error)) in doomed
            .take(self.queues.lanes.batch_size())
            .collect::<Vec<_>>()
        {
            if let Some(retry) = followers.remove(&identity) {
                attribution
                    .verdicts
                    .destination_failed(retry.record, *verdict, error);
            }
        }
    }

    /// Takes the records for the trials of failing destinations, if any is due.
    pub(super) fn take_destination_trials(&mut self, now: Instant) -> Option<Vec<Work>> {
        self.next_destination_trial = None;
        if self.queues.backlogs.is_empty() || self.status().has_suspects {
            return None;
        }
        let context = Arc::clone(&self.context);
        let (work, next_due) =
            self.with_waiting_records(now, |records| records.take_trials(&context.delays));
        self.next_destination_trial = next_due;
        (!work.is_empty()).then_some(work)
    }

    /// Runs `work` on the waiting records while the write statistics are locked.
    fn with_waiting_records<T>(
        &mut self,
        now: Instant,
        work: impl FnOnce(&mut WaitingRecords<'_>) -> T,
    ) -> T {
        let attribution = &self.rounds.attribution;
        let rules = attribution.rules();
        work(&mut WaitingRecords {
            queues: &mut self.queues,
            write_stats: &mut attribution.write_stats.lock(),
            rules,
            now,
        })
    }

    /// Makes dead letters of these records, unless the sink has them.
    fn carry_out(&mut self, condemned: Vec<(PendingRetry, Verdict)>) {
        if condemned.is_empty() {
            return;
        }
        let rounds = Arc::clone(&self.rounds);
        // The loop must no longer count these records as waiting.
        let verdicts = &rounds.attribution.verdicts;
        let errors = Vec::from_iter(
            condemned
                .iter()
                .map(|(retry, _)| verdicts.take_error(&retry.record)),
        );
        self.tasks.spawn(async move {
            let mut stored = Vec::new();
            let mut undecided = Vec::new();
            for ((mut retry, verdict), error) in condemned.into_iter().zip(errors) {
                let verdicts = &rounds.attribution.verdicts;
                match verdicts
                    .carry_out(retry.record, verdict, &retry.history, &error)
                    .await
                {
                    Exhaustion::Rejected => {}
                    Exhaustion::Stored(committed) => stored.push(committed),
                    Exhaustion::Undecided(record) => {
                        // Only its next failure sets this flag again, so the sink is not asked in a
                        // loop.
                        retry.history.is_at_fault = false;
                        undecided.push(PendingRetry { record, ..retry }.into());
                    }
                }
            }
            rounds.settler.acknowledge(stored).await;
            FinishedTask::Undecided(undecided)
        });
    }

    /// Gives up on the failed records that `delivery.dead_letter_sequences` lists.
    pub(crate) fn dead_letter_configured_sequences(&mut self) {
        let listed = self
            .queues
            .take_failed_by_sequence(&self.dead_letter_sequences.borrow());
        for retry in listed {
            let rounds = Arc::clone(&self.rounds);
            self.tasks.spawn(async move {
                let stored = rounds.attribution.verdicts.abandon(retry.record).await;
                rounds.settler.acknowledge(Vec::from_iter(stored)).await;
                FinishedTask::Settled
            });
        }
    }

    /// Returns whether no batch can be pulled, because the records that wait have used up the
    /// memory.
    fn is_filled_by_waiting(&self) -> bool {
        let waiting = self.context.unacked.with_waiting(|waiting| waiting.len());
        waiting > 0 && self.is_filled_by(waiting + self.queues.followers.len())
    }

    /// Returns whether the memory is full, and these `waiting` messages are the cause.
    fn is_filled_by(&self, waiting: usize) -> bool {
        let free = self.context.unacked.free();
        let in_memory = self.context.unacked.usage().batches.messages;
        let others = in_memory.saturating_sub(waiting + self.running.late_requests());
        let is_memory_full = free.messages == 0 || free.bytes < self.context.pull_bytes();
        let nearly_all_wait = others <= in_memory / OTHER_MESSAGES_DIVISOR;
        is_memory_full && (nearly_all_wait || self.queues.lanes.is_blocked())
    }

    /// Returns what will end the pause that waiting records cause, for readiness. Returns `None` if
    /// there is no such pause, if the whole sink fails, or if the end needs no explanation.
    pub(super) fn pause_end(&self) -> Option<PauseEnd> {
        if !self.is_filled_by_waiting() || self.status().is_trials_only {
            return None;
        }
        let attribution = &self.rounds.attribution;
        let rules = attribution.rules();
        let deadline = first_deadline(&self.queues, &attribution.write_stats.lock(), &rules);
        match (rules.exemption, deadline) {
            (Some(exemption), _) => Some(PauseEnd::NoLimit(Some(exemption))),
            (None, Some(deadline)) => Some(PauseEnd::Limit(deadline)),
            // The retries are still gathering evidence, which will end the pause.
            (None, None) if self.has_undecided_record() => None,
            // The error of a refused record says when its wait ends.
            (None, None) if self.queues.failed().any(|retry| retry.history.was_refused) => None,
            (None, None) => Some(PauseEnd::NoLimit(None)),
        }
    }

    /// Returns whether a record has an unclear failure, about which further witnesses can decide.
    fn has_undecided_record(&self) -> bool {
        let mut retries = self.queues.retries.iter();
        retries.any(|retry| retry.history.cause() == Some(RetryCause::Unclear))
    }

    /// Returns how urgently the waiting records need a new message as a witness.
    pub(crate) fn witness_demand(&self) -> WitnessDemand {
        if self.running.is_writing() {
            return WitnessDemand::None;
        }
        if self.hanging_destination_needs_witness() {
            return WitnessDemand::Needed;
        }
        let attribution = &self.rounds.attribution;
        let rules = attribution.rules();
        let is_ack_all = self.rounds.settler.is_ack_all();
        let has_limit = rules.limit(Ground::Busy).is_some();
        if !self
            .scheduler
            .needs_witness(&self.queues, is_ack_all, has_limit)
        {
            return WitnessDemand::None;
        }
        if self.status().is_trials_only {
            return WitnessDemand::Needed;
        }
        let now = Instant::now();
        let has_recent_witness = now < self.next_witness();
        let write_stats = attribution.write_stats.lock();
        let ends_later = write_stats.limit_reached != LimitReached::DuringPause
            && first_deadline(&self.queues, &write_stats, &rules).is_some_and(|end| end > now);
        let is_verdict_due = !ends_later || self.has_undecided_record();
        if is_verdict_due && !has_recent_witness && lacks_witness(&self.queues, &write_stats) {
            WitnessDemand::Needed
        } else {
            WitnessDemand::Useful
        }
    }

    /// Returns whether a destination that keeps its order and does not respond needs a witness. Its
    /// only failed record is nearly always in flight, so a search of the queues would miss it.
    fn hanging_destination_needs_witness(&self) -> bool {
        let now = Instant::now();
        if self.followers_in_waiting_room() == 0
            || self.running.late_requests() == 0
            || !self.queues.lanes.is_empty()
            || now < self.next_witness()
        {
            return false;
        }
        let attribution = &self.rounds.attribution;
        let rules = attribution.rules();
        let stats = attribution.write_stats.lock();
        stats
            .destinations
            .any_awaits_witness(&stats.availability_stats, &rules, now)
    }

    /// The earliest time to pull another witness. Each pulled message can fail too and stay in
    /// memory, so witnesses must not come faster than the retries that use them.
    pub(super) fn next_witness(&self) -> Instant {
        self.rounds.attribution.write_stats.lock().last_success
            + self.context.settings.retry.initial
    }
}
