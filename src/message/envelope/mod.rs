//! One message, with what the server says about its delivery. It never changes, except that the checks add the metadata.
//!
//! The source builds the envelope. Nobody can settle a message with an envelope.

pub mod builder;
mod content_digest;
mod header_block;
mod headers;
mod identity;
mod metadata;
mod mqtt;
mod origin;
mod request_key;
mod trace;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use jetsink_base::clock::Timestamp;

pub use content_digest::{ContentDigest, ORIGINAL_PREFIX, is_changed_copy};
pub use header_block::HeaderBlockError;
pub use headers::Headers;
pub use headers::is_command;
pub use identity::{Identity, SourceNames};
pub use metadata::{Metadata, SharedMetadata};
pub use mqtt::Qos;
pub use mqtt::RENAMED_GATEWAY_HEADER;
pub use mqtt::topic_to_subject;
pub use origin::ORIGIN_HEADERS;
pub use request_key::{REQUEST_KEY_HEADER, RejectedRequest, RequestKey};
pub use trace::{SpanIds, TRACEPARENT, TraceParent};
pub use {identity::Incarnation, mqtt::subject_to_topic, origin::Origin};

/// One message, with what the server says about its delivery.
#[derive(Clone)]
pub struct Envelope {
    /// The subject the message was published to.
    pub subject: String,
    /// The headers, as they were received.
    pub headers: Headers,
    /// The body; empty when the body was left out, see [`Envelope::body`].
    pub payload: Bytes,
    /// Whether the body is there.
    pub body: Body,
    /// The stream and the durable that the message came from.
    pub source: Arc<SourceNames>,
    /// The sequence of the message in the stream.
    pub stream_sequence: u64,
    /// The sequence of this delivery among the durable's deliveries.
    pub consumer_sequence: u64,
    /// How often the server has delivered it, including this delivery; at least 1. A high count does not prove that
    /// the message is to blame.
    pub delivery_count: u64,
    /// When the stream stored the message.
    pub stored_at: Timestamp,
    /// How many messages were still to be delivered after this one.
    pub pending: u64,
    /// The metadata that the checks have read. Empty before the checks, or when the message must not be read.
    pub metadata: SharedMetadata,
}

/// The headers that can have the message id, in any case. The first one that is not blank counts.
pub const MESSAGE_ID_HEADERS: [&str; 3] = ["Nats-Msg-Id", "Nats-Message-Id", "message-id"];

/// The `Nats-Msg-Id` of a redriven message begins with this. The stream can still know the original id and would drop
/// the message as a duplicate. The original id is in [`ORIGINAL_ID_HEADER`].
pub const REDRIVE_ID: &str = "jetsink.redrive.";
/// The header that says how often a message was redriven.
pub const REDRIVE_COUNT_HEADER: &str = "Jetsink-Redrive-Count";
/// The subject of the original, in a redriven or restored copy that has another subject.
pub const ORIGINAL_SUBJECT_HEADER: &str = "Jetsink-Original-Subject";
/// The header that marks a message whose payload an operator has replaced.
pub const EDITED_HEADER: &str = "Jetsink-Edited";

/// The `Nats-Msg-Id` of a message that the NATS sink has copied begins with this. The stream and the durable, the sequence and the
/// time of its original follow.
pub const COPY_ID: &str = "jetsink.copy.";

/// The original `Nats-Msg-Id` of a redriven or copied message. The name ends in lower case, since servers up to 2.9 search for
/// the text `Nats-Msg-Id` and would find it in this header instead of the real one.
pub const ORIGINAL_ID_HEADER: &str = "Jetsink-Original-nats-msg-id";

/// Whether jetsink gave this `Nats-Msg-Id` when it published a message again.
#[must_use]
pub fn is_id_of_jetsink(id: &[u8]) -> bool {
    id.starts_with(REDRIVE_ID.as_bytes()) || id.starts_with(COPY_ID.as_bytes())
}

/// The name of the key-value bucket that this stream holds, if it holds one.
pub fn bucket_of(stream: &str) -> Option<&str> {
    stream.strip_prefix("KV_")
}

/// Whether a delivery carries its body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Body {
    /// The payload is the body; an empty payload is an empty body.
    Present,
    /// The durable is configured headers-only: the server left the body out.
    Omitted {
        /// The size the server stated in `Nats-Msg-Size`; `None` when the header is missing or malformed.
        original_size: Option<u64>,
        /// The header exists but is not a plain number.
        malformed: bool,
    },
    /// The stream no longer has the message, so its body is unknown. This envelope only serves to report the loss.
    /// The time is not known either, nor the subject, unless the durable has only one.
    Lost,
}

impl Envelope {
    /// A message without headers that no stream has stored. Set the other fields if a rule reads them.
    #[must_use]
    pub fn new(subject: impl Into<String>, payload: impl Into<Bytes>) -> Self {
        Self {
            subject: subject.into(),
            headers: Headers::new(),
            payload: payload.into(),
            body: Body::Present,
            source: SourceNames::shared("", ""),
            stream_sequence: 0,
            consumer_sequence: 0,
            delivery_count: 1,
            stored_at: Timestamp::default(),
            pending: 0,
            metadata: SharedMetadata::NONE,
        }
    }

