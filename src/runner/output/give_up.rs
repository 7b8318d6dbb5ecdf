//! Looks after the records that wait while others are stored: tries the destinations that fail,
//! and ends waits whose limit has passed or whose room is needed
//! (docs/internals/guarantees.md#giving-up).

use std::cmp::Reverse;
use std::time::Duration;

use tokio::time::Instant;

use super::queues::Queues;
use super::round::WRITES_OF_A_ROUND;
use super::track_record::{LimitReached, TrackRecord};
use crate::disposition::{Awaits, Cause, Rules};
use crate::runner::delays::Delays;
use crate::runner::work::{Tried, Work};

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
pub(super) struct WaitingRoom<'a> {
    pub(super) queues: &'a mut Queues,
    pub(super) track_record: &'a mut TrackRecord,
    pub(super) rules: Rules,
    pub(super) now: Instant,
}

impl WaitingRoom<'_> {
    /// Returns the records of destinations that work again to the other retries.
    pub(super) fn release_recovered(&mut self) {
        let destinations = &self.track_record.destinations;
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
    pub(super) fn join_backlogs(&mut self) {
        let destinations = &self.track_record.destinations;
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
    pub(super) fn take_given_up(&mut self) -> Vec<Tried> {
        let mut taken = Vec::new();
        for (destination, records) in &mut self.queues.backlogs {
            if let Some(verdict) = self.track_record.destinations.given_up_at(*destination) {
                let has_waited =
                    |tried: &mut Tried| tried.history.last.is_some_and(|last| last.at <= verdict);
                taken.extend(records.extract_if(.., has_waited));
            }
        }
        self.queues.drop_empty_backlogs();
        taken
    }

    /// Takes one record of each destination whose trial is due, as the work of one round. Also
    /// returns when the next trial is due.
    pub(super) fn take_trials(&mut self, delays: &Delays) -> (Vec<Work>, Option<Instant>) {
        let TrackRecord {
            destinations,
            availability,
            ..
        } = &mut *self.track_record;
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
    pub(super) fn make_room(&mut self, is_needed: bool) -> Vec<Tried> {
        let limit = &mut self.track_record.limit;
        if *limit == LimitReached::JustNow {
            *limit = if is_needed {
                LimitReached::DuringPause
            } else {
                LimitReached::No
            };
        }
        if !is_needed || self.track_record.has_outage() {
            return Vec::new();
        }
        let rules = &self.rules;
        let deadline = first_deadline(self.queues, self.track_record, rules);
        if deadline.is_some_and(|deadline| deadline + WITNESS_TIMEOUT <= self.now) {
            self.track_record.limit = LimitReached::DuringPause;
        }
        let track_record = &*self.track_record;
        let gives_way = |tried: &Tried| {
            let history = &tried.history;
            if history.is_convicted && history.cause() == Some(Cause::Unclear) {
                return true;
            }
            let destination = tried.record.destination();
            track_record.limit == LimitReached::DuringPause
                && ((history.is_convicted && rules.limits.busy.is_some())
                    || track_record.destinations.is_convicted(destination, rules))
        };
        let most = self.queues.failed().count().div_ceil(GIVING_WAY);
        let convicted = self.queues.failed().filter(|tried| gives_way(tried));
        let mut identities: Vec<_> = convicted.map(|tried| tried.record.identity()).collect();
        identities.sort_unstable();
        identities.truncate(most);
        let Some(newest) = identities.pop() else {
            return Vec::new();
        };
        self.queues
            .take_failed_if(|tried| tried.record.identity() <= newest && gives_way(tried))
    }

    /// Takes the records that the experiment has convicted, if no other record waits.
    pub(super) fn take_if_all_are_convicted(&mut self) -> Vec<Tried> {
        let is_convicted = |tried: &Tried| {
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
pub(super) fn first_deadline(
    queues: &Queues,
    track_record: &TrackRecord,
    rules: &Rules,
) -> Option<Instant> {
    let destinations = &track_record.destinations;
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
pub(super) fn lacks_witness(queues: &Queues, track_record: &TrackRecord) -> bool {
    let TrackRecord {
        destinations,
        availability,
        successes,
        ..
    } = track_record;
    queues.failed().any(|tried| {
        let history = &tried.history;
        (history.awaits == Awaits::Witness && !history.has_seen_success(*successes))
            || destinations.lacks_witness(tried.record.destination(), availability)
    })
}

/// Takes the record that was least recently tried alone, and of these the newest: it has the least
/// in common with the records that have failed.
fn take_for_trial(records: &mut Vec<Tried>) -> Option<Tried> {
    let candidates = records.iter().enumerate();
    let (index, _) = candidates
        .min_by_key(|(_, tried)| (tried.tried_alone_at(), Reverse(tried.record.identity())))?;
    let mut tried = records.swap_remove(index);
    tried.history.largest_batch = 1;
    Some(tried)
}
