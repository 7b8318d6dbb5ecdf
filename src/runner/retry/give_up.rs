//! Looks after the records that wait while others are stored: tries the destinations that fail,
//! and ends waits whose limit has passed or whose room is needed
//! (docs/internals/guarantees.md#giving-up).

use std::cmp::Reverse;
use std::time::Duration;

use tokio::time::Instant;

use super::scheduler::WRITES_OF_A_ROUND;
use super::write_stats::{LimitReached, WriteStats};
use crate::disposition::{Awaits, Cause, History, Rules};
use crate::runner::delays::Delays;
use crate::runner::queues::Queues;
use crate::runner::work::{PendingRetry, Work};

/// When room is needed, at most one in this many waiting records gives way at once.
const GIVING_WAY: usize = 8;
/// How long a pause continues after its limit if no further witness comes. After a crash the
/// redelivered messages can take the room of the witnesses.
const WITNESS_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the waiting records, which have used up the memory, want another message pulled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::runner) enum Witnesses {
    None,
    /// A later witness will be worth more, so room must be left for it.
    Useful,
    Needed,
}

/// The waiting records, with what decides about them.
pub(in crate::runner) struct WaitingRoom<'a> {
    pub(in crate::runner) queues: &'a mut Queues,
    pub(in crate::runner) write_stats: &'a mut WriteStats,
    pub(in crate::runner) rules: Rules,
    pub(in crate::runner) now: Instant,
}

impl WaitingRoom<'_> {
    /// Returns the records of destinations that work again to the other retries.
    pub(in crate::runner) fn release_recovered(&mut self) {
        let destinations = &self.write_stats.destinations;
        let Queues {
            backlogs, retries, ..
        } = &mut *self.queues;
        backlogs.retain(|destination, records| {
            if !destinations.is_failing(*destination) {
                for mut tried in records.drain(..) {
                    tried.history.note_recovery();
                    tried.due = self.now;
                    retries.push(tried);
                }
            }
            !records.is_empty()
        });
    }

    /// Moves records to the backlog of their destination if that has turned out to fail since their
    /// last try, which can be long ago after a `Retry-After`.
    pub(in crate::runner) fn join_backlogs(&mut self) {
        let destinations = &self.write_stats.destinations;
        if destinations.failing().is_empty() {
            return;
        }
        let joining = self.queues.retries.extract_if(.., |tried| {
            !tried.history.has_own_evidence() && destinations.is_failing(tried.record.destination())
        });
        for mut tried in joining {
            tried.history.awaits = Awaits::Destination;
            let backlog = self.queues.backlogs.entry(tried.record.destination());
            backlog.or_default().push(tried);
        }
    }

    /// Takes the records of the destinations that jetsink has given up.
    pub(in crate::runner) fn take_given_up(&mut self) -> Vec<PendingRetry> {
        let mut taken = Vec::new();
        for (destination, records) in &mut self.queues.backlogs {
            if let Some(verdict) = self.write_stats.destinations.given_up_at(*destination) {
                let has_waited = |tried: &mut PendingRetry| {
                    tried.history.last.is_some_and(|last| last.at <= verdict)
                };
                taken.extend(records.extract_if(.., has_waited));
            }
        }
        self.queues.drop_empty_backlogs();
        taken
    }

    /// Takes one record of each destination whose trial is due, as the work of one round. Also
    /// returns when the next trial is due.
    pub(in crate::runner) fn take_trials(
        &mut self,
        delays: &Delays,
    ) -> (Vec<Work>, Option<Instant>) {
        let WriteStats {
            destinations,
            availability,
            ..
        } = &mut *self.write_stats;
        let mut work = Vec::new();
        let mut next_due = None;
        for (destination, records) in &mut self.queues.backlogs {
            if work.len() == WRITES_OF_A_ROUND {
                break;
            }
            let delay_of = |step| delays.retry(step);
            match destinations.begin_trial(
                *destination,
                availability,
                &self.rules,
                self.now,
                delay_of,
            ) {
                Ok(()) => work.extend(take_for_trial(records).map(Work::from)),
                Err(due) => next_due = next_due.into_iter().chain([due]).min(),
            }
        }
        self.queues.drop_empty_backlogs();
        (work, next_due)
    }

    /// Notes whether waiting records fill the room, and takes those that must give way then.
    pub(in crate::runner) fn make_room(&mut self, is_needed: bool) -> Vec<PendingRetry> {
        let limit = &mut self.write_stats.limit;
        if *limit == LimitReached::JustNow {
            *limit = if is_needed {
                LimitReached::DuringPause
            } else {
                LimitReached::No
            };
        }
        if !is_needed || self.write_stats.has_outage() {
            return Vec::new();
        }
        let rules = &self.rules;
        let deadline = first_deadline(self.queues, self.write_stats, rules);
        if deadline.is_some_and(|deadline| deadline + WITNESS_TIMEOUT <= self.now) {
            self.write_stats.limit = LimitReached::DuringPause;
        }
        let write_stats = &*self.write_stats;
        let gives_way = |tried: &PendingRetry| {
            let history = &tried.history;
            if history.is_convicted && history.cause() == Some(Cause::Unclear) {
                return true;
            }
            let destination = tried.record.destination();
            write_stats.limit == LimitReached::DuringPause
                && ((history.is_convicted && rules.limits.busy.is_some())
                    || write_stats.destinations.is_convicted(destination, rules))
        };
        let most = self.queues.failed().count().div_ceil(GIVING_WAY);
        self.queues.take_oldest_failed(most, gives_way)
    }

    /// Returns the refused records whose wait has ended to their lanes. They are written once more,
    /// so that a sink that has gone down or was repaired meanwhile causes no dead letter.
    pub(in crate::runner) fn retry_refused(&mut self, still_waits: impl Fn(u64) -> bool) {
        let mut released = self.queues.take_failed_if(|retry| {
            retry.history.was_refused && !still_waits(retry.record.identity().sequence)
        });
        for retry in &mut released {
            // The refusals no longer count against the sink or the destination.
            self.write_stats.failures_in_a_row = 0;
            self.write_stats
                .destinations
                .forget(retry.record.destination());
            retry.history = History::default();
        }
        self.queues
            .put_back(released.into_iter().map(Work::from).collect());
    }

    /// Takes the records that the experiment has convicted, if no other record waits.
    pub(in crate::runner) fn take_if_all_are_convicted(&mut self) -> Vec<PendingRetry> {
        let is_convicted = |tried: &PendingRetry| {
            tried.history.is_convicted && tried.history.cause() == Some(Cause::Unclear)
        };
        if self.queues.failed().all(is_convicted) {
            self.queues.take_failed_if(is_convicted)
        } else {
            Vec::new()
        }
    }
}

