//! Checks a dead letter that the stream reports as a duplicate.
//!
//! Anybody who may publish to the dead-letter subject can guess the id of a dead letter, and
//! publish another message under it first. jetsink must not settle the original because of that
//! message. So it reads the stored message and compares it with the dead letter. A large dead
//! letter is published as several parts.

use jetsink_dead_letter::{Letter, Part, carries_the_same, part, summarise};
use jetsink_delivery::{DeadLetterError, PublishReceipt};
use tracing::warn;

use crate::ApiError;
use crate::dead_letters::publish::NatsPublisher;
use crate::dead_letters::stream::DeadLetterStream;
use crate::streams::stored::{StreamReader, found};

impl NatsPublisher {
    /// Compares a part of a dead letter (`number`, from 0) with the stored message. Publishes the
    /// part under a new id if they differ, or if the stored message was deleted or cannot be read:
    /// a second dead letter is better than a lost message.
    pub(super) async fn verify_duplicate(
        &self,
        letter: &Letter<'_>,
        (parts, number): (&[Part], usize),
        subject: &str,
        stream: &DeadLetterStream,
        receipt: PublishReceipt,
    ) -> Result<PublishReceipt, DeadLetterError> {
        let reader = StreamReader::new(&self.bound.connection, &receipt.stream);
        let stored = match found(reader.get(receipt.sequence.get()).await) {
            // The server may respond soon. A new id now would only store a good dead letter twice.
            Err(error @ (ApiError::TimedOut(_) | ApiError::Dead | ApiError::Server(_))) => {
                let cause = "it has a message with the id of this dead letter, and jetsink cannot read that message yet";
                return Err(DeadLetterError::Unavailable(format!("{cause}: {error}")));
            }
            stored => stored,
        };
        let is_same_letter = stored
            .as_ref()
            .ok()
            .and_then(Option::as_ref)
            .is_some_and(|stored| {
                let part = part(&stored.headers, &stored.body);
                stored.headers.raw_block().is_none() && carries_the_same(parts, number, part)
            });
        let Some(mut part) = parts.get(number).filter(|_| !is_same_letter).cloned() else {
            return Ok(receipt);
        };
        let text = match stored {
            Ok(Some(stored))
                if summarise(&stored.headers, &stored.body).is_some_and(|found| found.is_encrypted) =>
            {
                "the stream has an encrypted dead letter with this id, as it can after a restart; jetsink cannot compare the \
                 two, so it publishes this one with a new id"
                    .to_owned()
            }
            Ok(_) => format!(
                "the id of this dead letter belongs to another message or to a deleted one, so jetsink publishes it with a new id; \
                 if nobody deleted dead letters, check who may publish to {subject}"
            ),
            Err(error) => {
                self.bound
                    .connection
                    .observer
                    .count(&|metrics| metrics.dead_letters_unproven.increment());
                format!(
                    "the stream reports this dead letter as a duplicate, and jetsink cannot read the stored message, so it publishes \
                     the dead letter with a new id: {error}"
                )
            }
        };
        warn!(
            stream = receipt.stream,
            sequence = receipt.sequence,
            original_sequence = letter.envelope.stream_sequence,
            "{text}"
        );
        // An inbox name ends in a random token that nobody can guess. The new id is no longer than
        // the original id, so the part still fits.
        let inbox = self.bound.connection.client.new_inbox();
        let token = inbox.rsplit('.').next().unwrap_or_default();
        for (_, value) in part
            .headers
            .iter_mut()
            .filter(|(name, _)| name == "Nats-Msg-Id")
        {
            *value = format!("jetsink.dlq.{token}");
        }
        self.publish_part(subject, part, stream).await
    }
}
