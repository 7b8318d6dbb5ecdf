//! The batch that a sink gets, and the report that the sink returns.

use std::collections::BTreeMap;
use std::sync::Arc;

use jetsink_disposition::backpressure::{DeferReason, Pacing};
use jetsink_disposition::{Destination, Fault, Quote, Refusal};
use jetsink_message::record::Record;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::admitted::Admitted;
use super::in_flight::{InFlight, LateResult};

/// The records of one write. A sink can read them, but cannot settle the messages.
#[derive(Debug)]
pub struct WriteBatch {
    records: Vec<Admitted>,
    order: BatchOrder,
    pacing: Arc<Pacing>,
}

/// How a sink must store the records of one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchOrder {
    /// In any order (`delivery.order = "any"`).
    Any,
    /// In their order.
    Kept,
    /// In their order, and none while an earlier one is neither stored nor refused
    /// (`delivery.strict`).
    Strict,
}

impl WriteBatch {
    pub(super) const fn new(
        records: Vec<Admitted>,
        order: BatchOrder,
        pacing: Arc<Pacing>,
    ) -> Self {
        Self {
            records,
            order,
            pacing,
        }
    }

    /// The conditions for the requests of this write.
    pub fn pacing(&self) -> &Pacing {
        &self.pacing
    }

    /// Whether the sink must store the records in their order.
    #[must_use]
    pub fn keeps_order(&self) -> bool {
        self.order != BatchOrder::Any
    }

    /// Whether the sink must store no record while an earlier one of the batch is neither stored
    /// nor refused (`delivery.strict`).
    #[must_use]
    pub fn stops_at_first_failure(&self) -> bool {
        self.order == BatchOrder::Strict
    }

    /// Whether the runner keeps the order of each [key](super::Sink::order_key) across writes.
    pub fn keeps_key_order(&self) -> bool {
        self.pacing.isolation.keeps_key_order
    }

    /// The records in order.
    pub fn records(&self) -> impl ExactSizeIterator<Item = &Record> {
        self.records.iter().map(Admitted::record)
    }

    /// The envelopes of the records, in order.
    pub fn envelopes(&self) -> impl ExactSizeIterator<Item = &jetsink_message::envelope::Envelope> {
        self.records().map(Record::envelope)
    }

    /// How many records there are.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.records.len()
    }

    pub(super) fn into_records(self) -> Vec<Admitted> {
        self.records
    }
}

/// What the sink reports about one record.
#[derive(Clone, Debug)]
pub(super) enum Slot {
    Committed,
    /// Boxed, since a report has a slot for each record and failures are rare.
    Failed(Box<(Fault, FaultContext)>),
}

impl Slot {
    fn failed(fault: Fault, context: FaultContext) -> Self {
        Self::Failed(Box::new((fault, context)))
    }
}

/// What a sink knows about a failure besides its fault.
#[derive(Clone, Debug, Default)]
pub struct FaultContext {
    /// The failure is of this record alone, and not one that it shares with others of its batch.
    pub is_individual: bool,
    pub quote: Option<Quote>,
    pub origin: Origin,
}

/// Where a failure comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// The destination, or the lack of its response.
    #[default]
    Response,
    /// A lock that one or more records of the request need.
    Lock,
    /// The record cannot be encoded, whatever the state of the destination.
    Encoding,
    /// The record only changes a row that the destination lacks. No repair of the destination helps,
    /// but a later record can bring that row.
    MissingRow,
    /// The record is a delete, and its document was not found. A gateway without a route says so too.
    Absent(NewerWrites),
    /// The record was not sent, and must wait.
    HeldBack(DeferReason),
}

/// What a newer message of its key means for a delete that is not done yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewerWrites {
    /// It replaces the whole document, as PUT does, so the delete is needless.
    Replace,
    /// It can keep parts of the old document, so it waits for the delete.
    Merge,
}

impl From<Origin> for FaultContext {
    fn from(origin: Origin) -> Self {
        Self {
            origin,
            ..Self::default()
        }
    }
}

/// What a sink reports about each record of a batch. Each record begins as *transient*. So jetsink
/// writes a record again if the sink forgets to report it.
#[derive(Debug)]
#[must_use]
pub struct WriteReport {
    /// The result of each record, by its index. `None` until the sink reports it.
    slots: Vec<Option<Slot>>,
    /// The destination of each record. Empty if the sink has a single destination.
    destinations: Vec<Destination>,
    /// The requests that outlast the write, each with the ascending indexes of its records.
    in_flight: Vec<(Vec<usize>, AbortOnDropHandle<Vec<LateResult>>)>,
}

