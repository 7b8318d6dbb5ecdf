//! The ports of a pipeline that watches the durable of an application: it never pulls from that
//! durable, and takes only the messages that the server gave up on.
//!
//! Such a pipeline is a *watcher*. It has nothing to do with `jetstream/watch` and `stages/watch`,
//! which monitor an ordinary pipeline.

use std::sync::Arc;
use std::time::Duration;

use async_nats::Subscriber;
use futures_util::StreamExt as _;
use jetsink_delivery::{
    BoxFuture, Budget, ConsumerFacts, ConsumerWatch, Presence, Received, Source, SourceError,
};
use jetsink_message::envelope::Identity;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::client::connect::SEND_TIMEOUT;
use crate::durable::bind::BoundConsumer;
use crate::error::{ApiError, NatsError};

/// The durable of an application.
#[derive(Debug)]
pub struct Watched(BoundConsumer);

struct GivenUpSource {
    given_up: mpsc::Receiver<Received>,
    /// A subscription that receives nothing. Its end shows that the client has stopped.
    sentinel: Subscriber,
}

impl Watched {
    /// The ack wait of a watcher's messages. It is that of the advisory durable, because only the
    /// advisories are delivered to jetsink.
    pub const ACK_WAIT: Duration = jetsink_jetstream::api::ADVISORIES_ACK_WAIT;
    /// How many messages can wait for the runner. Its batches are no larger, and each takes two
    /// round trips.
    pub const QUEUE: usize = 250;

    pub async fn open(
        bound: &BoundConsumer,
        given_up: mpsc::Receiver<Received>,
    ) -> Result<(Box<dyn Source>, Arc<dyn ConsumerWatch>), NatsError> {
        let client = &bound.connection.client;
        let subscribed = timeout(SEND_TIMEOUT, client.subscribe(client.new_inbox())).await;
        let sentinel = subscribed.ok().and_then(Result::ok).ok_or(ApiError::Dead)?;
        Ok((
            Box::new(GivenUpSource { given_up, sentinel }),
            Arc::new(Self(bound.clone())),
        ))
    }
}

impl GivenUpSource {
    /// This message and those behind it, until the budget is used up.
    fn with_queued(&mut self, first: Received, budget: Budget) -> Vec<Received> {
        let mut bytes = first.envelope().weight();
        let mut received = vec![first];
        while received.len() < budget.messages
            && bytes < budget.bytes
            && let Ok(next) = self.given_up.try_recv()
        {
            bytes += next.envelope().weight();
            received.push(next);
        }
        received
    }
}

impl Source for GivenUpSource {
    fn pull(&mut self, budget: Budget) -> BoxFuture<'_, Result<Vec<Received>, SourceError>> {
        let has_room = budget.messages > 0 && budget.bytes > 0;
        Box::pin(async move {
            tokio::select! {
                Some(received) = self.given_up.recv(), if has_room => Ok(self.with_queued(received, budget)),
                message = self.sentinel.next() => match message {
                    Some(_) => Ok(Vec::new()),
                    None => Err(SourceError::Disconnected { detail: "the subscription has ended".into() }),
                },
            }
        })
    }

    fn open_pulls(&self) -> usize {
        0
    }
}

impl ConsumerWatch for Watched {
    /// Reports no backlog and no pulls. They belong to the application, and would otherwise raise
    /// jetsink's alarms.
    fn facts(&self) -> BoxFuture<'_, Result<ConsumerFacts, SourceError>> {
        Box::pin(async move {
            let facts = match self.0.facts().await {
                Err(SourceError::Gone { .. }) if self.0.is_absent() => {
                    let detail = "the application has created its durable".into();
                    return Err(SourceError::Changed { detail });
                }
                facts => facts?,
            };
            Ok(ConsumerFacts {
                waiting_pulls: 0,
                ack_pending: 0,
                pending: 0,
                redelivered: 0,
                last_delivery: 0,
                ..facts
            })
        })
    }

    fn presence(&self, messages: Vec<Identity>) -> BoxFuture<'_, Vec<Presence>> {
        self.0.presence(messages)
    }
}
