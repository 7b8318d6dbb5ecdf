//! The message that a command works on, from arguments, a file or a test case.

mod arguments;
mod header_lines;

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_base::input::{Input, InputError};
use jetsink_base::json;
use jetsink_base::subject::{SubjectError, SubjectPattern};
use serde::Deserialize;

pub(super) use arguments::{MessageArguments, WithoutPayload};
pub(super) use header_lines::HeaderLines;

pub(super) use jetsink_operations::message::OperationMessage;

/// The largest file that is read. No server accepts a larger message.
const MAX_FILE_BYTES: u64 = 64 << 20;

/// A message in a document.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Document {
    pub(super) subject: String,
    #[serde(default)]
    pub(super) headers: HeaderLines,
    pub(super) payload: Option<String>,
    pub(super) payload_base64: Option<String>,
    pub(super) stored_at: Option<String>,
}

/// Why there is no message. These texts do not quote a header value or a payload.
#[derive(Debug, thiserror::Error)]
pub(super) enum MessageError {
    #[error("cannot read {}", Input::argument(path))]
    Unreadable { path: PathBuf, source: InputError },
    #[error("{}: {what}", Input::argument(path))]
    Malformed { path: PathBuf, what: String },
    #[error("the subject is not valid for a message: {0}")]
    Subject(SubjectError),
    #[error("the subject has a wildcard; a message is published to one subject")]
    Wildcard,
    #[error("the header line {0}")]
    Header(&'static str),
}

impl Document {
    /// Reads a JSON file, `-` for standard input.
    fn read(path: &Path) -> Result<OperationMessage, MessageError> {
        let without_values = |error: serde_json::Error| {
            let what = if error.is_data() {
                "not a message"
            } else {
                "not valid JSON"
            };
            let cause = json::describe(&error);
            format!(
                "{what}: {cause}; it takes subject, headers, payload or payload_base64, stored_at"
            )
        };
        let document = serde_json::from_str(&read_text(path)?)
            .map_err(without_values)
            .and_then(Self::message);
        document.map_err(|what| MessageError::Malformed {
            path: path.to_path_buf(),
            what,
        })
    }

    /// The message, or what is wrong.
    pub(super) fn message(self) -> Result<OperationMessage, String> {
        check_subject(&self.subject).map_err(|error| error.to_string())?;
        let payload = match (self.payload, self.payload_base64) {
            (Some(text), None) => text.into(),
            (None, Some(text)) => STANDARD
                .decode(text)
                .map_err(|_| "payload_base64 is not base64")?
                .into(),
            (None, None) => Bytes::new(),
            (Some(_), Some(_)) => return Err("set only one of payload and payload_base64".into()),
        };
        let stored_at = match self.stored_at {
            None => SystemClock.now(),
            Some(text) => {
                Timestamp::from_rfc3339(&text).ok_or("stored_at is not an RFC 3339 time")?
            }
        };
        let (subject, headers) = (self.subject, self.headers.0);
        Ok(OperationMessage {
            subject,
            headers,
            payload,
            stored_at,
            stream_sequence: 0,
        })
    }
}

/// A subject that a message can be published to.
fn check_subject(subject: &str) -> Result<(), MessageError> {
    let pattern = SubjectPattern::parse(subject).map_err(MessageError::Subject)?;
    if pattern.is_literal() {
        Ok(())
    } else {
        Err(MessageError::Wildcard)
    }
}

/// The exact bytes of a payload in a file, or on standard input for the name `-`.
pub(super) fn read_bytes(path: &Path) -> Result<Bytes, MessageError> {
    let bytes = Input::argument(path).bytes(MAX_FILE_BYTES);
    bytes
        .map(Bytes::from)
        .map_err(|source| MessageError::Unreadable {
            path: path.to_path_buf(),
            source,
        })
}

/// The text of a document in a file, or on standard input for the name `-`.
pub(super) fn read_text(path: &Path) -> Result<String, MessageError> {
    let text = Input::argument(path).text(MAX_FILE_BYTES);
    text.map_err(|source| MessageError::Unreadable {
        path: path.to_path_buf(),
        source,
    })
}
