//! What a program implements to give the daemon a sink of its own.

use std::error::Error;
use std::ops::Deref;
use std::sync::OnceLock;

use crate::message::record::Record;

/// Why a sink cannot be opened, or a write has failed. jetsink logs its text, which must have no
/// secret and no payload.
pub type SinkError = Box<dyn Error + Send + Sync>;

/// A destination of your own, for [`main_with_sink`](crate::app::main_with_sink).
///
/// It gets each message at least once, and one write at a time. After a write that has failed or
/// exceeded `delivery.write_timeout`, jetsink drops the sink and opens another.
pub trait Sink: Send + 'static {
    /// Stores the messages in their order, apart from those that it [refuses](Message::refuse).
    ///
    /// **jetsink acknowledges them when this returns `Ok`**, so return only once a power cut can lose
    /// none. Do not block the thread.
    ///
    /// # Errors
    /// Some may not be stored. jetsink writes them again, and finds out by further writes whether a
    /// message or the destination is to blame.
    fn write(
        &mut self,
        messages: &[Message<'_>],
    ) -> impl Future<Output = Result<(), SinkError>> + Send;
}

/// One message of a write, as the transform and the encryption have left it.
#[derive(Debug)]
pub struct Message<'a> {
    record: &'a Record,
    refusal: OnceLock<String>,
}

impl<'a> Message<'a> {
    pub(super) const fn new(record: &'a Record) -> Self {
        Self {
            record,
            refusal: OnceLock::new(),
        }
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

impl Deref for Message<'_> {
    type Target = Record;

    fn deref(&self) -> &Record {
        self.record
    }
}
