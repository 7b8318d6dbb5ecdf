//! Test builds only: a sink that makes requests as the http sink does. The simulation uses it to
//! run the real driver and pacer on a paused clock.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use jetsink_delivery::{BoxFuture, Guarantee, Sink, SinkProfile, Turn, WriteBatch, WriteReport};
use jetsink_disposition::{Destination, Fault, Refusal};
use jetsink_message::envelope::Envelope;
use jetsink_message::record::Record;
use jetsink_sinks_kit::driver::{Call, Grouping, Writer, write};

/// The most requests in flight.
const CONCURRENCY: usize = 64;
const GATEWAY_LATENCY: Duration = Duration::from_millis(10);

/// Makes the request for a message.
pub(crate) type Endpoint = dyn Fn(Envelope) -> BoxFuture<'static, Result<(), Fault>> + Send + Sync;

/// Accepts or fails the request for a batch as a whole, before the endpoint gets its messages.
pub(crate) type Gateway = dyn Fn(&[&Record]) -> Result<(), Fault> + Send + Sync;

/// A sink whose requests are calls of an [`Endpoint`] function.
pub(crate) struct SimulatedHttp {
    endpoint: Arc<Endpoint>,
    /// `None`: each message is a request.
    gateway: Option<Arc<Gateway>>,
    has_one_url: bool,
    is_batched_by_url: bool,
}

impl SimulatedHttp {
    /// Sends each message in a request of its own. The subject of a message is its destination.
    #[must_use]
    pub(crate) fn per_message(endpoint: Arc<Endpoint>) -> Self {
        Self {
            endpoint,
            gateway: None,
            has_one_url: false,
            is_batched_by_url: false,
        }
    }

    /// Sends the messages of all subjects to a single destination.
    #[must_use]
    pub(crate) fn with_one_url(self, has_one_url: bool) -> Self {
        Self {
            has_one_url,
            ..self
        }
    }

    /// Sends the messages of each subject in one request.
    #[must_use]
    pub(crate) fn with_batches(self, is_batched_by_url: bool) -> Self {
        Self {
            is_batched_by_url,
            ..self
        }
    }

    /// Sends each batch in one request, to a single destination.
    #[must_use]
    pub(crate) fn per_batch(gateway: Arc<Gateway>, endpoint: Arc<Endpoint>) -> Self {
        Self {
            endpoint,
            gateway: Some(gateway),
            has_one_url: true,
            is_batched_by_url: false,
        }
    }
}

impl Writer for SimulatedHttp {
    type Request = ();

    fn grouping(&self) -> Grouping {
        match self.gateway {
            Some(_) => Grouping::Batch,
            None if self.is_batched_by_url => Grouping::Partition,
            None => Grouping::Message,
        }
    }

    fn partition(&self, record: &Record) -> Result<Arc<str>, Refusal> {
        Ok(record.subject.as_str().into())
    }

    fn concurrency(&self) -> usize {
        CONCURRENCY
    }

    fn begin(&self, _messages: &[&Record]) {}

    fn encode(&self, (): &mut (), record: &Record) -> Result<Destination, Refusal> {
        Ok(if self.has_one_url {
            Destination::default()
        } else {
            Destination::named(&record.subject)
        })
    }

    fn store<'a>(&'a self, (): &'a mut (), call: &'a Call<'a>) -> BoxFuture<'a, Result<(), Fault>> {
        let send = |record: &&Record| (self.endpoint)(record.envelope().clone());
        if let Some(gateway) = &self.gateway {
            return Box::pin(async move {
                tokio::time::sleep(GATEWAY_LATENCY).await;
                gateway(call.messages())?;
                try_join_all(call.messages().iter().map(send)).await?;
                Ok(())
            });
        }
        let responses: Vec<_> = call.messages().iter().map(send).collect();
        call.continue_with(|call| async move {
            for response in responses {
                if let Err(fault) = response.await {
                    return (call, Err(fault));
                }
            }
            (call, Ok(()))
        });
        Box::pin(std::future::ready(Ok(())))
    }
}

impl Sink for SimulatedHttp {
    fn profile(&self) -> SinkProfile {
        SinkProfile::new("simulated", Guarantee::AtLeastOnce)
    }

    fn order_key(&self, record: &Record) -> Option<u64> {
        self.encode(&mut (), record).ok()?.as_order_key()
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(write(self, batch, turn))
    }
}

impl std::fmt::Debug for SimulatedHttp {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("SimulatedHttp")
            .finish_non_exhaustive()
    }
}
