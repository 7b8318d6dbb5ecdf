//! The inbox of the pulls: subscribes to it, and keeps what has arrived until it is read.

use std::collections::VecDeque;
use std::sync::Arc;

use async_nats::{Message, Subscriber};
use futures_util::{FutureExt as _, StreamExt as _};
use jetsink_delivery::{BoxFuture, SourceError};
use tokio::time::timeout;

use crate::client::connect::{Connection, SEND_TIMEOUT};
use crate::durable::guard::Guard;
use crate::error::NatsError;
use crate::reply::{self, DeliveryFacts};

/// Messages that are kept while a request to the server is open. More wait in the client.
const MAX_BUFFERED_FRAMES: usize = 4096;

/// What has arrived: a delivery, or a status of a pull.
pub(super) struct Frame {
    pub(super) message: Message,
    /// The sequences and the time from the reply subject; `None` if this is not a delivery.
    pub(super) facts: Option<DeliveryFacts>,
    /// Whether the durable's configuration was verified after this frame arrived.
    pub(super) is_confirmed: bool,
}

/// One inbox for all pulls of a source.
pub(super) struct Inbox {
    connection: Connection,
    /// Detects a replaced or restored durable, from the deliveries that this inbox reports to it.
    guard: Arc<Guard>,
    /// The inbox subject with a final dot. Each pull appends its number.
    prefix: Arc<str>,
    subscription: Subscriber,
    buffered: VecDeque<Frame>,
    /// The consumer sequence of the last delivery.
    last_delivery: u64,
}

impl Inbox {
    pub(super) async fn open(
        connection: &Connection,
        guard: &Arc<Guard>,
    ) -> Result<Self, NatsError> {
        let (prefix, subscription) = subscribe(connection).await?;
        let (connection, guard) = (connection.clone(), Arc::clone(guard));
        Ok(Self {
            connection,
            guard,
            prefix,
            subscription,
            buffered: VecDeque::new(),
            last_delivery: 0,
        })
    }

    pub(super) fn prefix(&self) -> Arc<str> {
        Arc::clone(&self.prefix)
    }

    pub(super) const fn last_delivery(&self) -> u64 {
        self.last_delivery
    }

    /// Waits for the next message of the server. Fails when the client is dead.
    pub(super) async fn next(&mut self) -> Result<Frame, SourceError> {
        let message = self.subscription.next().await;
        message
            .map(|message| self.record_frame(message))
            .ok_or_else(|| disconnected("the subscription has ended"))
    }

    /// The next message that is here already.
    pub(super) fn ready(&mut self) -> Option<Frame> {
        self.buffered.pop_front().or_else(|| self.arrived())
    }

    fn arrived(&mut self) -> Option<Frame> {
        self.subscription
            .next()
            .now_or_never()
            .flatten()
            .map(|message| self.record_frame(message))
    }

    /// The guard must know every delivery that is in memory, also one that is not read yet: it
    /// compares them with the durable.
    fn record_frame(&mut self, message: Message) -> Frame {
        let facts = message.reply.as_ref().and_then(|reply| reply::parse(reply));
        if let Some(facts) = facts {
            self.last_delivery = facts.consumer_sequence;
            self.guard.note_delivered(facts);
            // Under `ack_policy = "all"`, this checks that no delivery is missing or repeated.
            if let Some(cumulative) = &self.guard.cumulative {
                cumulative.arrived(facts);
            }
        }
        Frame {
            message,
            facts,
            is_confirmed: false,
        }
    }

    /// Gives back a message, which becomes the next one.
    pub(super) fn put_back(&mut self, frame: Frame) {
        self.buffered.push_front(frame);
    }

    /// Waits for a response of the server, and keeps what arrives meanwhile.
    pub(super) async fn buffer_until<T>(
        &mut self,
        response: &mut BoxFuture<'static, T>,
    ) -> Result<T, SourceError> {
        loop {
            tokio::select! {
                // The guard must know everything that has arrived before jetsink asks the server.
                biased;
                frame = self.next(), if self.buffered.len() < MAX_BUFFERED_FRAMES => self.buffered.push_back(frame?),
                response = response.as_mut() => return Ok(response),
            }
        }
    }

    /// Keeps everything that is here, and returns how much that is.
    pub(super) fn buffer_arrived(&mut self) -> usize {
        while self.buffered.len() < MAX_BUFFERED_FRAMES
            && let Some(frame) = self.arrived()
        {
            self.buffered.push_back(frame);
        }
        self.buffered.len()
    }

    /// Marks the first kept messages as confirmed.
    pub(super) fn confirm(&mut self, count: usize) {
        self.buffered
            .iter_mut()
            .take(count)
            .for_each(|frame| frame.is_confirmed = true);
    }

    /// Changes to a new inbox, which ends all open pulls: the server drops those whose inbox has no
    /// subscription. It delivers again what was on its way.
    pub(super) async fn resubscribe(&mut self) -> Result<(), SourceError> {
        let subscribed = subscribe(&self.connection)
            .await
            .map_err(|error| disconnected(&error.to_string()))?;
        while let Some(frame) = self.arrived() {
            self.buffered.push_back(frame);
        }
        (self.prefix, self.subscription) = subscribed;
        Ok(())
    }
}

async fn subscribe(connection: &Connection) -> Result<(Arc<str>, Subscriber), NatsError> {
    let prefix = format!("{}.", connection.client.new_inbox());
    let subscribed = timeout(
        SEND_TIMEOUT,
        connection.client.subscribe(format!("{prefix}*")),
    )
    .await;
    let subscribed =
        subscribed.map_err(|_| NatsError::Connect("the NATS client accepts no request".into()))?;
    let subscription = subscribed.map_err(|error| NatsError::Connect(error.to_string().into()))?;
    Ok((prefix.into(), subscription))
}

pub(super) fn disconnected(detail: &str) -> SourceError {
    SourceError::Disconnected {
        detail: detail.to_owned(),
    }
}
