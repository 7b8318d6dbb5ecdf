//! One message as one line of JSON.
//!
//! The fields are those of docs/reference/formats.md#records. The encoder is written by hand for speed: it appends to the buffer of the
//! batch, allocates nothing for a record, and copies each payload once.

use std::collections::HashMap;

use bytes::Bytes;
use jetsink_base::json;
use jetsink_disposition::Refusal;

use super::Record;
use super::body::JsonBody;
use super::payload::{PayloadMode, PayloadWriter, RecordContent, write_base64};
use super::spelling::{self, is_object_chunk, resembles_envelope};
use super::time_text::TimeText;
use crate::envelope::{Body, Envelope, Headers, Metadata, Origin};
use crate::record::HeaderFilter;

/// Estimated size of a full record without subject, headers and payload.
pub const BYTES_PER_RECORD: usize = 256;

/// With more header lines than this, a map collects the lines of each name.
const FEW_HEADERS: usize = 32;

/// Encodes records, one line each.
#[derive(Debug)]
pub struct RecordEncoder {
    content: RecordContent,
    /// Whether a full record must let `restore` rebuild the exact payload.
    is_archive: bool,
    /// Chooses the headers of a full record.
    pub header_filter: HeaderFilter,
    payload: PayloadWriter,
    time: TimeText,
    text: String,
}

impl RecordEncoder {
    pub fn new(content: RecordContent, mode: PayloadMode) -> Self {
        Self {
            content,
            is_archive: false,
            header_filter: HeaderFilter::All,
            payload: PayloadWriter::new(mode),
            time: TimeText::default(),
            text: String::new(),
        }
    }

    /// An encoder for records that `restore` can read.
    pub fn for_archive(content: RecordContent, mode: PayloadMode) -> Self {
        Self {
            is_archive: true,
            ..Self::new(content, mode)
        }
    }

    #[must_use]
    pub fn with_header_filter(self, header_filter: HeaderFilter) -> Self {
        Self {
            header_filter,
            ..self
        }
    }

    /// Appends one line, its newline included. A raw payload keeps its own line breaks.
    ///
    /// # Errors
    /// The payload is not allowed in a record. The buffer is unchanged.
    pub fn write_record(&mut self, record: &Record, out: &mut Vec<u8>) -> Result<(), Refusal> {
        if self.content != RecordContent::Raw {
            return self.write(record, &record.json_body(), record.is_transformed(), out);
        }
        let start = out.len();
        self.payload.write_raw(record, out)?;
        if out.len() == start || !out.ends_with(b"\n") {
            out.push(b'\n');
        }
        Ok(())
    }

    /// As [`write_record`](Self::write_record), for an envelope. Its body is parsed anew.
    pub fn write_line(&mut self, envelope: &Envelope, out: &mut Vec<u8>) -> Result<(), Refusal> {
        self.write_line_with(envelope, &JsonBody::new(&envelope.payload), out)
    }

    /// As [`write_record`](Self::write_record), for an envelope and a view of its body.
    pub fn write_line_with(
        &mut self,
        envelope: &Envelope,
        body: &JsonBody<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        self.write(envelope, body, false, out)
    }

    fn write(
        &mut self,
        envelope: &Envelope,
        body: &JsonBody<'_>,
        is_transformed: bool,
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        let start = out.len();
        let written = match self.content {
            RecordContent::Full => self.write_full(envelope, body, is_transformed, out),
            RecordContent::Payload | RecordContent::Raw => self.write_payload(envelope, body, out),
        };
        if written.is_err() {
            out.truncate(start);
        }
        written?;
        out.push(b'\n');
        Ok(())
    }

    /// Appends the content of a file for one message: a full record as a line, or the payload alone.
    ///
    /// # Errors
    /// As [`RecordEncoder::write_record`].
    pub fn write_alone(&mut self, record: &Record, out: &mut Vec<u8>) -> Result<(), Refusal> {
        match self.content {
            RecordContent::Full => self.write_record(record, out),
            RecordContent::Payload => self.payload.write_alone(record, out),
            RecordContent::Raw => self.payload.write_raw(record, out),
        }
    }

    fn write_payload(
        &mut self,
        envelope: &Envelope,
        body: &JsonBody<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        if envelope.body == Body::Present {
            return self.payload.write(envelope, body, out);
        }
        out.extend_from_slice(b"{\"_nats_sinks\":");
        write_omitted(envelope, out);
        out.extend_from_slice(b",\"payload\":null}");
        Ok(())
    }

