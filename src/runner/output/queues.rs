//! The messages that wait for a round.

use std::collections::VecDeque;

use tokio::time::Instant;

use super::lanes::Lanes;
use crate::delivery::{Received, SinkLimits};
use crate::runner::attempts::Cause;
use crate::runner::delivery_count::suspect_from;
use crate::runner::settings::DeliverySettings;
use crate::runner::work::{Tried, Work};

/// Each waiting message is in one of three queues.
#[derive(Debug)]
pub(super) struct Queues {
    /// Messages that are written in their order.
    pub(super) lanes: Lanes,
    /// Records that failed and wait for their next try, out of order.
    pub(super) retries: Vec<Tried>,
    /// Messages that were delivered so often that each is written alone.
    pub(super) suspects: VecDeque<Received>,
    /// The delivery count from which a message is a suspect.
    pub(super) suspect_from: u64,
    /// `delivery.strict`: failed records keep their position in their lane.
    strict: bool,
    /// No message overtakes a suspect. Those behind it are written alone too.
    pub(super) keeps_suspects_in_order: bool,
}

impl Queues {
    pub(super) fn new(settings: &DeliverySettings, limits: SinkLimits) -> Self {
        Self {
            lanes: Lanes::new(settings, limits),
            retries: Vec::new(),
            suspects: VecDeque::new(),
            suspect_from: suspect_from(settings.crash_limit),
            strict: settings.strict,
            keeps_suspects_in_order: false,
        }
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
        received.envelope().delivery_count >= self.suspect_from
            || (self.keeps_suspects_in_order && self.suspects.front().is_some_and(is_older))
    }

    /// Takes messages back that must be tried again, or that could not be given back.
    pub(super) fn put_back(&mut self, work: Vec<Work>) {
        let mut first = Vec::new();
        for message in work {
            match message {
                Work::New(received) if self.is_written_alone(&received) => {
                    self.suspects.push_back(received);
                }
                Work::Again(tried) if !self.strict && tried.history.failures > 0 => {
                    self.retries.push(tried);
                }
                message @ (Work::New(_) | Work::Again(_)) => first.push(message),
            }
        }
        self.lanes.put_first(first, Instant::now());
    }

    /// Takes the `wanted` messages from all queues.
    pub(super) fn take_if(&mut self, wanted: impl Fn(&Work) -> bool) -> Vec<Work> {
        let mut taken = self.lanes.take_if(&wanted);
        let new = self.suspects.drain(..).map(Work::New);
        let others = new.chain(self.retries.drain(..).map(Work::Again));
        let (others, rest): (Vec<_>, Vec<_>) = others.partition(wanted);
        taken.extend(others);
        self.put_back(rest);
        taken
    }

    /// Takes the failed records with these stream sequences. Others are left alone, so a forgotten
    /// entry does no harm when a new stream uses its sequence again.
    pub(super) fn take_failed(&mut self, sequences: &[u64]) -> Vec<Tried> {
        let is_listed = |tried: &Tried| {
            tried.history.failures > 0 && sequences.contains(&tried.record.identity().sequence)
        };
        if sequences.is_empty() || !self.tried().any(is_listed) {
            return Vec::new();
        }
        let of_lanes = self
            .lanes
            .take_if(|work| work.tried().is_some_and(is_listed));
        let of_lanes = of_lanes.into_iter().filter_map(Work::into_tried);
        let of_retries = self.retries.extract_if(.., |tried| is_listed(tried));
        of_lanes.chain(of_retries).collect()
    }

    /// The records that have been in a round before.
    pub(super) fn tried(&self) -> impl Iterator<Item = &Tried> {
        self.retries.iter().chain(self.lanes.tried())
    }

    /// Whether a record has failed for a cause that concerns more than its partition.
    pub(super) fn has_failed_record(&self) -> bool {
        let mut causes = self.tried().filter_map(|tried| tried.history.cause());
        causes.any(|cause| cause != Cause::PartitionDown)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lanes.is_empty() && self.retries.is_empty() && self.suspects.is_empty()
    }
}
