//! Takes the values for a row out of a message.

use super::epochs::Epochs;
use super::layout::{Column, Layout, Source, write_time};
use super::rows::{Kind, Rows};
use super::storable::{replace_escaped_nul, write_storable_payload};
use crate::base::clock::Timestamp;
use crate::base::json;
use crate::base::reason::ReasonCode;
use crate::disposition::Refusal;
use crate::message::envelope::{Body, Envelope};
use crate::message::record::payload::PayloadWriter;
use crate::message::record::time_text::TimeText;
use crate::message::record::{
    FieldPath, JsonBody, PathValue, PayloadMode, Record, RecordContent, RecordEncoder,
};

/// Turns messages into rows.
pub(super) struct RowEncoder<'a> {
    layout: &'a Layout,
    epochs: &'a Epochs,
    /// `None`: the type of its column decides how a body is stored.
    payload: Option<PayloadWriter>,
    headers: RecordEncoder,
    time: TimeText,
    /// Whether a column takes a value from within the body.
    reads_json: bool,
}

/// A message, with what all its columns share.
struct Message<'a> {
    record: &'a Record,
    body: JsonBody<'a>,
    stream_created: Timestamp,
    sequence: u64,
}

impl<'a> RowEncoder<'a> {
    pub(super) fn new(layout: &'a Layout, mode: PayloadMode, epochs: &'a Epochs) -> Self {
        let is_always_json = layout.is_builtin || mode != PayloadMode::default();
        Self {
            layout,
            epochs,
            payload: is_always_json.then(|| PayloadWriter::new(mode)),
            headers: RecordEncoder::new(RecordContent::Full, mode),
            time: TimeText::default(),
            reads_json: layout.columns.iter().any(reads_json),
        }
    }

    /// Appends the row of a message.
    ///
    /// # Errors
    /// The message lacks a value that is required or belongs to the key, or its body is not what
    /// `payload_mode` or a field path needs. There is no new row.
    pub(super) fn write(&mut self, record: &Record, rows: &mut Rows) -> Result<(), Refusal> {
        self.write_values(record, rows)
            .inspect_err(|_| rows.drop_incomplete_row())?;
        rows.may_be_stored |= record.delivery_count > 1;
        Ok(())
    }

    fn write_values(&mut self, record: &Record, rows: &mut Rows) -> Result<(), Refusal> {
        let (stream_created, sequence) = self.layout.version_of(record, self.epochs)?;
        let body = record.json_body().skipping_byte_order_mark();
        let message = Message {
            record,
            body,
            stream_created,
            sequence,
        };
        for column in &self.layout.columns {
            let start = rows.bytes.len();
            let mut kind = self.write_value(column, &message, &mut rows.bytes)?;
            if column.options.empty_is_null && rows.bytes.len() == start {
                kind = Kind::Missing;
            }
            if kind == Kind::Missing {
                self.check_may_be_missing(column, &message)?;
            }
            rows.end_value(kind);
        }
        Ok(())
    }

    fn write_value(
        &mut self,
        column: &Column,
        message: &Message<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Kind, Refusal> {
        let record = message.record;
        Ok(match &column.source {
            Source::Stream => {
                out.extend_from_slice(record.source.stream.as_bytes());
                Kind::Text
            }
            Source::StreamSequence => {
                json::write_number(message.sequence, out);
                Kind::Text
            }
            Source::Timestamp => {
                write_time(&mut self.time, record.stored_at, out);
                Kind::Text
            }
            Source::StreamCreated => {
                write_time(&mut self.time, message.stream_created, out);
                Kind::Text
            }
            Source::Headers => {
                let start = out.len();
                self.headers.write_headers(&record.headers, out);
                replace_escaped_nul(out, start);
                Kind::Json
            }
            Source::Payload if record.body != Body::Present => Kind::Missing,
            Source::Payload => match &mut self.payload {
                Some(writer) => {
                    write_storable_payload(writer, &record.json_body(), out)?;
                    Kind::Json
                }
                None => {
                    out.extend_from_slice(&record.payload);
                    // The conversion must not parse what a later column parses anyway.
                    let is_json = if self.reads_json {
                        Some(message.body.is_json())
                    } else {
                        message.body.validity()
                    };
                    Kind::Body { is_json }
                }
            },
            Source::Other(path) => self.write_path(path, message, out),
        })
    }

    fn write_path(&self, path: &FieldPath, message: &Message<'_>, out: &mut Vec<u8>) -> Kind {
        let mut write = |text: &str, kind| {
            out.extend_from_slice(text.as_bytes());
            kind
        };
        match path.find(message.record, &message.body) {
            None => Kind::Missing,
            // jetsink's own table takes every message.
            Some(PathValue::Text(text)) if self.layout.is_builtin && text.contains('\0') => {
                write(&text.replace('\0', "\u{fffd}"), Kind::Text)
            }
            Some(PathValue::Text(text)) => write(&text, Kind::Text),
            Some(PathValue::Json(json)) if json == "null" => Kind::Missing,
            Some(PathValue::Json(json)) => match json::string(&json) {
                Some(content) => write(&content, Kind::String),
                None => write(&json, Kind::Json),
            },
        }
    }

    fn check_may_be_missing(&self, column: &Column, message: &Message<'_>) -> Result<(), Refusal> {
        let name = &column.name;
        let detail = if reads_json(column) && !message.body.is_json() && has_values(message.record)
        {
            let cause = message.body.why_not_json();
            format!("column {name} reads from the body, which is not JSON: {cause}")
        } else if self.layout.key.contains(name) {
            format!("the message has no value for {name}, a column of the key")
        } else if column.options.required {
            format!("the message has no value for column {name}, which is required")
        } else {
            return Ok(());
        };
        Err(Refusal {
            reason: ReasonCode::SinkRefused,
            detail,
        })
    }
}

fn reads_json(column: &Column) -> bool {
    matches!(&column.source, Source::Other(path) if path.is_within_payload())
}

/// Whether the message should have values. The deletes and purges of a key-value bucket have none.
pub(super) fn has_values(envelope: &Envelope) -> bool {
    let is_key_value_operation =
        envelope.payload.is_empty() && envelope.headers.get("KV-Operation").is_some();
    let is_deletion = is_key_value_operation || envelope.looks_like_a_marker();
    envelope.body == Body::Present && !is_deletion
}
