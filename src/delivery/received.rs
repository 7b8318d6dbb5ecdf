//! A delivery as it arrived.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use jetsink_message::envelope::{Envelope, Identity, Incarnation, Origin};
use jetsink_message::record::Record;

use super::admitted::{Admitted, Committed};
use super::ports::{ConsumerWatch, Effect, Gate, Sink, Verdict};
use super::rejected::{Rejected, Rejection};
use super::settlement::{Handle, Lease, Settlement, SettlementKind};
use super::skipped::Skipped;

/// A delivery that has not been checked yet.
#[derive(Debug)]
#[must_use = "a delivery that is dropped comes back after the ack wait"]
pub struct Received {
    /// The message. It is boxed because jetsink moves each message many times, and a pointer moves
    /// faster.
    record: Box<Record>,
    handle: Handle,
    /// The reason, if it is already known that the message can only be dead-lettered.
    verdict: Option<Box<Rejection>>,
    /// How many of its deliveries came before a clean stop.
    excused_deliveries: u64,
    /// It is a redriven copy, and the durable gets its original too.
    is_repeat: bool,
}

impl Received {
    /// Only a source makes deliveries: `nats/pulls/arrivals.rs` and `nats/streams/replay.rs`.
    /// `tests/tidy/` fails on any other caller in `src/`.
    pub fn new(envelope: Envelope, reply: Bytes, incarnation: Incarnation) -> Self {
        let identity = envelope.identity();
        Self {
            record: Box::new(Record::new(envelope)),
            handle: Handle {
                reply,
                identity,
                incarnation,
            },
            verdict: None,
            excused_deliveries: 0,
            is_repeat: false,
        }
    }

    /// A message that can only be dead-lettered: no client can receive it, the server has given up
    /// on it, or it is too large for a pull. `reply` can be empty if it could not be rebuilt; then
    /// the message cannot be settled. `tests/tidy/` lists the callers.
    pub fn doomed(
        envelope: Envelope,
        reply: Bytes,
        incarnation: Incarnation,
        verdict: Rejection,
    ) -> Self {
        Self {
            verdict: Some(Box::new(verdict)),
            ..Self::new(envelope, reply, incarnation)
        }
    }

    /// What is known about the message.
    #[must_use]
    pub const fn envelope(&self) -> &Envelope {
        self.record.envelope()
    }

    /// The message with its parsed payload, which the checks use too.
    #[must_use]
    pub const fn record(&self) -> &Record {
        &self.record
    }

    /// The identity of the message.
    #[must_use]
    pub const fn identity(&self) -> Identity {
        self.handle.identity
    }

    /// The deliveries that count towards `delivery.crash_limit`, this one included.
    pub fn counted_deliveries(&self) -> u64 {
        let deliveries = self.envelope().delivery_count;
        deliveries.saturating_sub(self.excused_deliveries).max(1)
    }

    pub const fn excuse(&mut self, deliveries: u64) {
        self.excused_deliveries = deliveries;
    }

    /// The right to extend the ack wait of this delivery.
    #[must_use]
    pub fn lease(&self) -> Lease {
        self.handle.lease()
    }

    /// Why the message can only be dead-lettered; `None` for an ordinary delivery.
    #[must_use]
    pub fn verdict(&self) -> Option<&Rejection> {
        self.verdict.as_deref()
    }

    /// Rejects a message that can only be dead-lettered, without a check or a write.
    ///
    /// # Errors
    /// The delivery itself, when it is an ordinary one.
    pub fn into_rejected(mut self) -> Result<Rejected, Box<Self>> {
        match self.verdict.take() {
            Some(verdict) => Ok(self.reject_unread(*verdict)),
            None => Err(Box::new(self)),
        }
    }

    /// Asks which of the `deliveries` only repeat an original, so that [`screen`](Self::screen) skips them.
    pub async fn find_repeats(
        deliveries: impl Iterator<Item = &mut Self> + Send,
        watch: &dyn ConsumerWatch,
    ) {
        let is_copy = |delivery: &&mut Self| {
            let Envelope {
                headers, source, ..
            } = delivery.envelope();
            delivery.verdict.is_none() && Origin::of_redriven(headers, &source.stream).is_some()
        };
        let copies = Vec::from_iter(deliveries.filter(is_copy));
        if copies.is_empty() {
            return;
        }
        let envelopes = copies.iter().map(|copy| copy.envelope().clone());
        let repeats = BTreeSet::from_iter(watch.repeats(envelopes.collect()).await);
        for copy in copies {
            copy.is_repeat = repeats.contains(&copy.identity());
        }
    }

