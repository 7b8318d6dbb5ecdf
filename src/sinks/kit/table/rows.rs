//! The rows of a batch: the values of its messages as text, in one buffer.

use std::cell::OnceCell;
use std::fmt;

use super::epochs::Epochs;
use super::layout::{Layout, Source, write_time};
use crate::disposition::Refusal;
use crate::envelope::{Body, Envelope};
use crate::json;
use crate::reason::ReasonCode;
use crate::record::payload::PayloadWriter;
use crate::record::time_text::TimeText;
use crate::record::{PayloadMode, Record, RecordEncoder};

/// jetsink keeps no larger row for [`Rows::as_new_message`].
const LARGE: usize = 64 << 10;
/// A stream sequence that no message has, and that is newer than all.
const UNUSED_SEQUENCE: &[u8] = b"9223372036854775807";

/// The rows of a batch.
pub(in crate::sinks) struct Rows {
    text: Vec<u8>,
    /// All values, row by row.
    values: Vec<Value>,
    columns: usize,
    may_be_stored: bool,
}

/// A value ends here in the text, and begins where the one before ends.
#[derive(Clone, Copy)]
struct Value {
    end: usize,
    is_null: bool,
}

/// Turns messages into rows.
pub(super) struct RowEncoder<'a> {
    layout: &'a Layout,
    epochs: &'a Epochs,
    payload: PayloadWriter,
    /// For payloads with a NUL character.
    bytes: PayloadWriter,
    record: RecordEncoder,
    time: TimeText,
    scratch: String,
}

impl Rows {
    pub(super) fn new(layout: &Layout) -> Self {
        let columns = layout.columns.len();
        Self {
            text: Vec::new(),
            values: Vec::new(),
            columns,
            may_be_stored: false,
        }
    }

    /// How many rows there are.
    pub(in crate::sinks) fn len(&self) -> usize {
        self.values.len() / self.columns.max(1)
    }

    /// Whether a message was delivered before, so that the table can have its row already.
    pub(in crate::sinks) fn may_be_stored(&self) -> bool {
        self.may_be_stored
    }

    /// The values of a row, in the order of the columns. `None` is NULL.
    pub(in crate::sinks) fn row(&self, number: usize) -> impl Iterator<Item = Option<&[u8]>> {
        let first = number * self.columns;
        let before = first
            .checked_sub(1)
            .and_then(|before| self.values.get(before));
        let mut start = before.map_or(0, |value| value.end);
        let values = self
            .values
            .get(first..first + self.columns)
            .unwrap_or_default();
        values.iter().map(move |value| {
            let text = self
                .text
                .get(std::mem::replace(&mut start, value.end)..value.end);
            text.filter(|_| !value.is_null)
        })
    }

    /// The row alone, as if another message with the same values had made it. `None` if it is large.
    pub(super) fn as_new_message(&self, number: usize, layout: &Layout) -> Option<Self> {
        let mut alone = Self::new(layout);
        for (value, column) in self.row(number).zip(&layout.columns) {
            let value = if column.source == Source::StreamSequence {
                Some(UNUSED_SEQUENCE)
            } else {
                value
            };
            alone.text.extend_from_slice(value.unwrap_or_default());
            alone.end_value(value.is_none());
        }
        (alone.text.len() <= LARGE).then_some(alone)
    }

    fn end_value(&mut self, is_null: bool) {
        self.values.push(Value {
            end: self.text.len(),
            is_null,
        });
    }
}

impl<'a> RowEncoder<'a> {
    pub(super) fn new(layout: &'a Layout, mode: PayloadMode, epochs: &'a Epochs) -> Self {
        Self {
            layout,
            epochs,
            payload: PayloadWriter::new(mode),
            bytes: PayloadWriter::new(PayloadMode::BytesEnvelope),
            record: RecordEncoder::new(Record::Full, mode),
            time: TimeText::default(),
            scratch: String::new(),
        }
    }

    /// Appends the row of a message.
    ///
    /// # Errors
    /// The message has no value for a column of the key, a payload that `payload_mode` does not allow, or one that is not JSON although a
    /// column reads from it. There is no new row.
    pub(super) fn write(&mut self, envelope: &Envelope, rows: &mut Rows) -> Result<(), Refusal> {
        let (bytes, values) = (rows.text.len(), rows.values.len());
        let written = self.write_values(envelope, rows);
        if written.is_err() {
            rows.text.truncate(bytes);
            rows.values.truncate(values);
            return written;
        }
        rows.may_be_stored |= envelope.delivery_count > 1;
        Ok(())
    }

