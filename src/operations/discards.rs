//! Writes the log of discarded dead letters (docs/reference/formats.md#discards). It
//! lets `jetsink audit` tell a message that an operator discarded from a lost message.
//!
//! The records have a stream of their own. In the dead-letter stream they would count as dead
//! letters for alerts, limits and earlier releases.

use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_base::error::chain;
use jetsink_dead_letter::Summary;
use jetsink_dead_letter::discards::{DiscardedMessage, SCHEMA, STREAM};
use jetsink_message::envelope::Headers;
use jetsink_nats::{
    Answer, ApiError, Connection, NatsError, Refused, Requests, SendError, create_stream,
};
use serde::Deserialize as _;
use serde_json::{Value, json};

const SUBJECT: &str = "$JETSINK.DISCARDS";
/// Room for about 500,000 messages. Then the oldest records go.
const STREAM_BYTES: u64 = 64 << 20;
/// The most messages per record, which keeps a record far below any usual `max_payload`.
const RECORD_MESSAGES: usize = 64;
/// The operator's reason is cut to this length, for the same purpose.
const REASON_CHARACTERS: usize = 500;
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10);

/// The message that a line of `dlq discard --audit-file` names, and when it was discarded.
pub(crate) fn parse_audit_line(line: &[u8]) -> Option<(DiscardedMessage, Timestamp)> {
    let line: Value = serde_json::from_slice(line).ok()?;
    line.get("action").filter(|action| *action == "discard")?;
    let discarded_at = Timestamp::from_rfc3339(line.get("at")?.as_str()?)?;
    Some((DiscardedMessage::deserialize(&line).ok()?, discarded_at))
}

/// Why a discard is not recorded.
#[derive(Debug, thiserror::Error)]
enum DiscardPublishError {
    #[error(transparent)]
    Nats(#[from] NatsError),
    #[error("{SUBJECT}: {0}")]
    Send(#[from] SendError),
    #[error("{SUBJECT}: {0}")]
    Refused(#[from] Refused),
}

/// The discard goes on without its record.
#[derive(Debug, thiserror::Error)]
/// A warning that a discard could not be recorded. The dead letters are discarded anyway.
#[error(
    "this discard is not recorded in stream {STREAM}, so jetsink audit will call its messages \
     missing unless it gets the audit lines by --discards FILE: {0}"
)]
pub(crate) struct NotRecorded(String);

impl NotRecorded {
    pub(crate) fn cause(&self) -> &str {
        &self.0
    }
}

/// Records the discards of one command, and creates the stream on first use.
#[derive(Debug)]
pub(crate) struct DiscardRecorder {
    connection: Connection,
    dead_letter_stream: String,
    /// The reason that the operator gave.
    because: String,
    state: RecorderState,
}

#[derive(Debug)]
enum RecorderState {
    Unopened,
    Open(Box<Requests>),
    Failed,
}

impl DiscardRecorder {
    pub(crate) fn new(connection: &Connection, dead_letter_stream: &str, because: &str) -> Self {
        Self {
            connection: connection.clone(),
            dead_letter_stream: dead_letter_stream.to_owned(),
            because: because.chars().take(REASON_CHARACTERS).collect(),
            state: RecorderState::Unopened,
        }
    }

    /// Call this before the dead letters are deleted, so that an audit always finds the letter or
    /// its record.
    ///
    /// # Errors
    /// Only the first failure is returned. After it the recorder does nothing.
    pub(crate) async fn record(&mut self, letters: &[&Summary]) -> Result<(), NotRecorded> {
        let messages = letters.iter().copied().filter_map(DiscardedMessage::of);
        let messages: Vec<_> = messages.collect();
        if messages.is_empty() {
            return Ok(());
        }
        let recorded = self.try_record(&messages).await;
        recorded.map_err(|error| NotRecorded(chain(&error)))
    }