    /// Runs the checks and the transform.
    pub fn screen(mut self, gate: &dyn Gate) -> Screened {
        if let Some(verdict) = self.verdict.take() {
            return Screened::Rejected(Box::new(self.reject_unread(*verdict)));
        }
        if self.is_repeat {
            return Screened::Skipped(Skipped::new(self.handle));
        }
        let judgement = gate.check_record(&self.record);
        self.record.set_metadata(judgement.metadata);
        let warning = match judgement.verdict {
            Verdict::Permitted => None,
            Verdict::PermittedWithWarning(warning) => Some(warning),
            Verdict::Rejected(rejection) => {
                return Screened::Rejected(Box::new(self.reject_unread(rejection)));
            }
        };
        let content = match judgement.effect {
            Effect::Unchanged => None,
            Effect::Changed(content) => Some(content),
            Effect::Skipped => return Screened::Skipped(Skipped::new(self.handle)),
        };
        Screened::Admitted(Admitted::new(self.record, content, self.handle, warning))
    }

    /// Asks the sink whether it has the message already, without reading it.
    pub async fn recall(self, sink: &dyn Sink, deadline: Duration) -> Recalled {
        match tokio::time::timeout(deadline, sink.memory().remembers(self.handle.identity)).await {
            Ok(Some(true)) => Recalled::Stored(Committed::remembered(self.handle)),
            Ok(Some(false)) => Recalled::Unknown(Box::new(self)),
            Ok(None) | Err(_) => Recalled::NoAnswer(Box::new(self)),
        }
    }

    /// Rejects the message without reading it, since it seems to crash each process that reads it
    /// (`delivery.crash_limit`).
    pub fn reject_unread(self, rejection: Rejection) -> Rejected {
        Rejected::new(self.record.into_envelope(), self.handle, rejection)
    }

    /// Recognises a deletion marker of the stream itself: the stream makes markers, the payload is
    /// empty, and all headers are from the server. A publisher can imitate a marker, but can hide
    /// no data in it.
    ///
    /// # Errors
    /// The delivery itself, when it is data.
    pub fn into_marker(self, stream_makes_markers: bool) -> Result<Marker, Box<Self>> {
        if stream_makes_markers && self.record.looks_like_a_marker() {
            Ok(Marker {
                handle: self.handle,
            })
        } else {
            Err(Box::new(self))
        }
    }

    /// Gives the delivery back for redelivery after `delay`.
    pub fn release(self, delay: Option<Duration>) -> Settlement {
        self.handle.settle(SettlementKind::Nak { delay })
    }

    pub(super) fn into_handle(self) -> Handle {
        self.handle
    }
}

/// What the gate has made of a delivery.
#[derive(Debug)]
#[must_use = "a delivery that is dropped comes back after the ack wait"]
pub enum Screened {
    /// It can be written.
    Admitted(Admitted),
    /// It is not to be stored.
    Skipped(Skipped),
    /// It needs a dead letter.
    Rejected(Box<Rejected>),
}

/// The response of a sink to the question whether it has a message.
#[derive(Debug)]
pub enum Recalled {
    /// The sink has the record.
    Stored(Committed),
    /// The sink does not remember the message.
    Unknown(Box<Received>),
    /// The sink could not look, or did not respond in time.
    NoAnswer(Box<Received>),
}

/// A marker that the server put into the stream when a message expired or was deleted. It is not
/// data.
#[derive(Debug)]
#[must_use = "a marker that is dropped comes back after the ack wait"]
pub struct Marker {
    handle: Handle,
}

impl Marker {
    /// Acknowledges the marker: there is nothing to store.
    pub fn acknowledge(self) -> Settlement {
        self.handle.settle(SettlementKind::Ack)
    }
}