    fn write_full(
        &mut self,
        envelope: &Envelope,
        body: &JsonBody<'_>,
        is_transformed: bool,
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        out.extend_from_slice(b"{\"subject\":");
        json::write_string(&envelope.subject, out);
        out.extend_from_slice(b",\"stream\":");
        json::write_string(&envelope.source.stream, out);
        out.extend_from_slice(b",\"stream_sequence\":");
        json::write_number(envelope.stream_sequence, out);
        out.extend_from_slice(b",\"timestamp\":\"");
        self.time.write_rfc3339(envelope.stored_at, out);
        out.extend_from_slice(b"\",\"message_id\":");
        match envelope.message_id() {
            Some(id) => json::write_string(id, out),
            None => out.extend_from_slice(b"null"),
        }
        out.extend_from_slice(b",\"idempotency_key\":");
        Self::write_idempotency_key(envelope, out);
        out.extend_from_slice(b",\"headers\":");
        let headers = self.header_filter.apply(&envelope.headers);
        self.write_headers(&headers, out);
        write_metadata(&envelope.metadata, out);
        self.write_origin(envelope, out);
        Self::write_mqtt(envelope, out);
        if is_transformed {
            out.extend_from_slice(b",\"transformed\":true");
        }
        if envelope.body != Body::Present {
            out.extend_from_slice(b",\"payload_omitted\":");
            write_omitted(envelope, out);
        }
        let field_start = out.len();
        out.extend_from_slice(b",\"payload\":");
        let value_start = out.len();
        self.payload.write(envelope, body, out)?;
        let written = out.get(value_start..).unwrap_or_default();
        if let Some(spelling) = self.needed_spelling(envelope, body, written) {
            // The payload stays the last field.
            let field = out.split_off(field_start);
            out.extend_from_slice(b",\"payload_spelling\":");
            json::write_string(&spelling, out);
            out.extend_from_slice(&field);
        }
        out.push(b'}');
        Ok(())
    }

    /// The spelling of a payload that `restore` could not take from the `written` value alone. A
    /// chunk of an object needs it as proof, since older records can have changed theirs.
    fn needed_spelling(
        &self,
        envelope: &Envelope,
        body: &JsonBody<'_>,
        written: &[u8],
    ) -> Option<String> {
        if !self.is_archive || envelope.body != Body::Present {
            return None;
        }
        let value = self.payload.as_value(body)?;
        if written == body.bytes()
            && !resembles_envelope(value)
            && !is_object_chunk(&envelope.subject)
        {
            return None;
        }
        std::str::from_utf8(body.bytes())
            .ok()
            .map(spelling::describe)
    }

    /// Stream and sequence name the message (docs/reference/formats.md#idempotency-key).
    fn write_idempotency_key(envelope: &Envelope, out: &mut Vec<u8>) {
        out.extend_from_slice(b"\"stream-sequence:");
        json::write_string_content(&envelope.source.stream, out);
        out.push(b':');
        json::write_number(envelope.stream_sequence, out);
        out.push(b'"');
    }

    /// Writes where the original of a redriven message was. Other records do not have this field.
    fn write_origin(&mut self, envelope: &Envelope, out: &mut Vec<u8>) {
        let Some(origin) = Origin::of(&envelope.headers) else {
            return;
        };
        out.extend_from_slice(b",\"original\":{\"stream\":");
        json::write_string(origin.stream, out);
        out.extend_from_slice(b",\"stream_sequence\":");
        json::write_number(origin.sequence, out);
        out.extend_from_slice(b",\"timestamp\":\"");
        self.time.write_rfc3339(origin.stored_at, out);
        out.extend_from_slice(b"\"}");
    }

    /// Writes the field `mqtt` of a message from the server's MQTT gateway. Other records do not have this field.
    fn write_mqtt(envelope: &Envelope, out: &mut Vec<u8>) {
        let Some(mqtt) = envelope.mqtt() else { return };
        out.extend_from_slice(b",\"mqtt\":{\"qos\":");
        json::write_number(mqtt.qos.number().into(), out);
        out.extend_from_slice(b",\"topic\":");
        match mqtt.topic() {
            Some(topic) => json::write_string(&topic, out),
            None => out.extend_from_slice(b"null"),
        }
        out.push(b'}');
    }

    /// Appends all headers as one JSON object.
    pub fn write_headers(&mut self, headers: &Headers, out: &mut Vec<u8>) {
        out.push(b'{');
        if headers.len() <= FEW_HEADERS {
            let mut first = true;
            for (index, (name, value)) in headers.iter().enumerate() {
                if headers
                    .iter()
                    .take(index)
                    .any(|(earlier, _)| earlier == name)
                {
                    continue;
                }
                let more = headers
                    .iter()
                    .skip(index + 1)
                    .filter(|(later, _)| *later == name)
                    .map(|(_, value)| value);
                self.write_header(&mut first, name, value, more, out);
            }
        } else {
            let mut by_name: HashMap<&str, Vec<&Bytes>> = HashMap::new();
            let mut order = Vec::new();
            for (name, value) in headers.iter() {
                let values = by_name.entry(name).or_default();
                if values.is_empty() {
                    order.push(name);
                }
                values.push(value);
            }
            let mut first = true;
            for name in order {
                if let Some((value, more)) =
                    by_name.get(name).and_then(|values| values.split_first())
                {
                    self.write_header(&mut first, name, value, more.iter().copied(), out);
                }
            }
        }
        out.push(b'}');
    }

