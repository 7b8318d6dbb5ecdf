//! The queues of messages that wait to be written. New messages wait in the lanes, in order. Failed
//! records wait outside of the lanes, so that newer messages can pass, unless `delivery.strict` is
//! set.

mod claims;
mod key_order;
mod lanes;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use jetsink_delivery::{Admitted, Received, SinkLimits};
use jetsink_disposition::{Absence, Awaits, Destination, RetryCause};
use tokio::time::Instant;

use self::key_order::Followers;
pub(super) use self::key_order::{KeyOrder, OrderingRule};
use self::lanes::Lanes;
pub(super) use self::lanes::{FirstTry, LaneEnd, MIN_BATCH_INTERVAL, ReadyBatch};
use crate::delivery_count::suspect_from;
use crate::settings::DeliverySettings;
use crate::work::{PendingRetry, Work};

/// Each waiting message is in one of these queues.
#[derive(Debug)]
pub(super) struct Queues {
    /// Messages that are written in their order.
    pub(super) lanes: Lanes,
    /// Records that failed and wait for their next try, out of order.
    pub(super) retries: Vec<PendingRetry>,
    /// Records that wait until their destination stores something again. No list is empty.
    pub(super) backlogs: BTreeMap<Destination, Vec<PendingRetry>>,
    /// Records that wait for an older record of their key. With `delivery.strict`, they wait in
    /// their lane instead.
    pub(super) followers: Followers,
    /// Deletes that have not found their documents, and wait for evidence that this is true.
    pub(super) doubted_deletes: Vec<PendingRetry>,
    /// The keys that unstored records have claimed, so that newer records cannot overtake them.
    /// `None` unless each key keeps its order.
    pub(super) key_order: Option<Arc<KeyOrder>>,
    /// Messages that were delivered so often that they may crash the process. Each is written
    /// alone.
    pub(super) suspects: VecDeque<Received>,
    /// The delivery count from which a message is a suspect.
    pub(super) suspect_from: u64,
    /// `delivery.strict`: failed records keep their position in their lane.
    strict: bool,
    /// No message overtakes a suspect. Those behind it are written alone too.
    pub(super) keeps_suspects_in_order: bool,
}

impl Queues {
    pub(super) fn new(
        settings: &DeliverySettings,
        limits: SinkLimits,
        key_order: Option<Arc<KeyOrder>>,
    ) -> Self {
        Self {
            lanes: Lanes::new(settings, limits, key_order.as_ref()),
            retries: Vec::new(),
            backlogs: BTreeMap::new(),
            followers: Followers::new(),
            doubted_deletes: Vec::new(),
            key_order,
            suspects: VecDeque::new(),
            suspect_from: suspect_from(settings.crash_limit),
            strict: settings.strict,
            keeps_suspects_in_order: false,
        }
    }

    /// Returns whether no record may overtake a failed record of its key.
    pub(super) fn keeps_key_order(&self) -> bool {
        self.key_order
            .as_ref()
            .is_some_and(|order| order.survives_failures())
    }

    /// Appends a new delivery.
    pub(super) fn push(&mut self, received: Received, now: Instant) {
        if self.is_written_alone(&received) {
            self.suspects.push_back(received);
        } else {
            self.lanes.push(received, now);
        }
    }

    fn is_written_alone(&self, received: &Received) -> bool {
        let is_older = |suspect: &Received| suspect.identity() < received.identity();
        received.counted_deliveries() >= self.suspect_from
            || (self.keeps_suspects_in_order && self.suspects.front().is_some_and(is_older))
    }

    /// Takes messages back that must be tried again, or that could not be given back.
    pub(super) fn put_back(&mut self, work: Vec<Work>) {
        let mut for_lanes = Vec::new();
        for message in work {
            match message {
                Work::New(received) if self.is_written_alone(&received) => {
                    self.suspects.push_back(received);
                }
                Work::Again(retry)
                    if matches!(retry.history.absence, Some(Absence::Doubted(_))) =>
                {
                    self.doubted_deletes.push(*retry);
                }
                Work::Again(retry) if !self.strict && self.waits_for_key(&retry) => {
                    self.followers.insert(retry.record.identity(), *retry);
                }
                Work::Again(retry) if retry.history.awaits == Awaits::Destination => {
                    let backlog = self.backlogs.entry(retry.record.destination());
                    backlog.or_default().push(*retry);
                }
                Work::Again(retry) if !self.strict && retry.history.last.is_some() => {
                    self.retries.push(*retry);
                }
                message @ (Work::New(_) | Work::Again(_)) => for_lanes.push(message),
            }
        }
        self.lanes.put_first(for_lanes, Instant::now());
    }

    /// Returns whether the record belongs in `followers`. That includes every untried record with a
    /// claim, because `release_followers` returns such records to their lane in the right order.
    fn waits_for_key(&self, retry: &PendingRetry) -> bool {
        self.key_order.as_ref().is_some_and(|key_order| {
            let is_untried = retry.history.last.is_none() && retry.record.claimed_key().is_some();
            is_untried || key_order.is_follower(&retry.record)
        })
    }

