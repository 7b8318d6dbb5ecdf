//! Spans: the time from the arrival of a message until it is settled, if its trace is sampled (docs/guides/monitoring.md#traces).

use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_base::reason::ReasonCode;
use jetsink_message::envelope::{Envelope, SpanIds, TraceParent};
use tokio::sync::mpsc;

use super::measures::Counter;

/// The largest number of spans that wait for the collector. jetsink drops and counts further ones.
const MAX_QUEUED_SPANS: usize = 2048;

/// One message, from its arrival until it was settled or given back.
#[derive(Clone, Debug)]
pub struct Span {
    /// The trace, and the step of the producer in it.
    pub parent: SpanIds,
    /// The stream of the message.
    pub stream: String,
    /// The sequence of the message in the stream.
    pub stream_sequence: u64,
    /// The subject of the message.
    pub subject: String,
    /// When the message arrived.
    pub began: Timestamp,
}

/// What became of the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpanEnd {
    /// The sink has its record.
    Stored,
    /// Its dead letter is confirmed.
    DeadLetter(ReasonCode),
    /// The server has it again.
    GivenBack,
    /// A transform has skipped it.
    Skipped,
}

/// A span that has ended.
#[derive(Clone, Debug)]
pub struct EndedSpan {
    /// The message.
    pub span: Span,
    /// What became of it.
    pub end: SpanEnd,
    /// When.
    pub ended: Timestamp,
}

/// Makes spans and hands them to the task that sends them to a collector. Never waits.
#[derive(Clone, Debug)]
pub struct Spans {
    queue: mpsc::Sender<EndedSpan>,
    left_out: Counter,
}

impl Spans {
    /// The spans, and the queue of those that have ended. `left_out` counts the spans for which the queue had no room.
    #[must_use]
    pub fn new(left_out: Counter) -> (Self, mpsc::Receiver<EndedSpan>) {
        let (queue, ended) = mpsc::channel(MAX_QUEUED_SPANS);
        (Self { queue, left_out }, ended)
    }

    /// Begins the span of a message. `None` if its trace is not sampled.
    #[must_use]
    pub fn begin(&self, envelope: &Envelope) -> Option<Box<Span>> {
        let parent = TraceParent::of(&envelope.headers)?.sampled()?;
        Some(Box::new(Span {
            parent,
            stream: envelope.source.stream.to_string(),
            stream_sequence: envelope.stream_sequence,
            subject: envelope.subject.clone(),
            began: SystemClock.now(),
        }))
    }

    /// Ends the span of a message.
    pub fn end(&self, span: Span, end: SpanEnd) {
        if self
            .queue
            .try_send(EndedSpan {
                span,
                end,
                ended: SystemClock.now(),
            })
            .is_err()
        {
            self.left_out.increment();
        }
    }
}