    /// Identifies this message (docs/internals/guarantees.md#what-a-message-is).
    #[must_use]
    pub const fn identity(&self) -> Identity {
        Identity {
            sequence: self.stream_sequence,
            stored_at: self.stored_at,
        }
    }

    /// The bytes this delivery holds in memory, as the byte budgets count them: body, headers and subject.
    #[must_use]
    pub fn weight(&self) -> usize {
        self.payload.len() + self.headers.total_bytes() + self.subject.len()
    }

    /// Whether the message looks like a marker that the server puts into a stream when a message expires or is
    /// deleted: no body, one of the reasons of the server, and only headers of the server. A publisher can imitate a
    /// marker, but can hide no data in it.
    #[must_use]
    pub fn looks_like_a_marker(&self) -> bool {
        let is_reason = |why: &Bytes| [&b"MaxAge"[..], b"Remove", b"Purge"].contains(&&**why);
        self.body == Body::Present
            && self.payload.is_empty()
            && self
                .headers
                .get("Nats-Marker-Reason")
                .is_some_and(is_reason)
            && self
                .headers
                .iter()
                .all(|(name, _)| name.starts_with("Nats-"))
    }

    /// Whether the message says only that its subject has no value any more: a delete or purge in a
    /// key-value bucket, or a marker of the server.
    pub fn is_delete(&self) -> bool {
        let is_removal = |operation: &Bytes| [&b"DEL"[..], b"PURGE"].contains(&&**operation);
        self.payload.is_empty()
            && (self.headers.get("KV-Operation").is_some_and(is_removal)
                || self.headers.get("Nats-Marker-Reason").is_some())
    }

    /// The message id from the publisher: the first value of three headers, in any case, that is not blank. A
    /// redriven or copied message has the id of its original.
    #[must_use]
    pub fn message_id(&self) -> Option<&str> {
        let [first, others @ ..] = MESSAGE_ID_HEADERS;
        let nats_id = match self.first_text(first) {
            Some(id) if is_id_of_jetsink(id.as_bytes()) => self.first_text(ORIGINAL_ID_HEADER),
            nats_id => nats_id,
        };
        nats_id.or_else(|| others.into_iter().find_map(|name| self.first_text(name)))
    }

    /// The first value of a header, in any case, that is text and not blank.
    fn first_text(&self, name: &'static str) -> Option<&str> {
        let values = self.headers.all_ignoring_case(name);
        let mut texts = values
            .filter_map(|value| std::str::from_utf8(value).ok())
            .map(str::trim);
        texts.find(|text| !text.is_empty())
    }

    /// The idempotency key (docs/reference/formats.md#idempotency-key).
    pub fn idempotency_key(&self) -> String {
        format!(
            "stream-sequence:{}:{}",
            self.source.stream, self.stream_sequence
        )
    }
}

/// Shows where the message is, but nothing of its content.
impl fmt::Debug for Envelope {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Envelope")
            .field("stream", &self.source.stream)
            .field("stream_sequence", &self.stream_sequence)
            .field("delivery_count", &self.delivery_count)
            .field("subject_bytes", &self.subject.len())
            .field("payload_bytes", &self.payload.len())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use crate::envelope::builder::envelope;

    #[test]
    fn a_redriven_message_has_the_id_of_its_original() {
        type Lines<'a> = &'a [(&'a str, &'a str)];
        let table: [(Lines<'_>, Option<&str>); 8] = [
            (&[("Nats-Msg-Id", "a"), ("Nats-Message-Id", "b")], Some("a")),
            (
                &[("nats-msg-id", " "), ("Nats-Message-Id", " b ")],
                Some("b"),
            ),
            (
                &[
                    ("Nats-Msg-Id", "jetsink.redrive.D.1.2.1"),
                    ("Jetsink-Original-nats-msg-id", "a"),
                ],
                Some("a"),
            ),
            (
                &[
                    ("Jetsink-Original-Nats-Msg-Id", "a"),
                    ("Nats-Msg-Id", "jetsink.redrive.D.1.2.1"),
                ],
                Some("a"),
            ),
            (
                &[
                    ("Nats-Msg-Id", "jetsink.redrive.D.1.2.1"),
                    ("message-id", "b"),
                ],
                Some("b"),
            ),
            (&[("Nats-Msg-Id", "jetsink.redrive.D.1.2.1")], None),
            // This message was not redriven. Its publisher wrote the header, so the header does not count.
            (
                &[("Nats-Msg-Id", "a"), ("Jetsink-Original-nats-msg-id", "b")],
                Some("a"),
            ),
            (&[("Jetsink-Original-nats-msg-id", "b")], None),
        ];
        for (lines, id) in table {
            let own = lines.iter().fold(envelope(1), |own, (name, value)| {
                own.header(*name, value.to_string())
            });
            assert_eq!(own.build().message_id(), id, "{lines:?}");
        }
    }
}
