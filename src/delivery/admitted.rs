//! A delivery that passed the gate, and the proof that its record is stored.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jetsink_disposition::backpressure::Pacing;
use jetsink_disposition::{Destination, Fault, Refusal};
use jetsink_message::envelope::{Envelope, Headers, Identity, Incarnation};
use jetsink_message::record::{Content, Record};
use tokio::time::timeout;

use super::batch::{BatchOrder, FaultContext, Origin, Slot, WriteBatch, WriteReport};
use super::in_flight::InFlight;
use super::key_claim::{KeyClaim, WeakKeyClaim};
use super::ports::{Gate, Sink};
use super::received::Received;
use super::rejected::{Rejected, Rejection};
use super::settlement::{Handle, Settlement, SettlementKind};
use super::turn::Turn;

/// A delivery that passed the gate and can be written.
#[derive(Debug)]
#[must_use = "a delivery that is dropped comes back after the ack wait"]
pub struct Admitted {
    record: Box<Record>,
    /// What transform and encryption have replaced. No sink sees it, and a dead letter gets it
    /// back.
    original: Option<Box<Content>>,
    handle: Handle,
    warning: Option<Box<Rejection>>,
    /// The destination and the context of the last failed write. Boxed, since most records never
    /// fail.
    last_failure: Option<Box<(Destination, FaultContext)>>,
    /// Makes newer records of the same key wait for as long as this state lives.
    pub(super) key_claim: Option<KeyClaim>,
    /// Whether the delivery comes from [`Rejected::readmit`].
    pub(super) was_rejected: bool,
    /// Whether a write has failed with an unclear error, so that the destination may have the
    /// record.
    pub(super) had_unclear_try: bool,
}

impl Admitted {
    pub(super) fn new(
        mut record: Box<Record>,
        mut content: Option<Box<Content>>,
        handle: Handle,
        warning: Option<Box<Rejection>>,
    ) -> Self {
        if let Some(content) = &mut content {
            record.transform(content);
        }
        Self {
            record,
            original: content,
            handle,
            warning,
            last_failure: None,
            key_claim: None,
            was_rejected: false,
            had_unclear_try: false,
        }
    }

    /// The reason why the policy would reject the message, if it did not only warn.
    #[must_use]
    pub fn warning(&self) -> Option<&Rejection> {
        self.warning.as_deref()
    }

    /// What is known about the message, after the transform.
    #[must_use]
    pub const fn envelope(&self) -> &Envelope {
        self.record.envelope()
    }

    /// The message as the sink gets it.
    #[must_use]
    pub const fn record(&self) -> &Record {
        &self.record
    }

    /// The identity of the message.
    #[must_use]
    pub const fn identity(&self) -> Identity {
        self.handle.identity
    }

    /// The bytes that transform and encryption have made, which are in memory beside the original.
    pub fn added_bytes(&self) -> usize {
        let Some(original) = &self.original else {
            return 0;
        };
        let headers = original.headers.as_ref().map(|_| &self.record.headers);
        let payload = original.payload.as_ref().map(|_| &self.record.payload);
        headers.map_or(0, Headers::total_bytes) + payload.map_or(0, Bytes::len)
    }

    /// How many Protobuf fields the transform has left out.
    pub fn unknown_fields(&self) -> usize {
        self.original
            .as_ref()
            .map_or(0, |content| content.unknown_fields)
    }

    /// Encrypts a record in plain text that a reload has brought under a rule since it was
    /// admitted.
    pub fn encrypt(mut self, gate: &dyn Gate) -> Result<Self, Box<Rejected>> {
        if self.record.is_encrypted() {
            return Ok(self);
        }
        let mut content = match gate.encrypt(&self.record) {
            Ok(Some(content)) if content.is_encrypted => content,
            Ok(_) => return Ok(self),
            Err(rejection) => return Err(Box::new(self.reject(*rejection))),
        };
        self.record.transform(&mut content);
        let original = self.original.get_or_insert_default();
        original.headers = original.headers.take().or(content.headers);
        original.payload = original.payload.take().or(content.payload);
        Ok(self)
    }

    /// Claims the record's [key](Sink::order_key) until the record is stored, dead-lettered or
    /// given back. Returns an observer of the claim.
    pub fn claim_key(&mut self, key: u64) -> WeakKeyClaim {
        self.key_claim
            .get_or_insert_with(|| KeyClaim::new(key))
            .downgrade()
    }

    /// Ends the [claim](Self::claim_key), so that newer records of the key can pass.
    pub fn release_key(&mut self) {
        self.key_claim = None;
    }

    /// A guard that prolongs the [claim](Self::claim_key) beyond the life of the record.
    pub fn claim_guard(&self) -> Option<KeyClaim> {
        self.key_claim.clone()
    }

