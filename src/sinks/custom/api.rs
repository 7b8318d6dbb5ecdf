//! What a program implements to give the daemon a sink of its own.

use std::error::Error;
use std::ops::Deref;
use std::sync::OnceLock;

use jetsink_message::record::Record;

/// Why a sink cannot be opened, or a write has failed. jetsink logs its text, which must have no
/// secret and no payload.
pub type SinkError = Box<dyn Error + Send + Sync>;

/// A destination of your own, for [`main_with_sink`](jetsink::app::main_with_sink).
///
/// It gets each message at least once, and one write at a time. It has a thread and a runtime of its
/// own, so it may block. After a write that has failed, panicked or exceeded `delivery.write_timeout`,
/// jetsink drops the sink, waits for its blocking calls, and opens another.
pub trait Sink: 'static {
    /// Stores the messages in their order, apart from those that it [refuses](Message::refuse).
    ///
    /// **jetsink acknowledges them when this returns `Ok`**, so return only once a power cut can lose
    /// none.
    ///
    /// # Errors
    /// Some may not be stored. jetsink writes them again, and finds out by further writes whether a
    /// message or the destination is to blame.
    fn write(&mut self, messages: &[Message]) -> impl Future<Output = Result<(), SinkError>>;
}

/// One message of a write, as the transform and the encryption have left it.
#[derive(Debug)]
pub struct Message {
    record: Record,
    refusal: OnceLock<String>,
}

impl Message {
    pub(super) const fn new(record: Record) -> Self {
        Self {
            record,
            refusal: OnceLock::new(),
        }
    }

    /// A text that is the same for each delivery of this message, and differs for every other message,
    /// also after its stream was created again: `ORDERS.42.1796078187322511484`.
    #[must_use]
    pub fn id(&self) -> String {
        format!(
            "{}.{}.{}",
            self.source.stream, self.stream_sequence, self.stored_at.0
        )
    }

    /// Says that the sink can never store this message, so that it becomes a dead letter. The reason
    /// goes into that letter and into the log, and must not quote the payload.
    pub fn refuse(&self, reason: impl Into<String>) {
        self.refusal.get_or_init(|| reason.into());
    }

    pub(super) fn into_refusal(self) -> Option<String> {
        self.refusal.into_inner()
    }
}

impl Deref for Message {
    type Target = Record;

    fn deref(&self) -> &Record {
        &self.record
    }
}
