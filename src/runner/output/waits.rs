//! The part of [`Output`] that ends waits: it applies `retry/give_up.rs` to the queues, and tells the
//! loop what the waiting records need.

use std::sync::Arc;

use tokio::time::Instant;

use super::{Finished, Output, Phase, RoundLimits};
use crate::disposition::Cause;
use crate::runner::retry::{
    Exhaustion, LimitReached, PauseEnd, WaitingRoom, Witnesses, first_deadline, lacks_witness,
};
use crate::runner::work::{PendingRetry, Work};

/// Waiting records fill the memory when at most one in this many messages there is another one.
const FULL_UP_TO: usize = 16;

impl Output {
    /// Gives up on the records whose wait has ended, and releases those whose destination works.
    pub(in crate::runner) fn end_waits(&mut self, limits: RoundLimits, now: Instant) {
        if !self.queues.has_failed() {
            return;
        }
        let may_give_up = self.phase == Phase::Running && !self.scheduler.health().seems_down;
        let is_room_needed = may_give_up && self.is_filled_by_waiting();
        let is_rest_of_backfill = may_give_up
            && limits.is_end_of_backfill
            && !self.status().has_batches
            && self.running.late_requests() == 0;
        let still_waits = self.rounds.refusals.still_waits(now);
        let (given_up, convicted) = self.with_waiting_room(now, |room| {
            room.retry_refused(still_waits);
            room.release_recovered();
            room.join_backlogs();
            let given_up = room.take_given_up();
            let mut convicted = room.make_room(is_room_needed);
            if is_rest_of_backfill {
                convicted.extend(room.take_if_all_are_convicted());
            }
            (given_up, convicted)
        });
        let (exhausted, others): (Vec<_>, Vec<_>) = convicted.into_iter().partition(|tried| {
            tried.history.is_convicted && tried.history.cause() == Some(Cause::Unclear)
        });
        for tried in given_up.into_iter().chain(others) {
            self.rounds
                .attribution
                .verdicts
                .destination_failed(tried.record);
        }
        self.exhaust(exhausted);
    }

    /// Takes the records for the trials of failing destinations, if any is due.
    pub(super) fn take_destination_trials(&mut self, now: Instant) -> Option<Vec<Work>> {
        self.next_destination_trial = None;
        if self.queues.backlogs.is_empty() || self.status().has_suspects {
            return None;
        }
        let context = Arc::clone(&self.context);
        let (work, next_due) =
            self.with_waiting_room(now, |room| room.take_trials(&context.delays));
        self.next_destination_trial = next_due;
        (!work.is_empty()).then_some(work)
    }

