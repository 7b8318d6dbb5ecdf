//! The rules of this sink for the messages that `jetsink restore` publishes.

use jetsink_disposition::Refusal;
use jetsink_jetstream::api::{StreamInfo, limit};
use jetsink_message::record::{Record, Template};
use jetsink_nats::{Confirmed, Stored, WrongStream};

use super::copy::{Copies, Copy};
use super::target::{self, Target};

/// A stream refuses a larger header block.
const MAX_HEADER_BYTES: usize = 65_535;
/// More than the headers that a copy gets, without the names and ids in them.
const ADDED_HEADER_BYTES: usize = 512;

/// A stream that takes restored messages.
pub struct RestoreTarget {
    stream: String,
    subject: Template,
    target: Target,
    /// The limit of the server or the stream for headers and body together.
    max_bytes: usize,
}

impl RestoreTarget {
    /// `max_payload` is the limit of the server.
    pub fn new(stream: &StreamInfo, subject: &Template, max_payload: usize) -> Self {
        let of_stream = limit(stream.config.max_msg_size).and_then(|size| size.try_into().ok());
        Self {
            stream: stream.config.name.clone(),
            subject: subject.clone(),
            target: Target::new(stream),
            max_bytes: of_stream.unwrap_or(usize::MAX).min(max_payload),
        }
    }

    /// Why this stream would refuse or lose every message.
    pub fn obstacle(stream: &StreamInfo) -> Option<String> {
        target::why_unwritable(stream)
    }

    /// The message to publish.
    ///
    /// # Errors
    /// The stream would not store it.
    pub fn copy(&self, record: &Record) -> Result<Copy, Refusal> {
        let copy = Copies::new(&self.subject, &self.stream).restored(record)?;
        // A message for another subject would reach whoever listens there.
        if !self.target.captures(&copy.subject) {
            return Err(Refusal::by_sink(format!(
                "stream {} does not capture subject {}; add it to the stream, or use --to-subject",
                self.stream, copy.subject
            )));
        }
        // The block has a version line and an empty line, and each header has ": " and a line end.
        let header_bytes = 12 + copy.headers.total_bytes() + 4 * copy.headers.len();
        let bytes = header_bytes + copy.body.len();
        if header_bytes > MAX_HEADER_BYTES || bytes > self.max_bytes {
            return Err(Refusal::by_sink(format!(
                "with {header_bytes} bytes of headers the message has {bytes} bytes, and stream \
                 {} accepts at most {}; raise max_payload or max_msg_size",
                self.stream, self.max_bytes
            )));
        }
        Ok(copy)
    }

    /// Whether the copy of a message is certain to be small enough. `header_bytes` is the size of
    /// its header lines, and of the name of its stream. The copy can repeat a part of them.
    pub const fn surely_fits(&self, header_bytes: usize, body_bytes: usize) -> bool {
        let header_bytes = 2 * header_bytes + ADDED_HEADER_BYTES;
        header_bytes <= MAX_HEADER_BYTES && header_bytes + body_bytes <= self.max_bytes
    }

    /// Checks that the confirmation comes from this stream.
    pub fn verify(&self, stored: Stored) -> Result<Confirmed, WrongStream> {
        self.target.stream.verify(stored)
    }
}
