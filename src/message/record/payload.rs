//! What is stored of a message, and how a record contains a payload (docs/reference/formats.md#payloads).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::json;
use jetsink_base::reason::ReasonCode;
use jetsink_disposition::Refusal;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::Record;
use super::body::JsonBody;
use crate::envelope::{Body, Envelope};

/// What is stored of a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
// The JSON Schema of the configuration has published the name `Record`.
#[serde(rename = "Record", rename_all = "snake_case")]
pub enum RecordContent {
    /// One JSON object with subject, sequence, headers, payload and so on.
    #[default]
    Full,
    /// The payload.
    Payload,
    /// The bytes of the payload without an envelope, and the string of a transform without quotes.
    Raw,
}

impl RecordContent {
    pub const ALL: &'static [Self] = &[Self::Full, Self::Payload, Self::Raw];

    /// The name in the configuration, and in the lock file of a directory.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Payload => "payload",
            Self::Raw => "raw",
        }
    }
}

/// How a record contains the payload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PayloadMode {
    /// Strict JSON as it is, anything else in an envelope.
    #[default]
    JsonOrEnvelope,
    /// Strict JSON as it is, anything else refused.
    JsonOnly,
    /// Always an envelope: text where it is UTF-8, else bytes.
    TextEnvelope,
    /// Always an envelope of bytes.
    BytesEnvelope,
}

/// Writes payloads as JSON values on one line.
#[derive(Debug)]
pub struct PayloadWriter {
    mode: PayloadMode,
    text: String,
}

impl PayloadWriter {
    pub fn new(mode: PayloadMode) -> Self {
        Self {
            mode,
            text: String::new(),
        }
    }

    /// The JSON of the payload, if a record holds it as a value and not in an envelope.
    pub(super) fn as_value<'a>(&self, body: &JsonBody<'a>) -> Option<&'a str> {
        match self.mode {
            PayloadMode::JsonOrEnvelope | PayloadMode::JsonOnly => body.text(),
            PayloadMode::TextEnvelope | PayloadMode::BytesEnvelope => None,
        }
    }

    /// Appends the payload of the envelope; `null` if the server left the payload out.
    ///
    /// # Errors
    /// The mode requires JSON and the payload is not JSON. Nothing was appended.
    pub(crate) fn write(
        &mut self,
        envelope: &Envelope,
        body: &JsonBody<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        if envelope.body != Body::Present {
            out.extend_from_slice(b"null");
            return Ok(());
        }
        self.write_body(body, out)
    }

    /// Appends a payload that is present.
    ///
    /// # Errors
    /// As [`PayloadWriter::write`].
    pub fn write_body(&mut self, body: &JsonBody<'_>, out: &mut Vec<u8>) -> Result<(), Refusal> {
        let payload = body.bytes();
        match self.mode {
            PayloadMode::JsonOrEnvelope => match body.text() {
                Some(value) => json::write_on_one_line(value, out),
                None => self.write_envelope(payload, true, out),
            },
            PayloadMode::JsonOnly => {
                json::write_on_one_line(body.text().ok_or_else(|| not_json(body))?, out);
            }
            PayloadMode::TextEnvelope => self.write_envelope(payload, true, out),
            PayloadMode::BytesEnvelope => self.write_envelope(payload, false, out),
        }
        Ok(())
    }

    /// Appends the payload for a file that contains nothing else: byte for byte, if the mode allows it.
    ///
    /// # Errors
    /// As [`PayloadWriter::write`].
    pub(crate) fn write_alone(
        &mut self,
        record: &Record,
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        let body = record.json_body();
        match self.mode {
            PayloadMode::JsonOrEnvelope => out.extend_from_slice(&record.payload),
            PayloadMode::JsonOnly => {
                require_json(record)?;
                out.extend_from_slice(&record.payload);
            }
            PayloadMode::TextEnvelope | PayloadMode::BytesEnvelope => {
                self.write(record, &body, out)?
            }
        }
        Ok(())
    }

    /// Appends the payload without an envelope, whatever the mode.
    ///
    /// # Errors
    /// As [`PayloadWriter::write`].
    pub(super) fn write_raw(&self, record: &Record, out: &mut Vec<u8>) -> Result<(), Refusal> {
        if self.mode == PayloadMode::JsonOnly {
            require_json(record)?;
        }
        match record.computed_text() {
            Some(text) => out.extend_from_slice(text.as_bytes()),
            None => out.extend_from_slice(&record.payload),
        }
        Ok(())
    }

    fn write_envelope(&mut self, payload: &[u8], text_allowed: bool, out: &mut Vec<u8>) {
        let text = if text_allowed {
            std::str::from_utf8(payload).ok()
        } else {
            None
        };
        let (encoding, format) = if text.is_some() {
            ("utf-8", "text")
        } else {
            ("base64", "bytes")
        };
        out.extend_from_slice(b"{\"_nats_sinks\":{\"payload_encoding\":\"");
        out.extend_from_slice(encoding.as_bytes());
        out.extend_from_slice(b"\",\"payload_envelope_version\":1,\"payload_format\":\"");
        out.extend_from_slice(format.as_bytes());
        out.extend_from_slice(b"\",\"sha256\":\"");
        json::write_hex(&Sha256::digest(payload), out);
        out.extend_from_slice(b"\",\"size_bytes\":");
        json::write_number(u64::try_from(payload.len()).unwrap_or(u64::MAX), out);
        out.extend_from_slice(b"},\"payload\":");
        match text {
            Some(text) => json::write_string(text, out),
            None => {
                out.push(b'"');
                write_base64(payload, &mut self.text, out);
                out.push(b'"');
            }
        }
        out.push(b'}');
    }
}

/// Appends standard base64; `text` is a buffer that is used again.
pub(super) fn write_base64(bytes: &[u8], text: &mut String, out: &mut Vec<u8>) {
    text.clear();
    STANDARD.encode_string(bytes, text);
    out.extend_from_slice(text.as_bytes());
}

/// Applies `json_only` to a payload that is stored as it came.
///
/// # Errors
/// The message has a payload, and the payload is not strict JSON.
pub fn require_json(record: &Record) -> Result<(), Refusal> {
    let body = record.json_body();
    if record.body == Body::Present && !body.is_json() {
        return Err(not_json(&body));
    }
    Ok(())
}

#[cold]
fn not_json(body: &JsonBody<'_>) -> Refusal {
    let cause = body.why_not_json();
    Refusal {
        reason: ReasonCode::PayloadNotJson,
        detail: format!("payload_mode is json_only and the payload is not strict JSON: {cause}"),
    }
}
