//! The record of discarded dead letters and of edits (docs/reference/formats.md#discards).

use jetsink_base::clock::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Form, Summary};

/// One stream for the account, so that permissions can name it.
pub const STREAM: &str = "JETSINK_DISCARDS";
pub const SCHEMA: &str = "jetsink.discard.v1";
const SCHEMA_FAMILY: &str = "jetsink.discard.";

/// Identifies the message whose dead letter was discarded. A line of `--audit-file` has the same
/// fields.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiscardedMessage {
    pub stream: String,
    pub consumer: Option<String>,
    pub stream_sequence: u64,
    pub timestamp: Option<String>,
}

impl DiscardedMessage {
    /// Returns the message that a dead letter is about. Returns `None` if the letter does not name
    /// it, or is a later part of a split dead letter.
    pub fn of(letter: &Summary) -> Option<Self> {
        if letter.form == Form::LaterPart {
            return None;
        }
        Some(Self {
            stream: letter.stream.clone()?,
            consumer: letter.consumer.clone(),
            stream_sequence: letter.stream_sequence?,
            timestamp: letter.stored_at.map(Timestamp::rfc3339),
        })
    }

    /// When its stream stored the message.
    pub fn stored_at(&self) -> Option<Timestamp> {
        Timestamp::from_rfc3339(self.timestamp.as_ref()?)
    }
}

/// Why a message in the stream of discards cannot be parsed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiscardRecordError {
    #[error("a newer jetsink has written it")]
    Newer,
    #[error("it is not the record of a discard")]
    Foreign,
}

/// Returns the discarded messages that one record lists.
pub fn parse_record(body: &[u8]) -> Result<Vec<DiscardedMessage>, DiscardRecordError> {
    let record: Value = serde_json::from_slice(body).map_err(|_| DiscardRecordError::Foreign)?;
    match record.get("schema").and_then(Value::as_str) {
        Some(SCHEMA) => {
            let messages = record.get("messages").ok_or(DiscardRecordError::Foreign)?;
            Vec::deserialize(messages).map_err(|_| DiscardRecordError::Foreign)
        }
        Some(schema) if schema.starts_with(SCHEMA_FAMILY) => Err(DiscardRecordError::Newer),
        Some(_) | None => Err(DiscardRecordError::Foreign),
    }
}
