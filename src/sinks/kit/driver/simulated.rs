//! Test builds only: a sink that sends each message in a request of its own, as the http sink does.
//! The simulation uses it to run the real driver and pacer on a paused clock.

use std::sync::Arc;
use std::time::Duration;

use super::{Call, Grouping, LIMITS, Writer, write};
use crate::delivery::{BoxFuture, Guarantee, Sink, SinkLimits, Turn, WriteBatch, WriteReport};
use crate::disposition::{Destination, Fault, Refusal};
use crate::message::envelope::Envelope;
use crate::message::record::Record;

/// The most requests in flight.
const CONCURRENCY: usize = 64;

/// Makes the request for a message.
pub type Endpoint = dyn Fn(Envelope) -> BoxFuture<'static, Result<(), Fault>> + Send + Sync;

/// The subject of a message is its destination.
#[non_exhaustive]
pub struct RequestPerMessage {
    endpoint: Arc<Endpoint>,
}

impl RequestPerMessage {
    /// A sink that sends its requests to this endpoint.
    #[must_use]
    pub fn new(endpoint: Arc<Endpoint>) -> Self {
        Self { endpoint }
    }
}

impl Writer for RequestPerMessage {
    type Request = ();

    fn grouping(&self) -> Grouping {
        Grouping::Message
    }

    fn concurrency(&self) -> usize {
        CONCURRENCY
    }

    fn begin(&self, _messages: &[&Record]) {}

    fn encode(&self, (): &mut (), record: &Record) -> Result<Destination, Refusal> {
        Ok(Destination::named(&record.subject))
    }

    fn store<'a>(&'a self, (): &'a mut (), call: &'a Call<'a>) -> BoxFuture<'a, Result<(), Fault>> {
        for record in call.messages() {
            let response = (self.endpoint)(record.envelope().clone());
            call.continue_with(|call| async move { (call, response.await) });
        }
        Box::pin(std::future::ready(Ok(())))
    }
}

impl Sink for RequestPerMessage {
    fn name(&self) -> &'static str {
        "simulated"
    }

    fn limits(&self) -> SinkLimits {
        LIMITS
    }

    fn guarantee(&self) -> Guarantee {
        Guarantee::AtLeastOnce
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(write(self, batch, turn))
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn close(&self, _deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

impl std::fmt::Debug for RequestPerMessage {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("RequestPerMessage")
            .finish_non_exhaustive()
    }
}