    fn write_values(&mut self, envelope: &Envelope, rows: &mut Rows) -> Result<(), Refusal> {
        let (created, sequence) = self.layout.version_of(envelope, self.epochs)?;
        let json = OnceCell::new();
        if let Some(body) = envelope.payload.strip_prefix(BYTE_ORDER_MARK) {
            json.get_or_init(|| json::strict(body));
        }
        let is_unreadable = || json.get() == Some(&None) && expects_json(envelope);
        for column in &self.layout.columns {
            let out = &mut rows.text;
            let start = out.len();
            let has_value = match &column.source {
                Source::Stream => {
                    out.extend_from_slice(envelope.source.stream.as_bytes());
                    true
                }
                Source::StreamSequence => {
                    json::write_number(sequence, out);
                    true
                }
                Source::Timestamp => {
                    write_time(&mut self.time, envelope.stored_at, out);
                    true
                }
                Source::StreamCreated => {
                    write_time(&mut self.time, created, out);
                    true
                }
                Source::Headers => {
                    self.record.write_headers(&envelope.headers, out);
                    remove_nul(out, start);
                    true
                }
                Source::Payload => {
                    let has_body = envelope.body == Body::Present;
                    if has_body {
                        self.payload.write(envelope, out)?;
                        let json = out.get(start..).unwrap_or_default();
                        if contains(json, ESCAPED_NUL) || has_odd_number(json) {
                            out.truncate(start);
                            self.bytes.write(envelope, out)?;
                        }
                    }
                    has_body
                }
                Source::Other(path) => {
                    self.scratch.clear();
                    let has_value = path.write_with(envelope, &json, &mut self.scratch);
                    if !has_value && path.is_within_payload() && is_unreadable() {
                        return Err(unreadable_body(&column.name, envelope));
                    }
                    out.extend_from_slice(self.scratch.as_bytes());
                    remove_nul(out, start);
                    has_value
                }
            };
            if !has_value && self.layout.key.contains(&column.name) {
                let detail = format!(
                    "the message has no value for {}, a column of the key",
                    column.name
                );
                return Err(Refusal {
                    reason: ReasonCode::SinkRefused,
                    detail,
                });
            }
            rows.end_value(!has_value);
        }
        Ok(())
    }
}

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Whether the message should have values. The deletes and purges of a key-value bucket have none.
fn expects_json(envelope: &Envelope) -> bool {
    let is_key_value_operation =
        envelope.payload.is_empty() && envelope.headers.get("KV-Operation").is_some();
    let is_deletion = is_key_value_operation || envelope.looks_like_a_marker();
    envelope.body == Body::Present && !is_deletion
}

fn unreadable_body(column: &str, envelope: &Envelope) -> Refusal {
    let body = envelope
        .payload
        .strip_prefix(BYTE_ORDER_MARK)
        .unwrap_or(&envelope.payload);
    let detail = format!(
        "column {column} reads from the body, which is not JSON: {}",
        json::why_not_strict(body)
    );
    Refusal {
        reason: ReasonCode::SinkRefused,
        detail,
    }
}

/// No double has as many digits.
const MOST_DIGITS: usize = 1000;
/// A NUL character in JSON. No database can store it in JSON, and most cannot store it in a text.
const ESCAPED_NUL: &[u8] = b"\\u0000";

/// Replaces NUL characters in the last value by U+FFFD. Otherwise any publisher could write messages that the database refuses.
fn remove_nul(text: &mut Vec<u8>, start: usize) {
    let value = text.get(start..).unwrap_or_default();
    let is_json = matches!(value.first(), Some(b'{' | b'['));
    let has_escape = is_json && contains(value, ESCAPED_NUL);
    if !has_escape && !value.contains(&0) {
        return;
    }
    let mut clean = String::from_utf8_lossy(value).replace('\0', "\u{fffd}");
    if is_json {
        // A backslash that is escaped itself does not begin an escape.
        let parts: Vec<_> = clean
            .split("\\\\")
            .map(|part| part.replace("\\u0000", "\\ufffd"))
            .collect();
        clean = parts.join("\\\\");
    }
    text.truncate(start);
    text.extend_from_slice(clean.as_bytes());
}

/// Whether a number has an exponent of four digits, or thousands of digits. Most readers of JSON take such a number for 0, and PostgreSQL
/// refuses it.
fn has_odd_number(json: &[u8]) -> bool {
    let has_exponent = json
        .windows(2)
        .any(|pair| matches!(pair, [b'0'..=b'9', b'e' | b'E']));
    if !has_exponent && json.len() < MOST_DIGITS {
        return false;
    }
    let (mut is_text, mut is_exponent, mut digits) = (false, false, 0);
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' if is_text => drop(bytes.next()),
            b'"' => is_text = !is_text,
            _ if is_text => {}
            b'0'..=b'9' => digits += 1,
            b'e' | b'E' => (is_exponent, digits) = (true, 0),
            b'+' | b'-' | b'.' => {}
            _ => (is_exponent, digits) = (false, 0),
        }
        if digits > MOST_DIGITS || (is_exponent && digits > 3) {
            return true;
        }
    }
    false
}

/// Whether JSON has this escape. A backslash that is escaped itself does not begin one.
fn contains(json: &[u8], escape: &[u8]) -> bool {
    let mut rest = json;
    while let Some(at) = rest.iter().position(|byte| *byte == b'\\') {
        rest = rest.get(at..).unwrap_or_default();
        if rest.starts_with(escape) {
            return true;
        }
        rest = rest.get(2..).unwrap_or_default();
    }
    false
}

/// Shows no values.
impl fmt::Debug for Rows {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Rows")
            .field("len", &self.len())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_that_no_database_keeps_are_found() {
        let long = format!("[0.{}]", "1".repeat(1001));
        for json in ["1e-131072", "{\"a\\\"\":[1E+1000]}", &long] {
            assert!(has_odd_number(json.as_bytes()), "{json}");
        }
        let text = format!(
            "{{\"1e9999\":\"\\\"1e9999\",\"b\":[1e300,12,true,1.5e-7],\"c\":\"{}\"}}",
            "1".repeat(1001)
        );
        assert!(!has_odd_number(text.as_bytes()));
    }

    #[test]
    fn only_true_nul_characters_are_replaced() {
        for (value, expected) in [
            ("a\0b\\u0000", "a\u{fffd}b\\u0000"),
            (r#"["\u0000","\\u0000"]"#, r#"["\ufffd","\\u0000"]"#),
            (r#"["\\u0000"]"#, r#"["\\u0000"]"#),
        ] {
            let mut text = value.as_bytes().to_vec();
            remove_nul(&mut text, 0);
            assert_eq!(String::from_utf8(text).unwrap(), expected);
        }
    }
}
