//! Finds the envelopes in one line of JSON, and writes the line with their bodies.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::clock::Timestamp;
use jetsink_base::json;
use jetsink_message::record::payload::PayloadWriter;
use jetsink_message::record::{JsonBody, PayloadMode};
use jetsink_stages::encryption::{DecryptError, Decryptor, MessageName, is_envelope};

/// The fields of records and of dead letters that have the payload.
const BODY_FIELDS: [&str; 2] = ["payload", "payload_sealed"];

/// Why a line is left out.
#[derive(Debug, thiserror::Error)]
pub(super) enum LineError {
    #[error("it is not JSON: {0}")]
    NotJson(String),
    #[error(transparent)]
    Envelope(#[from] DecryptError),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Found {
    Envelope,
    NoEnvelope,
}

pub(super) struct Filter {
    pub(super) decryptor: Decryptor,
    pub(super) is_raw: bool,
    pub(super) ignores_identity: bool,
}

impl Filter {
    /// Appends what the command writes for this line. After an error, `out` must not be used.
    pub(super) fn apply(&self, line: &str, out: &mut Vec<u8>) -> Result<Found, LineError> {
        // Not strict JSON: around a body that is stored in plain text, a record is one level deeper.
        serde_json::from_str::<serde::de::IgnoredAny>(line)
            .map_err(|error| LineError::NotJson(json::describe(&error)))?;
        let found = match envelope_in(line) {
            Some(envelope) => {
                self.write_body(&envelope, &[MessageName::default()], out)?;
                Found::Envelope
            }
            None => self.write_record(line, out)?,
        };
        if !self.is_raw {
            out.push(b'\n');
        }
        Ok(found)
    }

    /// In a table the column of the payload can have any name. Where it has the usual one, no other
    /// field is tried, since publishers choose their values.
    fn write_record(&self, record: &str, out: &mut Vec<u8>) -> Result<Found, LineError> {
        let fields = json::fields(record).unwrap_or_default();
        let has_usual_name = fields
            .iter()
            .any(|(name, _)| BODY_FIELDS.contains(&&**name));
        let can_be_body =
            |name: &str| BODY_FIELDS.contains(&name) || !(has_usual_name || name == "headers");
        let envelopes = fields.iter();
        let envelopes: Vec<_> = envelopes
            .map(|(name, value)| can_be_body(name).then(|| envelope_in(value)).flatten())
            .collect();
        if envelopes.iter().all(Option::is_none) {
            self.write_text(record, out);
            return Ok(Found::NoEnvelope);
        }
        let names = self.names(record);
        let mut separator = "{";
        for ((name, value), envelope) in fields.iter().zip(envelopes) {
            self.write_text(&format!("{separator}{}:", json::quoted(name)), out);
            separator = ",";
            match envelope {
                Some(envelope) => self.write_body(&envelope, &names, out)?,
                None => self.write_text(value, out),
            }
        }
        self.write_text("}", out);
        Ok(Found::Envelope)
    }

    /// The record of a copy that the nats sink has made has the envelope of its `original`.
    fn names(&self, record: &str) -> Vec<MessageName> {
        if self.ignores_identity {
            return vec![MessageName::default()];
        }
        let original = json::field(record, "original").map(name_in);
        let original = original.filter(|name| name.sequence.is_some());
        std::iter::once(name_in(record)).chain(original).collect()
    }

    fn write_text(&self, text: &str, out: &mut Vec<u8>) {
        if !self.is_raw {
            out.extend_from_slice(text.as_bytes());
        }
    }

    /// Writes the payload as a record without encryption would have it.
    fn write_body(
        &self,
        envelope: &str,
        names: &[MessageName],
        out: &mut Vec<u8>,
    ) -> Result<(), LineError> {
        let body = self.decryptor.open(envelope.as_bytes(), names)?;
        if self.is_raw {
            out.extend_from_slice(&body);
            return Ok(());
        }
        PayloadWriter::new(PayloadMode::JsonOrEnvelope)
            .write_body(&JsonBody::new(&body), out)
            .map_err(|refusal| LineError::NotJson(refusal.detail))
    }
}

/// The envelope that a JSON value is or contains. A text column has it as a string, and
/// `payload_mode` can have wrapped it.
fn envelope_in(value: &str) -> Option<String> {
    let value = json::string(value).unwrap_or(Cow::Borrowed(value));
    let value = json::strict(value.as_bytes())?;
    if is_envelope(value) {
        return Some(value.to_owned());
    }
    let encoding = json::field(json::field(value, "_nats_sinks")?, "payload_encoding")?;
    let payload = json::string(json::field(value, "payload")?)?;
    let payload = match &*json::string(encoding)? {
        "base64" => STANDARD.decode(&*payload).ok()?,
        _ => payload.into_owned().into_bytes(),
    };
    let envelope = json::strict(&payload).filter(|payload| is_envelope(payload))?;
    Some(envelope.to_owned())
}

fn name_in(record: &str) -> MessageName {
    // ClickHouse exports large numbers as strings.
    let text = |name| {
        let value = json::field(record, name).filter(|value| *value != "null")?;
        Some(json::string(value).unwrap_or(Cow::Borrowed(value)))
    };
    let exact_time = text("timestamp_ns").and_then(|time| time.parse().ok());
    MessageName {
        stream: text("stream").map(Cow::into_owned),
        sequence: text("stream_sequence").and_then(|sequence| sequence.parse().ok()),
        stored_at: exact_time
            .map(|time| Timestamp(time)..=Timestamp(time))
            .or_else(|| times_rounded_to(&text("timestamp")?)),
    }
}

/// The times that can have been rounded or cut to this text of RFC 3339.
fn times_rounded_to(text: &str) -> Option<RangeInclusive<Timestamp>> {
    let Timestamp(time) = Timestamp::from_rfc3339(text)?;
    let (_, fraction) = text.split_once('.').unwrap_or_default();
    let digits = fraction.bytes().take_while(u8::is_ascii_digit).count();
    let nanos_per_last_digit = (digits..9).fold(1_i64, |unit, _| unit * 10);
    let error = nanos_per_last_digit - 1;
    Some(Timestamp(time.saturating_sub(error))..=Timestamp(time.saturating_add(error)))
}
