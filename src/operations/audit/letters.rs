//! Reads the dead-letter stream for an audit. A message with a dead letter needs no record in the
//! sink.

use jetsink_base::clock::Timestamp;
use jetsink_dead_letter::{Form, is_newer, summarise};
use jetsink_nats::{Connection, NatsError, PublisherSettings, find_capturing_stream};
use jetsink_sinks_contract::RecordVisitor as _;

use super::AuditError;
use super::messages::StoredMessages;
use super::snapshot::AuditSnapshot;
use super::window::{AuditWindow, DeadLetterStatus};
use crate::progress::ProgressReporter;

/// The dead-letter stream.
pub(super) struct AuditedDeadLetters<'a> {
    connection: &'a Connection,
    stream: String,
    messages: StoredMessages<'a>,
}

impl<'a> AuditedDeadLetters<'a> {
    /// Opens the configured stream, or else the stream that captures the dead-letter subjects.
    pub(super) async fn open(
        connection: &'a Connection,
        settings: &PublisherSettings,
        progress: &'a dyn ProgressReporter,
    ) -> Result<Self, NatsError> {
        let subject = settings.captured_subjects();
        let stream = match &settings.stream {
            Some(stream) => stream.clone(),
            None => find_capturing_stream(connection, &subject)
                .await?
                .ok_or_else(|| {
                    NatsError::Missing(format!(
                        "no stream captures {subject}, so the dead letters cannot be read; create one \
                         with jetsink dlq init"
                    ))
                })?,
        };
        Ok(Self {
            connection,
            messages: StoredMessages::open(connection, &stream, progress).await?,
            stream,
        })
    }

    /// Marks the messages that have a dead letter in `window`, the range of sequences that is being
    /// audited. The dead letters of other pipelines, which can share the stream, are ignored.
    pub(super) async fn add_to_window(
        &self,
        snapshot: &AuditSnapshot,
        window: &mut AuditWindow,
    ) -> Result<(), AuditError> {
        let sequences = self.messages.present_sequences().await?;
        let mut messages = self.messages.read("reading dead letters", &sequences);
        while let Some(message) = messages.next().await? {
            let Some(letter) = summarise(&message.headers, &message.body) else {
                if is_newer(&message.headers, &message.body) {
                    window.warn(format!(
                        "stream {} has dead letters of a newer jetsink, which were not read",
                        self.stream
                    ));
                }
                continue;
            };
            let is_of_durable =
                snapshot.owns_letter(letter.stream.as_deref(), letter.consumer.as_deref());
            // A large dead letter is split into parts, of which only the first counts.
            if let Some(sequence) = letter.stream_sequence
                && is_of_durable
                && letter.form != Form::LaterPart
            {
                window.add_letter(
                    DeadLetterStatus::Present,
                    sequence,
                    letter.stored_at,
                    message.stored_at,
                );
            }
        }
        Ok(())
    }

    /// Returns how many dead letters have been removed from the stream, for all pipelines together.
    pub(super) async fn removed_count(&self) -> Result<u64, AuditError> {
        let state = self.connection.stream(&self.stream).await?.state;
        Ok(state.last_seq.saturating_sub(state.messages))
    }

    /// Whether the stream still has every dead letter since this time. Then none was redriven.
    pub(super) async fn is_complete_since(&self, time: Timestamp) -> Result<bool, AuditError> {
        let info = self.connection.stream(&self.stream).await?;
        Ok(info.created_at() <= time.0 && info.state.messages == info.state.last_seq)
    }
}