    fn with_waiting_room<T>(
        &mut self,
        now: Instant,
        work: impl FnOnce(&mut WaitingRoom<'_>) -> T,
    ) -> T {
        let attribution = &self.rounds.attribution;
        let rules = attribution.rules();
        work(&mut WaitingRoom {
            queues: &mut self.queues,
            write_stats: &mut attribution.write_stats.lock(),
            rules,
            now,
        })
    }

    /// Makes dead letters of convicted records, unless the sink has them.
    fn exhaust(&mut self, convicted: Vec<PendingRetry>) {
        if convicted.is_empty() {
            return;
        }
        let rounds = Arc::clone(&self.rounds);
        let with_error =
            |tried: PendingRetry| (rounds.attribution.verdicts.take_error(&tried.record), tried);
        let convicted: Vec<_> = convicted.into_iter().map(with_error).collect();
        self.tasks.spawn(async move {
            let mut stored = Vec::new();
            let mut undecided = Vec::new();
            for (error, mut tried) in convicted {
                let attempts = tried.history.case.counted();
                let verdicts = &rounds.attribution.verdicts;
                match verdicts.exhaust(tried.record, attempts, &error).await {
                    Exhaustion::Rejected => {}
                    Exhaustion::Stored(committed) => stored.push(committed),
                    Exhaustion::Undecided(record) => {
                        // Its next failure convicts it again, so the sink is not asked in a loop.
                        tried.history.is_convicted = false;
                        undecided.push(PendingRetry { record, ..tried }.into());
                    }
                }
            }
            rounds.settler.acknowledge(stored).await;
            Finished::Undecided(undecided)
        });
    }

    /// Gives up on the failed records that `delivery.dead_letter_sequences` lists.
    pub(in crate::runner) fn abandon_listed(&mut self) {
        let listed = self.queues.take_failed(&self.abandoned.borrow());
        for tried in listed {
            let rounds = Arc::clone(&self.rounds);
            self.tasks.spawn(async move {
                let stored = rounds.attribution.verdicts.abandon(tried.record).await;
                rounds.settler.acknowledge(Vec::from_iter(stored)).await;
                Finished::Settled
            });
        }
    }

    /// Whether no batch can be pulled, because the records that wait have used up the memory.
    fn is_filled_by_waiting(&self) -> bool {
        let waiting = self.context.unacked.with_waiting(|waiting| waiting.len());
        if waiting == 0 {
            return false;
        }
        let waiting = waiting + self.queues.followers.len();
        let free = self.context.unacked.free();
        let in_memory = self.context.unacked.usage().batches.messages;
        let others = in_memory.saturating_sub(waiting + self.running.late_requests());
        (free.messages == 0 || free.bytes < self.context.settings.batch_bytes)
            && (others <= in_memory / FULL_UP_TO || self.queues.lanes.is_blocked())
    }

    /// What ends the pause of the flow. `None`: waiting records cause no pause, or nothing at all
    /// is stored.
    pub(super) fn pause_end(&self) -> Option<PauseEnd> {
        if !self.is_filled_by_waiting() || self.status().is_trials_only {
            return None;
        }
        let attribution = &self.rounds.attribution;
        let rules = attribution.rules();
        let deadline = first_deadline(&self.queues, &attribution.write_stats.lock(), &rules);
        match (rules.limits.exemption, deadline) {
            (Some(exemption), _) => Some(PauseEnd::NoLimit(Some(exemption))),
            (None, Some(deadline)) => Some(PauseEnd::Limit(deadline)),
            // The experiment is still gathering evidence, and will end the pause by itself.
            (None, None) if self.has_undecided_record() => None,
            // The error of a refused record says when its wait ends.
            (None, None) if self.queues.failed().any(|retry| retry.history.was_refused) => None,
            (None, None) => Some(PauseEnd::NoLimit(None)),
        }
    }

    /// Whether a record has an unclear failure, about which further witnesses can decide.
    fn has_undecided_record(&self) -> bool {
        let mut retries = self.queues.retries.iter();
        retries.any(|tried| tried.history.cause() == Some(Cause::Unclear))
    }

    /// Whether the waiting records can only be decided if another message comes.
    pub(in crate::runner) fn wanted_witnesses(&self) -> Witnesses {
        if self.running.is_writing() {
            return Witnesses::None;
        }
        let attribution = &self.rounds.attribution;
        let rules = attribution.rules();
        let settles_together = self.rounds.settler.settles_together();
        let has_limit = rules.limits.busy.is_some();
        if !self
            .scheduler
            .needs_witness(&self.queues, settles_together, has_limit)
        {
            return Witnesses::None;
        }
        if self.status().is_trials_only {
            return Witnesses::Needed;
        }
        let now = Instant::now();
        let has_recent_witness = now < self.next_witness();
        let write_stats = attribution.write_stats.lock();
        let ends_later = write_stats.limit != LimitReached::DuringPause
            && first_deadline(&self.queues, &write_stats, &rules).is_some_and(|end| end > now);
        let is_verdict_due = !ends_later || self.has_undecided_record();
        if is_verdict_due && !has_recent_witness && lacks_witness(&self.queues, &write_stats) {
            Witnesses::Needed
        } else {
            Witnesses::Useful
        }
    }

    /// When the waiting records can have used the last witness. Each message that is pulled can
    /// fail too and stay, so witnesses must not come faster than the tries.
    pub(super) fn next_witness(&self) -> Instant {
        self.rounds.attribution.write_stats.lock().last_success
            + self.context.settings.retry.initial
    }
}