    /// Requeues the followers that no longer wait for an older record.
    pub(super) fn release_followers(&mut self, now: Instant) {
        let Some(key_order) = &self.key_order else {
            return;
        };
        let released = key_order.take_unblocked_followers(&mut self.followers);
        let (untried, failed): (Vec<_>, Vec<_>) = released
            .into_iter()
            .partition(|retry| retry.history.last.is_none());
        self.lanes
            .put_first(untried.into_iter().map(Work::from).collect(), now);
        self.put_back(failed.into_iter().map(Work::from).collect());
    }

    /// Takes the next `count` messages that must not overtake this record.
    pub(super) fn take_behind(&mut self, record: &Admitted, count: usize) -> Vec<Work> {
        match &self.key_order {
            Some(key_order) if !self.strict => {
                let next = key_order.take_next_followers(record, &mut self.followers, count);
                next.into_iter().map(Work::from).collect()
            }
            Some(_) | None => self.lanes.take_first(&record.envelope().subject, count),
        }
    }

    /// Takes the `wanted` messages from all queues.
    pub(super) fn take_if(&mut self, wanted: impl Fn(&Work) -> bool) -> Vec<Work> {
        let mut taken = self.lanes.take_if(&wanted);
        let mut failed = self.take_failed_if(|_| true);
        failed.extend(std::mem::take(&mut self.followers).into_values());
        failed.append(&mut self.doubted_deletes);
        let new = self.suspects.drain(..).map(Work::New);
        let others = new.chain(failed.into_iter().map(Work::from));
        let (others, remaining): (Vec<_>, Vec<_>) = others.partition(wanted);
        taken.extend(others);
        self.put_back(remaining);
        taken
    }

    /// Takes the failed records with these stream sequences. A record that has not failed stays, so
    /// an outdated entry in `delivery.dead_letter_sequences` does no harm to a recreated stream.
    pub(super) fn take_failed_by_sequence(&mut self, sequences: &[u64]) -> Vec<PendingRetry> {
        let is_listed = |retry: &PendingRetry| {
            retry.history.last.is_some() && sequences.contains(&retry.record.identity().sequence)
        };
        if sequences.is_empty() || !self.pending_retries().any(is_listed) {
            return Vec::new();
        }
        let from_lanes = self
            .lanes
            .take_if(|work| work.as_retry().is_some_and(is_listed));
        let from_lanes = from_lanes.into_iter().filter_map(Work::into_retry);
        from_lanes.chain(self.take_failed_if(is_listed)).collect()
    }

    /// Returns the failed records in the retries and the backlogs.
    pub(super) fn failed(&self) -> impl Iterator<Item = &PendingRetry> {
        self.retries.iter().chain(self.backlogs.values().flatten())
    }

    /// Takes the `wanted` records from the retries and the backlogs.
    pub(super) fn take_failed_if(
        &mut self,
        wanted: impl Fn(&PendingRetry) -> bool,
    ) -> Vec<PendingRetry> {
        let mut taken = Vec::new();
        for records in [&mut self.retries]
            .into_iter()
            .chain(self.backlogs.values_mut())
        {
            taken.extend(records.extract_if(.., |retry| wanted(retry)));
        }
        self.drop_empty_backlogs();
        taken
    }

    /// Takes the oldest `count` of the `wanted` records from the retries and the backlogs.
    pub(super) fn take_oldest_failed(
        &mut self,
        count: usize,
        wanted: impl Fn(&PendingRetry) -> bool,
    ) -> Vec<PendingRetry> {
        let candidates = self.failed().filter(|retry| wanted(retry));
        let mut identities: Vec<_> = candidates.map(|retry| retry.record.identity()).collect();
        identities.sort_unstable();
        identities.truncate(count);
        let Some(newest) = identities.pop() else {
            return Vec::new();
        };
        self.take_failed_if(|retry| retry.record.identity() <= newest && wanted(retry))
    }

    pub(super) fn drop_empty_backlogs(&mut self) {
        self.backlogs.retain(|_, records| !records.is_empty());
    }

    pub(super) fn has_failed(&self) -> bool {
        !self.retries.is_empty() || !self.backlogs.is_empty()
    }

    /// The records that have been in a round before.
    pub(super) fn pending_retries(&self) -> impl Iterator<Item = &PendingRetry> {
        self.failed()
            .chain(self.followers.values())
            .chain(&self.doubted_deletes)
            .chain(self.lanes.pending_retries())
    }

    /// Returns whether a record has failed for a cause that concerns more than its partition.
    pub(super) fn has_sink_wide_failure(&self) -> bool {
        let mut causes = self
            .pending_retries()
            .filter_map(|retry| retry.history.cause());
        causes.any(|cause| cause != RetryCause::PartitionDown)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lanes.is_empty()
            && !self.has_failed()
            && self.followers.is_empty()
            && self.doubted_deletes.is_empty()
            && self.suspects.is_empty()
    }
}
