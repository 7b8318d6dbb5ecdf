//! The write loop of all sinks. A sink implements [`Writer`]: it encodes messages, stores them and
//! classifies errors. The driver does the rest: it forms requests, waits for earlier batches (the
//! [`Turn`]), keeps `delivery.strict`, paces the requests and gives each its deadline.

mod background;
mod call;
mod request;
mod sending;
mod summary;
#[cfg(test)]
mod tests;
mod unstored;

use std::sync::Arc;

use jetsink_delivery::{BoxFuture, Turn, WriteBatch, WriteReport};
use jetsink_disposition::{Destination, Fault, Refusal};
use jetsink_message::record::Record;

use self::request::encode;
use self::sending::RequestSender;
pub use call::Call;

/// Which messages of a batch share a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grouping {
    /// Each message is a request.
    Message,
    /// The batch is one request, such as a transaction. The sink may continue past a refused
    /// message. After any other failure, it must store no later message.
    Batch,
    /// Protocol pipelining, unrelated to a jetsink pipeline: the batch is sent on one connection
    /// without waiting. Each message gets its own response, and counts as a request for the rate.
    Pipeline,
    /// The messages of each [partition](Writer::partition) are one request.
    /// The sink defines these groups, such as directories; they are not `consumer.partitions`.
    Partition,
}

/// The steps of a write that are specific to a sink.
pub trait Writer: Send + Sync {
    /// Encoded messages.
    type Request: Send;

    fn grouping(&self) -> Grouping;

    /// Returns the limit for concurrent calls of [`store`](Self::store), over all batches.
    fn concurrency(&self) -> usize {
        1
    }

    /// For [`Grouping::Pipeline`]: whether a failed message keeps the later ones from being stored,
    /// wherever the destination has an order. If so, `delivery.strict` need not send them singly.
    fn is_pipeline_ordered(&self) -> bool {
        false
    }

    /// Returns the partition of a message, for [`Grouping::Partition`].
    fn partition(&self, _record: &Record) -> Result<Arc<str>, Refusal> {
        Ok(Arc::default())
    }

    /// Returns whether two messages surely have the same partition. This saves computing it for
    /// most messages of a batch.
    fn have_same_partition(&self, _previous: &Record, _next: &Record) -> bool {
        false
    }

    /// Begins an empty request for these messages.
    fn begin(&self, messages: &[&Record]) -> Self::Request;

    /// Appends a message to the request, at the next position, and returns its destination, such as
    /// a table or a URL. A refused message gets no position, and must leave the request as it was.
    fn encode(&self, request: &mut Self::Request, record: &Record) -> Result<Destination, Refusal>;

    /// Ends a request that has these messages. The earlier batches may still be running.
    fn finish(&self, _request: &mut Self::Request, _messages: &[&Record]) {}

    /// Returns the destination of a message that [`encode`](Self::encode) has refused, if it has
    /// one. Only needed if a batch can have several requests for one destination.
    fn destination_of_refused(&self, _record: &Record) -> Destination {
        Destination::default()
    }

    /// Stores the messages that `call` names by position, which is their index in the request. That
    /// is the whole request, except with pipelining, or when the driver resends the others after
    /// one message has aborted a call ([`Call::aborted_by`]). The sink can report results of single
    /// messages to `call`; the returned result applies to the rest.
    fn store<'a>(
        &'a self,
        request: &'a mut Self::Request,
        call: &'a Call<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>>;
}

/// Implements [`Sink::write`](jetsink_delivery::Sink::write).
pub async fn write(writer: &impl Writer, batch: &WriteBatch, turn: Turn) -> WriteReport {
    batch.pacing().use_request_deadlines();
    let mut report = WriteReport::new(batch);
    let requests = encode(writer, batch, &mut report).await;
    turn.wait().await;
    RequestSender::new(writer, batch, report)
        .send(requests)
        .await
}