impl WriteReport {
    /// A report in which no record is stored yet.
    pub fn new(batch: &WriteBatch) -> Self {
        Self {
            slots: vec![None; batch.len()],
            destinations: Vec::new(),
            in_flight: Vec::new(),
        }
    }

    /// All records failed with the same fault.
    pub fn all(batch: &WriteBatch, fault: &Fault) -> Self {
        let slot = Slot::failed(fault.clone(), FaultContext::default());
        Self {
            slots: vec![Some(slot); batch.len()],
            destinations: Vec::new(),
            in_flight: Vec::new(),
        }
    }

    /// Reports record `index` as stored: a power cut now would not lose it.
    pub fn commit(&mut self, index: usize) {
        self.set(index, Slot::Committed);
    }

    /// Record `index` failed, perhaps because of another record. jetsink writes it in smaller
    /// batches to find out.
    pub fn fail(&mut self, index: usize, fault: Fault) {
        self.set(index, Slot::failed(fault, FaultContext::default()));
    }

    /// Record `index` failed, and the other records of the batch had no part in that: it had its
    /// own request or its own result. `quote`: how the destination explains it.
    pub fn fail_individually(&mut self, index: usize, fault: Fault, quote: Option<Quote>) {
        self.set(
            index,
            Slot::failed(
                fault,
                FaultContext {
                    is_individual: true,
                    quote,
                    origin: Origin::Response,
                },
            ),
        );
    }

    /// Says where record `index` goes, if the sink has several destinations that can fail
    /// separately.
    pub fn set_destination(&mut self, index: usize, destination: Destination) {
        if destination != Destination::default() {
            self.destinations
                .resize(self.slots.len(), Destination::default());
        }
        if let Some(entry) = self.destinations.get_mut(index) {
            *entry = destination;
        }
    }

    /// What [`set_destination`](Self::set_destination) has said about record `index`.
    pub fn destination(&self, index: usize) -> Destination {
        self.destinations.get(index).copied().unwrap_or_default()
    }

    /// Whether the sink has reported that record `index` is not stored.
    pub fn has_failed(&self, index: usize) -> bool {
        matches!(self.slots.get(index), Some(Some(Slot::Failed(_))))
    }

    /// As [`refuse`](Self::refuse), for a record that cannot be encoded.
    pub fn refuse_unsent(&mut self, index: usize, refusal: Refusal) {
        self.fail_in(index, Fault::Refused(refusal), Origin::Encoding.into());
    }

    /// Record `index` is not stored.
    pub fn fail_in(&mut self, index: usize, fault: Fault, context: FaultContext) {
        self.set(index, Slot::failed(fault, context));
    }

    /// The result of record `index` will be that of this task.
    pub fn leave_in_flight(
        &mut self,
        indexes: &[usize],
        request: AbortOnDropHandle<Vec<LateResult>>,
    ) {
        self.in_flight.push((indexes.to_vec(), request));
    }

    /// Takes the requests that outlast the write, still without their records. Also returns the
    /// number of the request for each index in the batch.
    pub(super) fn take_in_flight(&mut self) -> (Vec<InFlight>, BTreeMap<usize, usize>) {
        let mut in_flight = std::mem::take(&mut self.in_flight);
        in_flight.sort_unstable_by_key(|(indexes, _)| indexes.first().copied());
        let mut requests = Vec::new();
        let mut numbers = BTreeMap::new();
        for (indexes, request) in in_flight {
            let destination = indexes.first().map(|index| self.destination(*index));
            numbers.extend(indexes.into_iter().map(|index| (index, requests.len())));
            requests.push(InFlight {
                records: Vec::new(),
                destination: destination.unwrap_or_default(),
                write_began: Instant::now(),
                request,
            });
        }
        (requests, numbers)
    }

    fn set(&mut self, index: usize, slot: Slot) {
        if let Some(entry) = self.slots.get_mut(index) {
            *entry = Some(slot);
        }
    }

    /// The results and destinations of exactly `length` records.
    pub(super) fn into_slots(self, length: usize) -> impl Iterator<Item = (Slot, Destination)> {
        let missing = || {
            Slot::failed(
                Fault::transient("the sink gave no result for this record"),
                FaultContext::default(),
            )
        };
        let slots = self
            .slots
            .into_iter()
            .chain(std::iter::repeat(None))
            .take(length);
        let destinations = self
            .destinations
            .into_iter()
            .chain(std::iter::repeat(Destination::default()));
        slots
            .map(move |slot| slot.unwrap_or_else(missing))
            .zip(destinations)
    }
}