    async fn try_record(
        &mut self,
        messages: &[DiscardedMessage],
    ) -> Result<(), DiscardPublishError> {
        // The state stays `Failed` if an error returns early.
        let mut requests = match std::mem::replace(&mut self.state, RecorderState::Failed) {
            RecorderState::Unopened => Box::new(self.open().await?),
            RecorderState::Open(requests) => requests,
            RecorderState::Failed => return Ok(()),
        };
        let mut headers = Headers::new();
        headers.append("Nats-Expected-Stream", STREAM);
        for part in messages.chunks(RECORD_MESSAGES) {
            let body = record(&self.dead_letter_stream, &self.because, part).to_string();
            requests.publish(SUBJECT, &headers, body.into()).await?;
        }
        while let Some((_, response)) = requests.next(CONFIRMATION_TIMEOUT).await? {
            if let Answer::Published(Err(refused)) = response {
                return Err(refused.into());
            }
        }
        self.state = RecorderState::Open(requests);
        Ok(())
    }

    async fn open(&self) -> Result<Requests, NatsError> {
        match self.connection.stream(STREAM).await {
            Err(ApiError::StreamNotFound) => self.create_stream().await?,
            found => drop(found?),
        }
        Requests::open(&self.connection).await
    }

    /// Creates the stream of discards, with as many replicas as the dead-letter stream has.
    async fn create_stream(&self) -> Result<(), NatsError> {
        let dead_letters = self.connection.stream(&self.dead_letter_stream).await?;
        let config = json!({
            "name": STREAM,
            "description": "Records of discarded dead letters, for jetsink audit",
            "subjects": [SUBJECT],
            "retention": "limits",
            "storage": "file",
            "discard": "old",
            "max_bytes": STREAM_BYTES,
            "num_replicas": dead_letters.config.num_replicas.max(1),
        });
        create_stream(&self.connection, STREAM, &config).await?;
        Ok(())
    }
}

fn record(dead_letter_stream: &str, because: &str, messages: &[DiscardedMessage]) -> Value {
    json!({
        "schema": SCHEMA,
        "dead_letter_stream": dead_letter_stream,
        "because": because,
        "messages": messages,
    })
}

#[cfg(test)]
mod tests {
    use jetsink_dead_letter::discards::{DiscardRecordError, parse_record};

    use super::*;

    const STORED_AT: &str = "2026-12-01T10:00:00.123456789Z";

    fn message() -> DiscardedMessage {
        DiscardedMessage {
            stream: "ORDERS".into(),
            consumer: Some("archive".into()),
            stream_sequence: 17,
            timestamp: Some(STORED_AT.into()),
        }
    }

    #[test]
    fn a_record_has_the_documented_form() {
        let documented = json!({
            "schema": "jetsink.discard.v1",
            "dead_letter_stream": "ORDERS_DLQ",
            "because": "test data",
            "messages": [
                { "stream": "ORDERS", "consumer": "archive", "stream_sequence": 17, "timestamp": STORED_AT },
            ],
        });
        assert_eq!(record("ORDERS_DLQ", "test data", &[message()]), documented);
        let parsed = parse_record(documented.to_string().as_bytes());
        assert_eq!(parsed, Ok(vec![message()]));
        assert_eq!(
            message().stored_at().unwrap().0 % 1_000_000_000,
            123_456_789
        );
    }

    #[test]
    fn a_later_version_is_told_from_other_messages() {
        let newer = parse_record(br#"{"schema":"jetsink.discard.v2","messages":7}"#);
        assert_eq!(newer, Err(DiscardRecordError::Newer));
        for body in [
            "",
            "[]",
            r#"{"schema":"x"}"#,
            r#"{"schema":"jetsink.discard.v1"}"#,
        ] {
            assert_eq!(
                parse_record(body.as_bytes()),
                Err(DiscardRecordError::Foreign)
            );
        }
    }

    #[test]
    fn only_the_audit_line_of_a_discard_names_a_message() {
        let line = |action: &str| {
            let mut line = json!(message());
            line["action"] = action.into();
            line["at"] = STORED_AT.into();
            parse_audit_line(line.to_string().as_bytes()).map(|(message, _)| message)
        };
        assert_eq!(line("discard"), Some(message()));
        assert_eq!(line("discard_failed"), None);
        assert_eq!(parse_audit_line(b"discarded 1, kept 0\n"), None);
    }
}