    fn write_header<'a>(
        &mut self,
        first: &mut bool,
        name: &str,
        value: &Bytes,
        more: impl Iterator<Item = &'a Bytes>,
        out: &mut Vec<u8>,
    ) {
        if !*first {
            out.push(b',');
        }
        *first = false;
        json::write_string(name, out);
        out.push(b':');
        let mut more = more.peekable();
        let several = more.peek().is_some();
        if several {
            out.push(b'[');
        }
        self.write_value(value, out);
        for value in more {
            out.push(b',');
            self.write_value(value, out);
        }
        if several {
            out.push(b']');
        }
    }

    /// Writes a header value as text, or as base64 if the value is not UTF-8.
    fn write_value(&mut self, value: &[u8], out: &mut Vec<u8>) {
        if let Ok(text) = std::str::from_utf8(value) {
            json::write_string(text, out);
        } else {
            out.extend_from_slice(b"{\"base64\":\"");
            write_base64(value, &mut self.text, out);
            out.extend_from_slice(b"\"}");
        }
    }
}

/// Writes only the metadata that the message has. Most messages have none, so their lines are short.
fn write_metadata(metadata: &Metadata, out: &mut Vec<u8>) {
    if let Some(priority) = &metadata.priority {
        out.extend_from_slice(b",\"priority\":");
        json::write_string(priority, out);
    }
    if let Some(classification) = &metadata.classification {
        out.extend_from_slice(b",\"classification\":");
        json::write_string(classification, out);
    }
    if let Some((first, more)) = metadata.labels.split_first() {
        out.extend_from_slice(b",\"labels\":[");
        json::write_string(first, out);
        for label in more {
            out.push(b',');
            json::write_string(label, out);
        }
        out.push(b']');
    }
    if let Some(object) = &metadata.mission_metadata {
        out.extend_from_slice(b",\"mission_metadata\":");
        json::write_on_one_line(object, out);
    }
    if let Some(object) = &metadata.security_labels {
        out.extend_from_slice(b",\"security_labels\":");
        json::write_on_one_line(object, out);
    }
}

fn write_omitted(envelope: &Envelope, out: &mut Vec<u8>) {
    out.extend_from_slice(b"{\"omitted_reason\":\"headers_only\",\"original_size_bytes\":");
    match envelope.body {
        Body::Omitted {
            original_size: Some(size),
            ..
        } => json::write_number(size, out),
        Body::Omitted {
            original_size: None,
            ..
        }
        | Body::Present
        | Body::Lost => out.extend_from_slice(b"null"),
    }
    out.push(b'}');
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::envelope::builder::envelope;

    fn line(envelope: &Envelope) -> Vec<u8> {
        let mut out = Vec::new();
        RecordEncoder::new(RecordContent::Full, PayloadMode::JsonOrEnvelope)
            .write_line(envelope, &mut out)
            .unwrap();
        out
    }

    fn record(envelope: &Envelope) -> Value {
        serde_json::from_slice(&line(envelope)).unwrap()
    }

    #[test]
    fn message_of_the_mqtt_gateway_is_marked() {
        let message = |subject: &str| {
            envelope(7)
                .subject(subject)
                .header("Nmqtt-Pub", "1")
                .build()
        };
        let text = String::from_utf8(line(&message("sens.a.b"))).unwrap();
        assert!(
            text.contains(
                r#""headers":{"Nmqtt-Pub":"1"},"mqtt":{"qos":1,"topic":"sens/a/b"},"payload":"#
            ),
            "{text}"
        );
        assert_eq!(
            record(&message("a./.b//c"))["mqtt"],
            json!({ "qos": 1, "topic": "a//b.c" })
        );
        assert_eq!(
            record(&message("nats.a/b"))["mqtt"],
            json!({ "qos": 1, "topic": null })
        );
        assert!(record(&envelope(7).build()).get("mqtt").is_none());
        assert!(
            record(&envelope(7).header("Nmqtt-Pub", "9").build())
                .get("mqtt")
                .is_none()
        );
    }

    #[test]
    fn a_redriven_message_says_where_its_original_was() {
        let message = |sequence: &'static str| {
            envelope(7)
                .header("Nats-Msg-Id", "jetsink.redrive.ORDERS.3.1.1")
                .header("Jetsink-Original-Stream", "ORDERS")
                .header("Jetsink-Original-Stream-Sequence", sequence)
                .header(
                    "Jetsink-Original-Timestamp",
                    "2026-11-30T22:36:27.000000001Z",
                )
                .build()
        };
        let original = json!({ "stream": "ORDERS", "stream_sequence": 3,
                               "timestamp": "2026-11-30T22:36:27.000000001Z" });
        assert_eq!(record(&message("3"))["original"], original);
        assert!(record(&message("three")).get("original").is_none());
    }
}