    /// Returns the hash of the key that the record has [claimed](Self::claim_key), if any.
    pub fn claimed_key(&self) -> Option<u64> {
        self.key_claim.as_ref().map(KeyClaim::key_hash)
    }

    /// Notes that a write of an earlier delivery has failed with an unclear error.
    pub const fn note_unclear_try(&mut self) {
        self.had_unclear_try = true;
    }

    /// Where the last failed write sent the record.
    pub fn destination(&self) -> Destination {
        self.last_failure
            .as_ref()
            .map(|failure| failure.0)
            .unwrap_or_default()
    }

    /// Whether no other record had a part in the last failure.
    pub fn failed_individually(&self) -> bool {
        self.last_failure
            .as_ref()
            .is_some_and(|failure| failure.1.is_individual)
    }

    /// Where the failure of the last write came from.
    pub fn failure_origin(&self) -> Origin {
        self.last_failure
            .as_ref()
            .map(|failure| failure.1.origin)
            .unwrap_or_default()
    }

    /// Takes the response to the last write as proof, if it said that the record's delete has
    /// nothing to delete.
    ///
    /// # Errors
    /// Returns the record if its last write had another response.
    pub fn accept_absence(self) -> Result<Committed, Box<Self>> {
        if matches!(self.failure_origin(), Origin::Absent(_)) {
            Ok(Committed::remembered(self.handle))
        } else {
            Err(Box::new(self))
        }
    }

    /// Asks the sink whether it has the record although its writes failed: the response to one of
    /// them can have been lost.
    pub async fn recall(self, sink: &dyn Sink, deadline: Duration) -> LookupResult {
        match timeout(deadline, sink.memory().remembers(self.handle.identity)).await {
            Ok(Some(true)) => LookupResult::Stored(Committed::remembered(self.handle)),
            Ok(Some(false)) => LookupResult::Absent(self),
            Ok(None) | Err(_) => LookupResult::NoResponse(self),
        }
    }

    /// Rejects the record: the sink refused it, or its attempts are used up. The dead letter has
    /// the original message, so that a redrive runs the transform again.
    pub fn reject(self, mut rejection: Rejection) -> Rejected {
        rejection.quote = rejection
            .quote
            .or_else(|| self.last_failure.and_then(|failure| failure.1.quote));
        let mut envelope = self.record.into_envelope();
        if let Some(mut original) = self.original {
            original.swap(&mut envelope);
        }
        let mut rejected = Rejected::new(envelope, self.handle, rejection);
        rejected.key_claim = self.key_claim;
        rejected.is_repeat = self.was_rejected;
        rejected.had_unclear_try = self.had_unclear_try;
        rejected
    }

    /// Rejects a record that the sink refused.
    pub fn refuse(self, refusal: Refusal) -> Rejected {
        self.reject(Rejection::of_refusal(refusal))
    }

    /// Gives the delivery back for redelivery after `delay`.
    pub fn release(self, delay: Option<Duration>) -> Settlement {
        self.handle.settle(SettlementKind::Nak { delay })
    }
}

/// What the sink says about a record whose writes failed.
#[derive(Debug)]
pub enum LookupResult {
    Stored(Committed),
    Absent(Admitted),
    NoResponse(Admitted),
}

/// A delivery whose record the sink has stored.
#[derive(Debug)]
#[must_use = "an unacknowledged delivery comes back after the ack wait"]
pub struct Committed {
    handle: Handle,
    /// Where the write stored the record.
    destination: Destination,
    /// Whether this was the message's first delivery. The write of a redelivered message can be a
    /// replay that proves nothing about the destination.
    is_first_delivery: bool,
}

impl Committed {
    /// Only the two `recall` methods, `accept_absence` and `RecentCommits` call this, after the sink
    /// has answered that the record's work is done.
    pub(super) const fn remembered(handle: Handle) -> Self {
        Self {
            handle,
            destination: Destination::UNNAMED,
            is_first_delivery: false,
        }
    }

    /// Where the write stored the record, unless the message was delivered before.
    pub fn first_delivery_destination(&self) -> Option<Destination> {
        self.is_first_delivery.then_some(self.destination)
    }

    /// Where the write stored the record.
    pub const fn destination(&self) -> Destination {
        self.destination
    }

    /// Acknowledges the message.
    pub fn acknowledge(self) -> Settlement {
        self.handle.settle(SettlementKind::Ack)
    }

    /// The identity of the message.
    #[must_use]
    pub const fn identity(&self) -> Identity {
        self.handle.identity
    }

    pub(super) const fn incarnation(&self) -> Incarnation {
        self.handle.incarnation
    }

