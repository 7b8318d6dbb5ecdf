//! Turns an advisory into a delivery for the runner. The delivery already carries its rejection
//! (`Received::doomed`), so it skips the checks and the sink, and becomes a dead letter.

use std::sync::Arc;

use bytes::Bytes;
use jetsink_base::clock::Timestamp;
use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
use jetsink_delivery::{Received, Rejection};
use jetsink_message::envelope::{Body, Envelope, Headers, Incarnation, SourceNames};

use crate::advisories::advisory::{Advisory, Kind};
use crate::streams::stored::StreamMessage;

/// The delivery of a message that is still stored.
pub(super) fn given_up(
    advisory: &Advisory,
    message: StreamMessage,
    source: &Arc<SourceNames>,
    incarnation: Incarnation,
    reply: Bytes,
) -> Received {
    let envelope = message.into_envelope(source, advisory.deliveries.max(1));
    let (reason, error_type) = match advisory.kind {
        Kind::Exhausted | Kind::Stuck => (
            ReasonCode::DeliveriesExhausted,
            ErrorType::AttemptsExhausted,
        ),
        Kind::Terminated { .. } | Kind::TerminatedByUs | Kind::Deleted => (
            ReasonCode::TerminatedElsewhere,
            ErrorType::UndeliverableMessage,
        ),
    };
    let detail = advisory.detail();
    Received::doomed(
        envelope,
        reply,
        incarnation,
        Rejection {
            stage: Stage::Delivery,
            reason,
            error_type,
            detail,
            quote: None,
            position: None,
        },
    )
}

/// The delivery for a message that is gone. Its dead letter records the loss. `subject` is known
/// only where the durable filters one subject.
pub(super) fn lost(
    advisory: &Advisory,
    subject: Option<&str>,
    source: &Arc<SourceNames>,
    incarnation: Incarnation,
    reply: Bytes,
) -> Received {
    let placeholder = StreamMessage {
        sequence: advisory.stream_sequence,
        // When the message was stored is not known.
        stored_at: advisory.at,
        subject: subject.unwrap_or_default().to_owned(),
        headers: Headers::new(),
        has_header_block: false,
        body: Bytes::new(),
    };
    let envelope = Envelope {
        body: Body::Lost,
        ..placeholder.into_envelope(source, advisory.deliveries.max(1))
    };
    let rejection = Rejection {
        stage: Stage::Delivery,
        reason: ReasonCode::MessageLost,
        error_type: ErrorType::UndeliverableMessage,
        detail: format!("{}; the payload is gone from the stream", advisory.detail()),
        quote: None,
        position: None,
    };
    Received::doomed(envelope, reply, incarnation, rejection)
}

impl Advisory {
    fn detail(&self) -> String {
        let at = Timestamp::rfc3339(self.at);
        match &self.kind {
            Kind::Exhausted => {
                format!("the server delivered it {} times and gave up on it at {at}", self.deliveries)
            }
            Kind::Terminated { reason } if reason.is_empty() => {
                format!("it was terminated at {at}, or removed while it was delivered; no reason was given")
            }
            Kind::Terminated { reason } => format!("{reason} (terminated by somebody else at {at})"),
            Kind::TerminatedByUs => format!("it was terminated at {at}"),
            Kind::Stuck => {
                "it is still on the work queue, but the durable has delivered it and will not deliver it again"
                    .to_owned()
            }
            Kind::Deleted => format!("it was removed from the stream at {at}, delivered and not settled"),
        }
    }
}
