//! Looks after the records that wait while others are stored: tries the destinations that fail,
//! and ends waits whose limit has passed or whose room is needed
//! (docs/internals/guarantees.md#failed-writes).
//!
//! The records of a failing destination wait in its *backlog*, from which single records are sent
//! as *trials*. A failure counts only if it has a *witness*: another message that was stored since
//! the previous try. A record is *at fault* once chance cannot explain its failures.

use std::cmp::Reverse;
use std::time::Duration;

use jetsink_disposition::{Awaits, Ground, Pressure, RetryHistory, RetryRules, Verdict};
use tokio::time::Instant;

use super::incidents::Incidents;
use super::scheduler::MAX_WRITES_PER_ROUND;
use super::write_stats::{LimitReached, WriteStats};
use crate::delays::Delays;
use crate::queues::Queues;
use crate::work::{PendingRetry, Work};

/// When memory is needed, at most one in this many waiting records is dead-lettered at once.
const EVICTION_DIVISOR: usize = 8;
/// How long a pause continues after its limit if no further witness comes. After a crash the
/// redelivered messages can take the room of the witnesses.
const WITNESS_TIMEOUT: Duration = Duration::from_secs(5);

/// How urgently the waiting records, which have filled the memory, need a new message as a witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WitnessDemand {
    None,
    /// A witness would help, but some memory must stay free for later witnesses.
    Useful,
    /// No decision is possible without a witness.
    Needed,
}

/// The queues of the waiting records, with the statistics and the rules that end their waits.
pub(crate) struct WaitingRecords<'a> {
    pub(crate) queues: &'a mut Queues,
    pub(crate) write_stats: &'a mut WriteStats,
    pub(crate) rules: RetryRules,
    pub(crate) now: Instant,
}

