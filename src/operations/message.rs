//! A message that an operation works on: one that a stream has stored, or one that a person wrote.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::{
    Body, Envelope, HeaderBlockError, Headers, SharedMetadata, SourceNames,
};
use jetsink_nats::StreamMessage;

/// A message before the checks, or before it is published.
#[derive(Clone, PartialEq, Eq)]
pub struct OperationMessage {
    pub subject: String,
    pub headers: Headers,
    pub payload: Bytes,
    /// When the stream stored the message. This decides which signature keys are valid for it.
    pub stored_at: Timestamp,
    /// Its sequence, if it comes from a stream.
    pub stream_sequence: u64,
}

impl OperationMessage {
    /// Converts a message that was read from a stream. Fails if its headers are malformed.
    pub fn stored(stored: StreamMessage) -> Result<Self, HeaderBlockError> {
        Ok(Self {
            headers: stored.readable_headers()?,
            subject: stored.subject,
            payload: stored.body,
            stored_at: stored.stored_at,
            stream_sequence: stored.sequence,
        })
    }

    /// The message as if it had been delivered for the first time.
    pub fn envelope(&self, source: Arc<SourceNames>) -> Envelope {
        Envelope {
            subject: self.subject.clone(),
            headers: self.headers.clone(),
            payload: self.payload.clone(),
            body: Body::Present,
            source,
            stream_sequence: self.stream_sequence,
            consumer_sequence: self.stream_sequence,
            delivery_count: 1,
            stored_at: self.stored_at,
            pending: 0,
            metadata: SharedMetadata::NONE,
        }
    }
}

/// Shows sizes only.
impl fmt::Debug for OperationMessage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("OperationMessage")
            .field("headers", &self.headers)
            .field("payload_bytes", &self.payload.len())
            .finish_non_exhaustive()
    }
}
