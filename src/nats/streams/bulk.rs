//! Reads many stored messages in their order, with a temporary consumer that acknowledges nothing.
//!
//! Use it only on a stream with limits retention: a work queue refuses such a consumer, and on an
//! interest stream it changes which messages are kept. A malformed message ends the connection that
//! receives it, so the reader has a connection of its own.

use std::time::Duration;

use async_nats::{Message, StatusCode, Subscriber};
use futures_util::{FutureExt as _, StreamExt as _};
use serde_json::json;
use tokio::time::timeout;

use super::leaf::consumer::stored;
use super::stored::StreamMessage;
use super::temporary::TemporaryConsumer;
use crate::client::connect::{Connection, SEND_TIMEOUT};
use crate::error::ApiError;
use crate::reply;

pub(super) const PULL_MESSAGES: usize = 5000;
/// Bounds the memory. A pull always has room for the largest message.
const PULL_BYTES: usize = 4 << 20;
/// Room for the subjects of the largest message.
const DELIVERY_OVERHEAD_BYTES: usize = 64 << 10;
/// The messages are stored, so a pull waits only if they were removed meanwhile, or for new messages.
const PULL_LIFETIME: Duration = Duration::from_secs(2);
/// The longest wait for the next delivery or status.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The server removes a consumer by itself if the request to delete it gets no response.
pub(super) const DELETE_TIMEOUT: Duration = Duration::from_secs(2);

/// Delivers the messages from one sequence on, and leaves none out.
#[derive(Debug)]
pub(super) struct BulkReader {
    consumer: TemporaryConsumer,
    /// The separate connection that receives the messages.
    receiver: Connection,
    pull: Option<Pull>,
    pull_messages: usize,
    delivered: u64,
    has_more: bool,
    /// A delivery may be lost, or the consumer is gone.
    is_broken: bool,
}

/// A pull has an inbox of its own, so that its late status does not end the next pull.
#[derive(Debug)]
struct Pull {
    inbox: Subscriber,
    received: usize,
}

impl BulkReader {
    /// Opens the connection for the messages, of which it pulls at most `limit` at a time. Call
    /// [`close`](Self::close) at the end.
    pub(super) async fn open(consumer: TemporaryConsumer, limit: usize) -> Result<Self, ApiError> {
        // The server gives each consumer its `max_request_batch`, and refuses a larger pull.
        let max_batch = usize::try_from(consumer.info.config.max_batch)
            .ok()
            .filter(|max_batch| *max_batch > 0);
        Ok(Self {
            receiver: consumer.connection.leaf_reads.new_connection().await?,
            pull: None,
            pull_messages: max_batch.unwrap_or(limit).min(limit).max(1),
            delivered: 0,
            has_more: consumer.info.num_pending > 0,
            is_broken: false,
            consumer,
        })
    }

    /// The next message. `None` does not prove that the stream has no more: a connection may have
    /// been lost, or the consumer may be on a replica that is behind.
    ///
    /// # Errors
    /// Pulls are denied or get no response, so another reader would fail too.
    pub(super) async fn next(&mut self) -> Result<Option<StreamMessage>, ApiError> {
        while self.has_more {
            let mut pull = match self.pull.take() {
                Some(pull) => pull,
                None => self.send_pull().await?,
            };
            let delivery = self.receive(&mut pull).await?;
            let facts = delivery
                .as_ref()
                .and_then(|message| reply::parse(message.reply.as_ref()?));
            let Some(facts) = facts else {
                let has_expired =
                    delivery.is_some_and(|status| status.status == Some(StatusCode::TIMEOUT));
                self.is_broken = self.has_lost_connection() || (pull.received == 0 && !has_expired);
                self.has_more = pull.received > 0 && !self.is_broken;
                continue;
            };
            self.delivered += 1;
            if facts.consumer_sequence != self.delivered {
                // A delivery was lost, and its message would look deleted.
                self.is_broken = true;
                break;
            }
            self.has_more = facts.pending > 0;
            pull.received += 1;
            self.pull = (pull.received < self.pull_messages).then_some(pull);
            return Ok(delivery.and_then(stored));
        }
        self.has_more = false;
        Ok(None)
    }

    /// Lets [`next`](Self::next) wait for a new message, for the lifetime of a pull. Returns false
    /// if the reader cannot continue without a gap.
    pub(super) const fn expect_more(&mut self) -> bool {
        self.has_more = !self.is_broken;
        self.has_more
    }

    /// Deletes the consumer.
    pub(super) async fn close(self) {
        self.consumer.delete().await;
    }

    fn pull_subject(&self) -> String {
        let operation = format!("CONSUMER.MSG.NEXT.{}", self.consumer.path);
        self.receiver.api.subject(&operation)
    }

    fn has_lost_connection(&self) -> bool {
        *self.receiver.losses().borrow() > 0
    }

    async fn send_pull(&self) -> Result<Pull, ApiError> {
        let client = &self.receiver.client;
        let request = json!({
            "batch": self.pull_messages,
            "max_bytes": PULL_BYTES.max(self.receiver.max_payload() + DELIVERY_OVERHEAD_BYTES),
            "expires": nanoseconds(PULL_LIFETIME),
        });
        let send = async {
            let reply = client.new_inbox();
            let inbox = client.subscribe(reply.clone()).await.ok()?;
            let payload = request.to_string().into();
            let sent = client.publish_with_reply(self.pull_subject(), reply, payload);
            sent.await.ok()?;
            Some(Pull { inbox, received: 0 })
        };
        let sent = timeout(SEND_TIMEOUT, send).await;
        sent.ok().flatten().ok_or(ApiError::Dead)
    }

    /// A delivery or a status. `None`: the pull has ended without a status.
    async fn receive(&self, pull: &mut Pull) -> Result<Option<Message>, ApiError> {
        // Most messages have arrived already, and need no timer.
        if let Some(message) = pull.inbox.next().now_or_never() {
            return Ok(message);
        }
        let subject = self.pull_subject();
        let subjects = [subject.as_str()];
        let mut losses = self.receiver.losses();
        tokio::select! {
            biased;
            message = timeout(RESPONSE_TIMEOUT, pull.inbox.next()) => match message {
                Ok(message) => Ok(message),
                // Old servers send no status for a pull whose bytes are used up exactly.
                Err(_elapsed) if pull.received > 0 => Ok(None),
                Err(_elapsed) => Err(ApiError::TimedOut(subject.clone())),
            },
            _lost = losses.wait_for(|losses| *losses > 0) => Ok(None),
            () = self.receiver.denied.wait_for(0, &subjects) => Err(ApiError::Denied(subject.clone())),
        }
    }
}

pub(super) fn nanoseconds(duration: Duration) -> u64 {
    duration.as_nanos().try_into().unwrap_or(u64::MAX)
}
