//! Envelopes, deliveries and small ports for tests.

use bytes::Bytes;
use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
use jetsink_delivery::{Admitted, Gate, Judgement, Received, Rejection, Screened, Verdict};
use jetsink_message::envelope::builder::EnvelopeBuilder;
use jetsink_message::envelope::{Envelope, Incarnation};
use jetsink_message::record::Record;

/// A delivery of this envelope with the reply subject a server would give it.
pub fn received(envelope: Envelope, incarnation: Incarnation) -> Received {
    let reply = reply_subject(&envelope);
    Received::new(envelope, reply, incarnation)
}

/// The reply subject of a delivery in the older form of the server (`$JS.ACK.<stream>.<consumer>.<count>.<sequence>.<consumer
/// sequence>.<time>.<pending>`).
#[must_use]
pub fn reply_subject(envelope: &Envelope) -> Bytes {
    Bytes::from(format!(
        "$JS.ACK.{}.{}.{}.{}.{}.{}.{}",
        envelope.source.stream,
        envelope.source.consumer,
        envelope.delivery_count,
        envelope.stream_sequence,
        envelope.consumer_sequence,
        envelope.stored_at.0,
        envelope.pending
    ))
}

/// A rejection by the size policy.
#[must_use]
pub fn too_large() -> Rejection {
    Rejection {
        stage: Stage::Size,
        reason: ReasonCode::PayloadTooLarge,
        error_type: ErrorType::SizePolicyViolation,
        detail: "the payload is above the limit".into(),
        quote: None,
        position: None,
    }
}

/// Permits everything.
#[derive(Clone, Copy, Debug)]
pub struct OpenGate;

impl Gate for OpenGate {
    fn check_record(&self, _record: &Record) -> Judgement {
        Verdict::Permitted.into()
    }
}

/// A rejection by a stage, without a position or a quote.
#[must_use]
pub fn rejection(
    stage: Stage,
    reason: ReasonCode,
    error_type: ErrorType,
    detail: &str,
) -> Rejection {
    Rejection {
        stage,
        reason,
        error_type,
        detail: detail.into(),
        quote: None,
        position: None,
    }
}

/// Rejects every message that carries the header `Test-Bad`.
#[derive(Clone, Copy, Debug)]
pub struct HeaderGate;

impl HeaderGate {
    /// The header that makes a message bad.
    pub const HEADER: &'static str = "Test-Bad";
}

impl Gate for HeaderGate {
    fn check_record(&self, record: &Record) -> Judgement {
        if record.headers.get(Self::HEADER).is_some() {
            Verdict::Rejected(too_large()).into()
        } else {
            Verdict::Permitted.into()
        }
    }
}

/// Turns a message into a delivery.
pub trait Deliver: Sized {
    /// The message as a delivery of the first durable (`Incarnation(1)`).
    fn received(self) -> Received;

    /// The message as a delivery that may be written.
    fn admitted(self) -> Admitted {
        admitted(self.received().screen(&OpenGate))
            .unwrap_or_else(|| unreachable!("the gate is open"))
    }
}

impl Deliver for EnvelopeBuilder {
    fn received(self) -> Received {
        received(self.build(), Incarnation(1))
    }
}

/// The delivery, if it can be written.
#[must_use]
pub fn admitted(screened: Screened) -> Option<Admitted> {
    match screened {
        Screened::Admitted(admitted) => Some(admitted),
        Screened::Skipped(_) | Screened::Rejected(_) => None,
    }
}
