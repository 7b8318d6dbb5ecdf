//! Divides the batch of a round (one attempt to store it) into *groups*, one for each write, and
//! returns the unwritten groups to the event loop if the round ends early.
//!
//! New messages form a single group. Records that have failed before can need smaller groups, and
//! so does a large batch if the sink has turned slow.
//! Messages are *postponed* if a transform has already produced a full batch of bytes: they are
//! checked only when all groups before them are written.

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};

use jetsink_delivery::Admitted;
use jetsink_disposition::{Destination, RetryHistory};
use jetsink_message::envelope::Identity;
use tokio::time::Instant;

use super::{Round, RoundPurpose};
use crate::output::admit::{Admission, CheckThreads};
use crate::queues::KeyOrder;
use crate::work::{PendingRetry, Work};
use crate::writer::WRITE_TIME_SLICE;

impl Round<'_> {
    /// Takes over the result of the checks, and divides the admitted records into groups.
    pub(super) fn queue(&mut self, mut admission: Admission) {
        self.outcome.skipped.append(&mut admission.skipped);
        self.postponed = admission.postponed;
        self.histories = admission.histories;
        self.claim_before_sending(&mut admission.records);
        if !admission.records.is_empty() {
            self.groups = split_into_writes(
                admission.records,
                &self.histories,
                self.outcome.purpose,
                self.executor.strict,
            );
        }
    }

    /// Takes the records of the next write, or returns `None` if the round has no more to write.
    /// Records that would overtake an older record of their key go back to the event loop, and
    /// with `delivery.strict` so does the rest of the batch.
    pub(super) async fn next_group(&mut self) -> Option<Vec<Admitted>> {
        loop {
            if self.key_order.is_some_and(KeyOrder::is_interrupted) {
                self.return_unwritten();
                return None;
            }
            if let Some(mut group) = self.groups.pop_front() {
                self.fit_to_sink_speed(&mut group);
                if let Some(key_order) = self.key_order {
                    let followers = key_order.take_overtaking(&mut group);
                    if self.executor.strict && !followers.is_empty() {
                        self.return_unwritten();
                    }
                    self.return_untried(followers.into_iter());
                }
                if !group.is_empty() {
                    return Some(group);
                }
            } else if self.postponed.is_empty() {
                return None;
            } else {
                let postponed = std::mem::take(&mut self.postponed);
                let admission = self
                    .executor
                    .checker
                    .admit(postponed, CheckThreads::One)
                    .await;
                self.queue(admission);
            }
        }
    }

    /// Leaves the part of a group that is too much for a slow sink to later writes. If a stop may
    /// write no more, it empties the group and returns all messages to the event loop.
    fn fit_to_sink_speed(&mut self, group: &mut Vec<Admitted>) {
        let writer = &self.executor.writer;
        let max_write = writer.max_write(Instant::now());
        if group.len() <= max_write || (max_write == 0 && !self.can_go_back(group)) {
            return;
        }
        self.groups.push_front(group.split_off(max_write));
        if group.is_empty() {
            writer.stop_deadline().end_writing();
            self.outcome.is_cut_short = true;
            self.return_unwritten();
        }
    }

    /// Returns whether the server would deliver all these records again. If not, even a stop that
    /// may write no more sends them.
    pub(super) fn can_go_back(&self, group: &[Admitted]) -> bool {
        let settler = &self.executor.settler;
        group
            .iter()
            .all(|record| settler.can_be_redelivered(&record.identity()))
    }

    /// Returns whether the round must end after the latest write. `has_failed` says that a record
    /// failed in that write, and `has_more` that records are postponed or were not reached.
    pub(super) fn must_end(&self, has_failed: bool, has_more: bool) -> bool {
        let outcome = &self.outcome;
        let seems_down = outcome.failed && (has_more || self.began.elapsed() > WRITE_TIME_SLICE);
        let is_decided = match outcome.purpose {
            RoundPurpose::Store | RoundPurpose::Retry => seems_down,
            RoundPurpose::Replay => seems_down || self.executor.writer.pacer().is_closed(),
            RoundPurpose::Trial => outcome.committed,
        };
        // Only the loop can wait for the requests in flight.
        is_decided
            || self.is_late
            || !outcome.in_flight.is_empty()
            || outcome.is_cut_short
            || outcome.hold.is_some()
            || (has_failed && self.executor.strict)
    }

    /// Returns all messages that this round has not written yet to the event loop.
    pub(super) fn return_unwritten(&mut self) {
        let unwritten = std::mem::take(&mut self.groups);
        self.return_untried(unwritten.into_iter().flatten());
        let postponed = std::mem::take(&mut self.postponed);
        if let Some(key_order) = self.key_order
            && !postponed.is_empty()
        {
            // Unchecked messages have no key to claim, so the other rounds must stop sending.
            key_order.interrupt();
        }
        self.return_postponed(postponed);
    }

    /// Returns postponed messages to the event loop. The checked messages claim their keys.
    pub(super) fn return_postponed(&mut self, mut postponed: Vec<Work>) {
        for work in &mut postponed {
            if let Work::Again(retry) = work {
                self.claim_key(&mut retry.record);
            }
        }
        self.outcome.retries.append(&mut postponed);
    }

    /// Returns records to the event loop without counting a failure, so they are due at once.
    pub(super) fn return_untried(&mut self, records: impl Iterator<Item = Admitted>) {
        let due = Instant::now();
        for mut record in records {
            self.claim_key(&mut record);
            let history = self
                .histories
                .get(&record.identity())
                .copied()
                .unwrap_or_default();
            self.outcome.retries.push(Work::from(PendingRetry {
                record,
                history,
                due,
            }));
        }
    }
}

/// Divides the records into groups. A record's history can limit the size of its group, or ask for
/// a group with only its own destination. A trial, which tests the sink, writes each record alone.
fn split_into_writes(
    mut records: Vec<Admitted>,
    histories: &HashMap<Identity, RetryHistory>,
    purpose: RoundPurpose,
    strict: bool,
) -> VecDeque<Vec<Admitted>> {
    if histories.is_empty() && purpose != RoundPurpose::Trial {
        return VecDeque::from([records]);
    }
    let separate_destination = |record: &Admitted| {
        let history = histories.get(&record.identity());
        let is_split = !strict && history.is_some_and(|history| history.is_split_by_destination);
        Some(record.destination())
            .filter(|destination| is_split && *destination != Destination::default())
    };
    if purpose != RoundPurpose::Trial {
        // The sort is stable, and the records that have waited go first.
        records.sort_by_cached_key(|record| Reverse(separate_destination(record)));
    }
    let mut groups: VecDeque<Vec<Admitted>> = VecDeque::new();
    let mut limit = 0;
    let mut destination = None;
    for record in records {
        let max_batch_size = match purpose {
            RoundPurpose::Store | RoundPurpose::Retry | RoundPurpose::Replay => histories
                .get(&record.identity())
                .map_or(usize::MAX, |history| history.max_batch_size),
            RoundPurpose::Trial => 1,
        };
        limit = limit.min(max_batch_size);
        let previous = std::mem::replace(&mut destination, separate_destination(&record));
        let has_room = |group: &&mut Vec<Admitted>| group.len() < limit && previous == destination;
        match groups.back_mut().filter(has_room) {
            Some(group) => group.push(record),
            None => {
                limit = max_batch_size;
                groups.push_back(vec![record]);
            }
        }
    }
    groups
}