    /// A proof that the message is stored. Later deliveries of the same message can use it.
    #[must_use]
    pub const fn proof(&self) -> CommitProof {
        CommitProof {
            identity: self.handle.identity,
        }
    }
}

/// Proves that the sink has stored one message. Only a [`Committed`] delivery of this message makes
/// it.
#[derive(Debug)]
pub struct CommitProof {
    identity: Identity,
}

impl CommitProof {
    /// Uses the commit for another delivery of the same message.
    ///
    /// # Errors
    /// Returns `other`, if it is a delivery of another message.
    pub fn share(&self, other: Received) -> Result<Committed, Box<Received>> {
        if other.identity() == self.identity {
            Ok(Committed {
                handle: other.into_handle(),
                destination: Destination::UNNAMED,
                is_first_delivery: false,
            })
        } else {
            Err(Box::new(other))
        }
    }

    /// The message.
    #[must_use]
    pub const fn identity(&self) -> Identity {
        self.identity
    }
}

/// The result of a write. Every delivery is in exactly one of the two lists.
#[derive(Debug)]
pub struct WriteOutcome {
    /// The deliveries whose records are stored.
    pub committed: Vec<Committed>,
    /// The records that failed, each with its fault. A record without a response has a transient
    /// fault.
    pub failed: Vec<(Admitted, Fault)>,
}

impl WriteOutcome {
    /// Call this only right after the sink has reported the record as stored.
    pub(super) fn add_committed(&mut self, record: Admitted, destination: Destination) {
        if let Some(claim) = &record.key_claim {
            claim.note_stored();
        }
        self.committed.push(Committed {
            is_first_delivery: record.envelope().delivery_count <= 1,
            handle: record.handle,
            destination,
        });
    }

    pub(super) fn add_failed(
        &mut self,
        mut record: Admitted,
        destination: Destination,
        fault: Fault,
        context: FaultContext,
    ) {
        // Even with a requested delay, a transient fault leaves the outcome open.
        record.had_unclear_try |= matches!(fault, Fault::Transient { .. });
        match &mut record.last_failure {
            // The record was not sent, so the explanation of its last failure still holds.
            Some(last) if fault == Fault::Deferred => {
                last.0 = last.0.max(destination);
                last.1.origin = context.origin;
            }
            last => *last = Some(Box::new((destination, context))),
        }
        self.failed.push((record, fault));
    }
}

/// Writes the deliveries as one batch, and matches the report of the sink to them by index.
///
/// The sink awaits `turn` before it stores anything. So it can encode a batch while an earlier one
/// is synced. `deadline` is for each request of the sink, or for the whole write if the sink sets
/// no deadlines itself. If it passes, the result is unknown, and the records are written again.
pub async fn write(
    records: Vec<Admitted>,
    sink: &dyn Sink,
    turn: Turn,
    deadline: Duration,
    order: BatchOrder,
) -> WriteOutcome {
    let pacing = Arc::new(Pacing::standalone(deadline));
    let end = async { Fault::aborted(&pacing.write_deadline(pacing.request_timeout).await) };
    let (outcome, _none_in_flight) =
        write_paced(records, sink, turn, end, order, Arc::clone(&pacing)).await;
    outcome
}

/// Writes the records under the limits of `pacing`, until the future `end` aborts the write with a
/// fault for all records. Also returns the records whose requests outlast the write, if `pacing`
/// allows that.
pub async fn write_paced(
    records: Vec<Admitted>,
    sink: &dyn Sink,
    turn: Turn,
    end: impl Future<Output = Fault> + Send,
    order: BatchOrder,
    pacing: Arc<Pacing>,
) -> (WriteOutcome, Vec<InFlight>) {
    let batch = WriteBatch::new(records, order, pacing);
    let mut report = tokio::select! {
        biased;
        // After a freeze both are ready, and the sink must send nothing more.
        fault = end => WriteReport::all(&batch, &fault),
        report = sink.write(&batch, turn) => report,
    };
    let (mut in_flight, request_numbers) = report.take_in_flight();
    let slots = report.into_slots(batch.len());
    let mut outcome = WriteOutcome {
        committed: Vec::with_capacity(batch.len()),
        failed: Vec::new(),
    };
    let results = batch.into_records().into_iter().zip(slots);
    for (index, (record, (slot, destination))) in results.enumerate() {
        let Slot::Failed(failure) = slot else {
            outcome.add_committed(record, destination);
            continue;
        };
        match request_numbers
            .get(&index)
            .and_then(|number| in_flight.get_mut(*number))
        {
            Some(request) => request.records.push(record),
            None => outcome.add_failed(record, destination, failure.0, failure.1),
        }
    }
    (outcome, in_flight)
}