/// The earliest time at which the limit ends the wait of a record. `None`: it ends no wait.
pub(in crate::runner) fn first_deadline(
    queues: &Queues,
    write_stats: &WriteStats,
    rules: &Rules,
) -> Option<Instant> {
    let destinations = &write_stats.destinations;
    let of_destinations = queues
        .backlogs
        .keys()
        .filter_map(|destination| destinations.deadline(*destination, rules));
    let of_messages = queues
        .retries
        .iter()
        .filter(|tried| tried.history.failures > 0 && tried.history.cause() != Some(Cause::Unclear))
        .filter_map(|tried| {
            tried
                .history
                .deadline(&rules.limits, destinations.clock_start())
        });
    of_destinations.chain(of_messages).min()
}

/// Whether another stored message would let a record, or its destination, fail in a way that
/// counts.
pub(in crate::runner) fn lacks_witness(queues: &Queues, write_stats: &WriteStats) -> bool {
    let WriteStats {
        destinations,
        availability,
        successes,
        ..
    } = write_stats;
    queues.failed().any(|tried| {
        let history = &tried.history;
        (history.awaits == Awaits::Witness && !history.has_seen_success(*successes))
            || destinations.lacks_witness(tried.record.destination(), availability)
    })
}

/// Takes the record that was least recently tried alone, and of these the newest: it has the least
/// in common with the records that have failed.
fn take_for_trial(records: &mut Vec<PendingRetry>) -> Option<PendingRetry> {
    let candidates = records.iter().enumerate();
    let (index, _) = candidates
        .min_by_key(|(_, tried)| (tried.tried_alone_at(), Reverse(tried.record.identity())))?;
    let mut tried = records.swap_remove(index);
    tried.history.largest_batch = 1;
    Some(tried)
}
