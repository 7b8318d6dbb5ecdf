//! Reads which messages of the durable have a dead letter.

use super::AuditError;
use super::messages::{StoredMessages, sequences_between};
use super::window::Window;
use crate::base::clock::Timestamp;
use crate::dead_letter::{Form, is_newer, summarise};
use crate::message::envelope::SourceNames;
use crate::nats::{Connection, NatsError, PublisherSettings, find_capturing_stream};
use crate::operations::progress::Progress;
use crate::sinks::RecordVisitor as _;

/// The dead-letter stream.
pub(super) struct DeadLetters<'a> {
    connection: &'a Connection,
    stream: String,
    messages: StoredMessages<'a>,
}

impl<'a> DeadLetters<'a> {
    pub(super) async fn open(
        connection: &'a Connection,
        settings: &PublisherSettings,
        progress: &'a dyn Progress,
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

    /// Notes the dead letters of this durable in the window. Other pipelines can share the stream.
    pub(super) async fn mark(
        &self,
        source: &SourceNames,
        window: &mut Window,
    ) -> Result<(), AuditError> {
        let state = self.connection.stream(&self.stream).await?.state;
        let sequences = sequences_between(state.first_seq, state.last_seq);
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
            let is_of_durable = letter.stream.as_ref() == Some(&source.stream)
                && letter.consumer.is_none_or(|name| name == source.consumer);
            if let Some(sequence) = letter.stream_sequence
                && is_of_durable
                && letter.form != Form::LaterPart
            {
                window.add_letter(sequence, letter.stored_at, message.stored_at);
            }
        }
        Ok(())
    }

    /// Whether the stream still has every dead letter since this time. Then none was redriven.
    pub(super) async fn is_complete_since(&self, time: Timestamp) -> Result<bool, AuditError> {
        let info = self.connection.stream(&self.stream).await?;
        Ok(info.created_at() <= time.0 && info.state.messages == info.state.last_seq)
    }
}
