//! Publishes restored messages to the target stream in order, with many in flight, and stops at the
//! first failure. It never retries: the next run reads the target and publishes what is missing.
//!
//! One connection keeps the order, so a killed process leaves a gapless prefix of the messages.
//! After any other failure, messages that were in flight may be stored after a gap. The header
//! `Nats-Expected-Last-Sequence` would not prevent that, since another publisher's message can fill
//! the gap, and it would break `republish` (docs/internals/architecture.md).

use std::collections::VecDeque;
use std::time::Duration;

use jetsink_nats::{Answer, NatsError, Refused, Requests, SendError, Stored, Ticket, WrongStream};
use jetsink_sinks_nats::{RestoreTarget, StreamCopy};
use tokio::time::timeout_at;

use crate::pacer::Pacer;

/// As many as the nats sink has in flight (docs/internals/architecture.md#publishing).
pub(super) const MAX_IN_FLIGHT: usize = 500;
/// Far below what a server queues for a stream before it drops messages.
const MAX_BYTES_IN_FLIGHT: usize = 8 << 20;
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(30);

/// Why publishing stops.
#[derive(Debug, thiserror::Error)]
pub(super) enum RestorePublishError {
    #[error("the connection was lost")]
    Interrupted,
    #[error(transparent)]
    Nats(#[from] NatsError),
    #[error("message {0} cannot be sent: {1}")]
    Send(u64, SendError),
    #[error("message {0} was not stored: {1}")]
    Refused(u64, Refused),
    #[error("message {0} is not in the target stream: {1}")]
    OtherStream(u64, WrongStream),
    #[error(
        "the target stream confirmed message {0} with an old sequence: either the stream was \
         recreated, or its duplicate window still has the id of a removed message"
    )]
    OldSequence(u64),
    #[error("another restore is publishing the same messages")]
    ConcurrentRestore,
}

/// A message that was sent.
struct SentCopy {
    /// Matches the server's response with this message.
    ticket: Ticket,
    /// Its sequence in the source.
    sequence: u64,
    bytes: usize,
    is_confirmed: bool,
}

/// Publishes to one stream.
pub(super) struct RestorePublisher<'a> {
    requests: Requests,
    target: &'a RestoreTarget,
    /// The last sequence of the target before the first publish.
    known_end: u64,
    max_in_flight: usize,
    pacer: Pacer,
    /// The sent messages, from the oldest unconfirmed message on. If a confirmation is lost, the
    /// window fills up and publishing stops.
    window: VecDeque<SentCopy>,
    bytes_in_flight: usize,
    duplicates: usize,
    pub(super) confirmed: u64,
}

impl<'a> RestorePublisher<'a> {
    /// `rate` is in messages per second.
    pub(super) fn new(
        requests: Requests,
        target: &'a RestoreTarget,
        known_end: u64,
        max_in_flight: usize,
        rate: Option<u32>,
    ) -> Self {
        Self {
            requests,
            target,
            known_end,
            max_in_flight,
            pacer: Pacer::new(rate),
            window: VecDeque::new(),
            bytes_in_flight: 0,
            duplicates: 0,
            confirmed: 0,
        }
    }

    /// Sends the copy of the message with this sequence, once there is room for it.
    pub(super) async fn publish(
        &mut self,
        sequence: u64,
        copy: StreamCopy,
    ) -> Result<(), RestorePublishError> {
        if self.window.len() >= self.max_in_flight {
            // Room for many messages lets the client send them in one write.
            self.confirm_until(self.max_in_flight * 3 / 4).await?;
        }
        while self.bytes_in_flight > MAX_BYTES_IN_FLIGHT {
            self.confirm_next().await?;
        }
        self.keep_pace().await?;
        if self.requests.is_interrupted() {
            return Err(RestorePublishError::Interrupted);
        }
        let bytes = copy.headers.total_bytes() + copy.body.len();
        let sent = self
            .requests
            .publish(&copy.subject, &copy.headers, copy.body);
        let ticket = sent
            .await
            .map_err(|error| RestorePublishError::Send(sequence, error))?;
        self.bytes_in_flight += bytes;
        self.window.push_back(SentCopy {
            ticket,
            sequence,
            bytes,
            is_confirmed: false,
        });
        Ok(())
    }

    /// Waits until at most this many messages are in flight.
    pub(super) async fn confirm_until(
        &mut self,
        in_flight: usize,
    ) -> Result<(), RestorePublishError> {
        while self.window.len() > in_flight {
            self.confirm_next().await?;
        }
        Ok(())
    }

    /// Waits until the rate limit allows the next message.
    async fn keep_pace(&mut self) -> Result<(), RestorePublishError> {
        // Read confirmations while waiting, to notice a failure before more is sent.
        while !self.window.is_empty()
            && let Some(due) = self.pacer.due()
            && let Ok(confirmed) = timeout_at(due, self.confirm_next()).await
        {
            confirmed?;
        }
        self.pacer.wait().await;
        self.pacer.note_sent(1);
        Ok(())
    }

    /// Waits for one confirmation, verifies it, and advances the window.
    async fn confirm_next(&mut self) -> Result<(), RestorePublishError> {
        let Some((ticket, Answer::Published(response))) =
            self.requests.next(CONFIRMATION_TIMEOUT).await?
        else {
            return Err(RestorePublishError::Interrupted);
        };
        let mut window = self.window.iter_mut();
        let sent = window.find(|sent| sent.ticket == ticket);
        let sent = sent.ok_or(RestorePublishError::Interrupted)?;
        sent.is_confirmed = true;
        self.bytes_in_flight -= sent.bytes;
        let sequence = sent.sequence;
        let stored = response.map_err(|refused| RestorePublishError::Refused(sequence, refused))?;
        self.verify(sequence, stored)?;
        self.confirmed += 1;
        while self.window.front().is_some_and(|sent| sent.is_confirmed) {
            self.window.pop_front();
        }
        Ok(())
    }

    /// Checks that the target stream stored the message after `known_end`.
    ///
    /// Up to [`MAX_IN_FLIGHT`] duplicates are normal, because a killed restore's last messages can
    /// arrive late. More duplicates mean that another restore is running. That restore could get
    /// further ahead than the server's duplicate window reaches, so this restore stops.
    fn verify(&mut self, sequence: u64, stored: Stored) -> Result<(), RestorePublishError> {
        let stored = self
            .target
            .verify(stored)
            .map_err(|wrong| RestorePublishError::OtherStream(sequence, wrong))?;
        if stored.sequence() <= self.known_end {
            return Err(RestorePublishError::OldSequence(sequence));
        }
        self.duplicates += usize::from(stored.is_duplicate());
        if self.duplicates > MAX_IN_FLIGHT {
            return Err(RestorePublishError::ConcurrentRestore);
        }
        Ok(())
    }
}