impl WaitingRecords<'_> {
    /// Returns the records of destinations that work again to the other retries.
    pub(crate) fn release_recovered(&mut self) {
        let destinations = &self.write_stats.destinations;
        let Queues {
            backlogs, retries, ..
        } = &mut *self.queues;
        backlogs.retain(|destination, records| {
            if !destinations.is_failing(*destination) {
                for mut retry in records.drain(..) {
                    retry.history.note_recovery();
                    retry.due = self.now;
                    retries.push(retry);
                }
            }
            !records.is_empty()
        });
    }

    /// Moves records to the backlog of their destination if that has turned out to fail since their
    /// last try, which can be long ago after a `Retry-After`.
    pub(crate) fn join_backlogs(&mut self) {
        let destinations = &self.write_stats.destinations;
        if destinations.failing().is_empty() {
            return;
        }
        let joining = self.queues.retries.extract_if(.., |retry| {
            !retry.history.has_own_evidence() && destinations.is_failing(retry.record.destination())
        });
        for mut retry in joining {
            retry.history.awaits = Awaits::Destination;
            let backlog = self.queues.backlogs.entry(retry.record.destination());
            backlog.or_default().push(retry);
        }
    }

    /// Takes the records of the destinations that jetsink has given up.
    pub(crate) fn take_given_up(&mut self) -> Vec<(PendingRetry, Verdict)> {
        let destinations = &self.write_stats.destinations;
        // The start of the wait decides. At a slow sink, the same record can be in flight as a
        // trial at every verdict, so its last failure would always be too recent.
        let verdict_on = |retry: &PendingRetry| {
            destinations.given_up(
                retry.record.destination(),
                retry.history.last?.waiting_since,
            )
        };
        let mut taken = Vec::new();
        for records in self.queues.backlogs.values_mut() {
            taken.extend(records.extract_if(.., |retry| verdict_on(retry).is_some()));
        }
        self.queues.drop_empty_backlogs();
        with_verdicts(taken, verdict_on)
    }

    /// Takes one record of each destination whose trial is due, as the work of one round. Also
    /// returns when the next trial is due.
    pub(crate) fn take_trials(&mut self, delays: &Delays) -> (Vec<Work>, Option<Instant>) {
        let WriteStats {
            destinations,
            availability_stats,
            ..
        } = &mut *self.write_stats;
        let mut work = Vec::new();
        let mut next_due = None;
        for (destination, records) in &mut self.queues.backlogs {
            if work.len() == MAX_WRITES_PER_ROUND {
                break;
            }
            let delay_of = |step| delays.retry(step);
            match destinations.begin_trial(
                *destination,
                availability_stats,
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

    /// Takes the oldest records that give way, if their memory `is_needed`.
    pub(crate) fn make_room(&mut self, is_needed: bool) -> Vec<(PendingRetry, Verdict)> {
        let limit = &mut self.write_stats.limit_reached;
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
            self.write_stats.limit_reached = LimitReached::DuringPause;
        }
        let pressure = if self.write_stats.limit_reached == LimitReached::DuringPause {
            Pressure::MemoryFullAgain
        } else {
            Pressure::MemoryFull
        };
        let destinations = &self.write_stats.destinations;
        let verdict_on = |retry: &PendingRetry| {
            let own = retry.history.case(destinations.clock_start());
            let of_destination = destinations.case(retry.record.destination(), rules);
            let mut cases = own.into_iter().chain(of_destination);
            cases.find_map(|case| rules.judge(case, pressure, self.now))
        };
        let max_evicted = self.queues.failed().count().div_ceil(EVICTION_DIVISOR);
        let taken = self
            .queues
            .take_oldest_failed(max_evicted, |retry| verdict_on(retry).is_some());
        with_verdicts(taken, verdict_on)
    }

    /// Returns the records to their lanes whose wait for a repair or for a parent row has ended.
    /// They are written once more, so that a sink that has gone down or was repaired meanwhile
    /// causes no dead letter.
    pub(crate) fn retry_after_wait(&mut self, incidents: &Incidents) {
        let (rules, now) = (&self.rules, self.now);
        let mut released = self.queues.take_failed_if(|retry| {
            let (history, sequence) = (&retry.history, retry.record.identity().sequence);
            history.parent_deadline(rules).is_some_and(|end| end <= now)
                || (history.was_refused && !incidents.lets_wait(sequence, rules, now))
        });
        for retry in &mut released {
            // The failures no longer count against the sink or the destination.
            self.write_stats.failures_in_a_row = 0;
            self.write_stats
                .destinations
                .forget(retry.record.destination());
            retry.history = RetryHistory {
                wait: retry.history.wait,
                ..RetryHistory::default()
            };
        }
        self.queues
            .put_back(released.into_iter().map(Work::from).collect());
    }

    /// Takes the last records of a backfill, if all of them give way.
    pub(crate) fn take_last_work(&mut self) -> Vec<(PendingRetry, Verdict)> {
        let clock_start = self.write_stats.destinations.clock_start();
        let verdict_on = |retry: &PendingRetry| {
            let case = retry.history.case(clock_start)?;
            self.rules
                .judge(case, Pressure::LastWork, retry.history.last?.at)
        };
        if self
            .queues
            .failed()
            .any(|retry| verdict_on(retry).is_none())
        {
            return Vec::new();
        }
        with_verdicts(self.queues.take_failed_if(|_| true), verdict_on)
    }
}

/// Pairs records that were chosen by `verdict_on` with their verdicts.
fn with_verdicts(
    records: Vec<PendingRetry>,
    verdict_on: impl Fn(&PendingRetry) -> Option<Verdict>,
) -> Vec<(PendingRetry, Verdict)> {
    let pair = |retry| verdict_on(&retry).map(|verdict| (retry, verdict));
    records.into_iter().filter_map(pair).collect()
}

/// Returns the earliest time at which `delivery.give_up_after` ends the wait of a record, if any.
pub(crate) fn first_deadline(
    queues: &Queues,
    write_stats: &WriteStats,
    rules: &RetryRules,
) -> Option<Instant> {
    let destinations = &write_stats.destinations;
    let of_destinations = queues
        .backlogs
        .keys()
        .filter_map(|destination| destinations.case(*destination, rules));
    let failed = queues
        .retries
        .iter()
        .filter(|retry| retry.history.failures > 0);
    let of_messages = failed
        .filter_map(|retry| retry.history.case(destinations.clock_start()))
        .filter(|case| case.ground == Ground::Busy);
    let cases = of_destinations.chain(of_messages);
    cases
        .filter_map(|case| rules.deadline(case.ground, case.since))
        .min()
}

/// Returns whether a record or its destination needs a witness before its next failure can count.
pub(crate) fn lacks_witness(queues: &Queues, write_stats: &WriteStats) -> bool {
    let WriteStats {
        destinations,
        availability_stats,
        successes,
        ..
    } = write_stats;
    queues.failed().any(|retry| {
        let history = &retry.history;
        (history.awaits == Awaits::Witness && !history.has_seen_success(*successes))
            || destinations.lacks_witness(retry.record.destination(), availability_stats)
    })
}

/// Takes the record that was least recently tried alone, and of these the newest: it has the least
/// in common with the records that have failed.
fn take_for_trial(records: &mut Vec<PendingRetry>) -> Option<PendingRetry> {
    let candidates = records.iter().enumerate();
    let (index, _) = candidates
        .min_by_key(|(_, retry)| (retry.tried_alone_at(), Reverse(retry.record.identity())))?;
    let mut retry = records.swap_remove(index);
    retry.history.max_batch_size = 1;
    Some(retry)
}
