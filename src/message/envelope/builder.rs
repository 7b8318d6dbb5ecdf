//! Builds envelopes for tests, also for those of other crates.

use std::sync::Arc;

use bytes::Bytes;
use jetsink_base::clock::Timestamp;

use super::{Body, Envelope, SourceNames};

/// Builds one envelope; every part has a plain value until it is set.
#[derive(Clone, Debug)]
pub struct EnvelopeBuilder(Envelope);

/// An envelope with this stream sequence, delivered for the first time.
#[must_use]
pub fn envelope(stream_sequence: u64) -> EnvelopeBuilder {
    EnvelopeBuilder(Envelope {
        source: SourceNames::shared("SRC", "w"),
        stream_sequence,
        consumer_sequence: stream_sequence,
        stored_at: Timestamp(1_767_225_600_000_000_000)
            .plus(std::time::Duration::from_millis(stream_sequence)),
        ..Envelope::new("src.a", "{}")
    })
}

impl EnvelopeBuilder {
    /// Sets the subject.
    #[must_use]
    pub fn subject(mut self, subject: impl Into<String>) -> Self {
        self.0.subject = subject.into();
        self
    }

    /// One more header line.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.0.headers.append(name, value);
        self
    }

    /// Sets the body.
    #[must_use]
    pub fn payload(mut self, payload: impl Into<Bytes>) -> Self {
        self.0.payload = payload.into();
        self
    }

    /// Whether the body is there.
    #[must_use]
    pub fn body(mut self, body: Body) -> Self {
        self.0.body = body;
        self
    }

    /// Stream and durable.
    #[must_use]
    pub fn source(mut self, source: Arc<SourceNames>) -> Self {
        self.0.source = source;
        self
    }

    /// How often it was delivered.
    #[must_use]
    pub const fn delivery_count(mut self, count: u64) -> Self {
        self.0.delivery_count = count;
        self
    }

    /// When the stream stored it.
    #[must_use]
    pub const fn stored_at(mut self, stored_at: Timestamp) -> Self {
        self.0.stored_at = stored_at;
        self
    }

    /// The envelope.
    #[must_use]
    pub fn build(self) -> Envelope {
        self.0
    }
}
