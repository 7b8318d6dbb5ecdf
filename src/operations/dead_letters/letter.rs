//! A dead letter as the operations see it: its summary, and where it is stored. Its *original*, the
//! rejected message, is read only on demand.
//!
//! A dead letter that is too large for one message is stored as a chain of *parts*, in which each
//! part identifies the next.

use jetsink_base::clock::Timestamp;
use jetsink_dead_letter::{Form, PartId, Recovered, Summary, parse, part};
use jetsink_nats::StreamMessage;
use jetsink_stages::encryption::MessageName;
use serde_json::{Map, Value, json};

use super::DlqError;
use super::session::DlqSession;

/// The limit for all parts of a dead letter together, which are in memory at once. No server
/// accepts an original of more than 64 MiB.
const MAX_LETTER_BYTES: usize = 65 << 20;

/// One dead letter.
#[derive(Clone, Debug)]
pub struct Letter {
    /// Its sequence in the dead-letter stream; that of the first part where it has several.
    pub sequence: u64,
    /// The sequences of its other parts that were found.
    pub others: Vec<u64>,
    /// The part that has to come next; `None` where no part is missing.
    pub(crate) next: Option<PartId>,
    /// Another dead letter claims the same parts. Only one of the two can be genuine.
    pub(crate) shares_parts: bool,
    /// When the dead-letter stream stored it.
    pub(crate) stored_at: Timestamp,
    pub summary: Summary,
}

/// A dead letter, and the message of the dead-letter stream that holds it. `None` if the dead
/// letter is split over several messages.
pub type FoundLetter = (Letter, Option<StreamMessage>);

impl Letter {
    /// Its approximate size in memory, in bytes.
    pub(super) fn weight(&self) -> usize {
        let summary = &self.summary;
        let texts = [
            &summary.stream,
            &summary.consumer,
            &summary.reason,
            &summary.stage,
            &summary.error_type,
            &summary.error,
            &summary.error_position,
            &summary.message_id,
            &summary.idempotency_key,
            &summary.sink,
            &summary.body_unavailable,
        ];
        let text_bytes: usize = texts.into_iter().flatten().map(String::len).sum();
        size_of::<Self>() + summary.subject.len() + text_bytes
    }

    /// Creates a letter from its first stored message. The reader adds any further parts.
    pub(super) fn new(message: &StreamMessage, summary: Summary) -> Self {
        Self {
            sequence: message.sequence,
            others: Vec::new(),
            next: PartId::after(&message.headers, &message.body),
            shares_parts: false,
            stored_at: message.stored_at,
            summary,
        }
    }

    /// Whether a part is missing.
    pub fn is_incomplete(&self) -> bool {
        match self.summary.form {
            Form::FirstPart => self.next.is_some() || self.others.is_empty(),
            Form::LaterPart => true,
            Form::Json | Form::Original | Form::NatsSinks => false,
        }
    }

    /// Returns the sequences to delete with this letter. Parts that two letters claim are left out:
    /// one of the letters may be forged, and the genuine letter must stay complete.
    pub(crate) fn own_sequences(&self) -> impl Iterator<Item = u64> {
        let parts: &[u64] = if self.shares_parts { &[] } else { &self.others };
        std::iter::once(self.sequence).chain(parts.iter().copied())
    }

    /// The sequence of the last part that was found.
    pub(super) fn last_found(&self) -> u64 {
        self.others.last().copied().unwrap_or(self.sequence)
    }

    /// The reason code, or the error type where the dead letter has no reason.
    pub fn reason(&self) -> &str {
        self.summary
            .reason
            .as_deref()
            .or(self.summary.error_type.as_deref())
            .unwrap_or("-")
    }

    /// When its message was rejected, or else when the dead letter was stored.
    pub fn rejected_at(&self) -> Timestamp {
        self.summary.failed_at.unwrap_or(self.stored_at)
    }

    /// Returns the letter's metadata as a JSON object, with null for unknown values.
    pub fn facts(&self) -> Map<String, Value> {
        let of_stream = [
            ("sequence", json!(self.sequence)),
            ("second_part_sequence", json!(self.others.first())),
            ("incomplete", json!(self.is_incomplete())),
            ("dead_letter_stored_at", json!(self.stored_at.rfc3339())),
        ];
        let summary = json!(self.summary);
        let facts = summary.as_object().cloned().unwrap_or_default();
        facts
            .into_iter()
            .chain(of_stream.map(|(name, value)| (name.to_owned(), value)))
            .collect()
    }

    /// Returns all stored messages of the letter. `message` is the second element of a
    /// [`FoundLetter`]; if it is set, nothing has to be read.
    pub(crate) async fn messages(
        &self,
        session: &mut DlqSession,
        message: Option<StreamMessage>,
    ) -> Result<Vec<StreamMessage>, DlqError> {
        if let Some(message) = message {
            return Ok(vec![message]);
        }
        if self.is_incomplete() {
            return Err(DlqError::kept(
                "some of its parts are missing, or are too far apart in the stream",
            ));
        }
        let mut messages = Vec::new();
        let mut bytes = 0;
        for sequence in std::iter::once(&self.sequence).chain(&self.others) {
            let message = session.pages.get(*sequence).await?;
            let gone =
                || DlqError::kept(format!("message {sequence} is not in the stream any more"));
            let message = message.ok_or_else(gone)?;
            bytes += message.body.len();
            if bytes > MAX_LETTER_BYTES {
                return Err(DlqError::kept(format!(
                    "its parts have more than {MAX_LETTER_BYTES} bytes"
                )));
            }
            messages.push(message);
        }
        Ok(messages)
    }

    /// The original, as far as the dead letter has it. An encrypted body is opened if the session
    /// has keys.
    pub async fn original(
        &self,
        session: &mut DlqSession,
        message: Option<StreamMessage>,
    ) -> Result<Recovered, DlqError> {
        let mut original = self.as_stored(session, message).await?;
        if session.decryptor.has_keys()
            && let Some(sealed) = original.sealed.take()
        {
            let summary = &original.summary;
            let name = MessageName {
                stream: summary.stream.clone(),
                sequence: summary.stream_sequence,
                stored_at: summary.stored_at.map(|time| time..=time),
            };
            let body = session.decryptor.open(&sealed, &[name]);
            original.body = Some(
                body.map_err(|error| DlqError::kept(error.to_string()))?
                    .into(),
            );
        }
        Ok(original)
    }

    /// Like [`Self::original`], but does not decrypt the body.
    pub(super) async fn as_stored(
        &self,
        session: &mut DlqSession,
        message: Option<StreamMessage>,
    ) -> Result<Recovered, DlqError> {
        let messages = self.messages(session, message).await?;
        let parts: Vec<_> = messages
            .iter()
            .map(|message| part(&message.headers, &message.body))
            .collect();
        parse(&parts).map_err(|error| DlqError::kept(error.to_string()))
    }
}
