//! Rows in the text format of `COPY`: columns between tabs, a line for each row, `\N` for NULL.

use std::ops::Range;

use bytes::Bytes;
use jetsink_base::json;
use jetsink_disposition::Refusal;
use jetsink_sinks_table::{BatchRows, ColumnValue, RowConverter};

/// Lines are sent in chunks of about this size, so that the server stores one while jetsink
/// converts the next.
const CHUNK_BYTES: usize = 16 << 10;

/// Room for the text of a short array, so that one allocation is enough.
const USUAL_LITERAL_BYTES: usize = 128;

/// The length limit of a column. The server would end the whole `COPY` at a longer text.
pub(super) struct LengthLimit {
    pub(super) column: usize,
    pub(super) characters: usize,
    pub(super) refusal: Refusal,
}

impl LengthLimit {
    fn check(&self, values: &[ColumnValue<'_>]) -> Result<(), Refusal> {
        if let Some(ColumnValue::Text(text)) = values.get(self.column)
            && text.len() > self.characters
            && text.trim_end_matches(' ').chars().count() > self.characters
        {
            return Err(self.refusal.clone());
        }
        Ok(())
    }
}

/// Converts rows while `COPY` asks for them, and leaves out each message with a row that does not
/// fit the table.
pub(super) struct Lines<'a> {
    rows: &'a BatchRows,
    converter: &'a RowConverter,
    limits: &'a [LengthLimit],
    /// Whether each line begins with the numbers of its message and of itself, and with its nulls, as a
    /// temporary table needs.
    pub(super) is_numbered: bool,
    /// How many messages have lines so far.
    pub(super) messages: usize,
    /// The positions of the messages that are still to convert.
    pending: Range<usize>,
    /// The row of each line so far.
    pub(super) written: Vec<usize>,
    /// The messages that are left out, each with its position in the batch.
    pub(super) refused: Vec<(usize, Refusal)>,
}

impl<'a> Lines<'a> {
    pub(super) fn new(
        rows: &'a BatchRows,
        positions: Range<usize>,
        converter: &'a RowConverter,
        limits: &'a [LengthLimit],
    ) -> Self {
        Self {
            rows,
            converter,
            limits,
            is_numbered: false,
            messages: 0,
            written: Vec::with_capacity(rows.of_messages(positions.clone()).len()),
            pending: positions,
            refused: Vec::new(),
        }
    }

    fn convert(&self, row: usize, values: &mut Vec<ColumnValue<'a>>) -> Result<(), Refusal> {
        self.converter.convert(self.rows, row, values)?;
        let checked = self.limits.iter().try_for_each(|limit| limit.check(values));
        checked.map_err(|refusal| self.rows.refusal_of(row, refusal))
    }

    /// The position in the batch of the message that has this number among the lines.
    pub(super) fn position_of(&self, message: usize) -> Option<usize> {
        let position = |row: &usize| self.rows.message_of(*row);
        let mut messages = self
            .written
            .chunk_by(|left, right| position(left) == position(right));
        messages.nth(message)?.first().map(position)
    }

    /// The next lines; `None` after the last.
    pub(super) fn next_chunk(&mut self) -> Option<Bytes> {
        let mut text = Vec::new();
        let mut values = Vec::new();
        while text.len() < CHUNK_BYTES
            && let Some(position) = self.pending.next()
        {
            let (bytes, lines) = (text.len(), self.written.len());
            for row in self.rows.of_message(position) {
                if let Err(refusal) = self.convert(row, &mut values) {
                    self.refused.push((position, refusal));
                    text.truncate(bytes);
                    self.written.truncate(lines);
                    break;
                }
                if self.is_numbered {
                    let nulls = self.rows.null_list(row);
                    let numbers = format!("{}\t{}\t{nulls}\t", self.messages, self.written.len());
                    text.extend_from_slice(numbers.as_bytes());
                }
                write_line(&values, &mut text);
                self.written.push(row);
            }
            self.messages += usize::from(self.written.len() > lines);
        }
        (!text.is_empty()).then(|| text.into())
    }
}

fn write_line(values: &[ColumnValue<'_>], out: &mut Vec<u8>) {
    for (column, value) in values.iter().enumerate() {
        if column > 0 {
            out.push(b'\t');
        }
        write_field(value, out);
    }
    out.push(b'\n');
}

fn write_field(value: &ColumnValue<'_>, out: &mut Vec<u8>) {
    match value {
        ColumnValue::Null => out.extend_from_slice(b"\\N"),
        ColumnValue::Number(number) => out.extend_from_slice(number.as_bytes()),
        ColumnValue::Text(text) | ColumnValue::Unchecked(text) | ColumnValue::Json(text) => {
            write_escaped(text.as_bytes(), out)
        }
        ColumnValue::Boolean(value) => out.push(b'0' + u8::from(*value)),
        ColumnValue::Bytes(_) | ColumnValue::Array(_) | ColumnValue::Map(_) => {
            let mut literal = Vec::with_capacity(USUAL_LITERAL_BYTES);
            write_literal(value, &mut literal);
            write_escaped(&literal, out);
        }
    }
}

/// Appends the text from which PostgreSQL reads the value.
fn write_literal(value: &ColumnValue<'_>, out: &mut Vec<u8>) {
    match value {
        ColumnValue::Number(text)
        | ColumnValue::Text(text)
        | ColumnValue::Unchecked(text)
        | ColumnValue::Json(text) => {
            out.extend_from_slice(text.as_bytes());
        }
        ColumnValue::Bytes(bytes) => {
            out.extend_from_slice(b"\\x");
            json::write_hex(bytes, out);
        }
        ColumnValue::Array(elements) => {
            out.push(b'{');
            for (index, element) in elements.iter().enumerate() {
                if index > 0 {
                    out.push(b',');
                }
                write_element(element, out);
            }
            out.push(b'}');
        }
        ColumnValue::Null | ColumnValue::Boolean(_) | ColumnValue::Map(_) => value.write_json(out),
    }
}

/// A string that takes the type of its column, whatever `standard_conforming_strings` is. Poolers
/// lose prepared statements, so the value is no parameter.
pub(super) fn sql_literal(value: &ColumnValue<'_>) -> String {
    text_literal(&String::from_utf8_lossy(&input_text(value)))
}

/// The text that a type's input function takes for the value.
pub(super) fn input_text(value: &ColumnValue<'_>) -> Vec<u8> {
    let mut text = Vec::new();
    write_input_text(value, &mut text);
    text
}

/// Appends the [`input_text`] of the value.
pub(super) fn write_input_text(value: &ColumnValue<'_>, out: &mut Vec<u8>) {
    if let ColumnValue::Boolean(value) = value {
        // As in `COPY`: integer columns take these too.
        out.push(b'0' + u8::from(*value));
    } else {
        write_literal(value, out);
    }
}

pub(super) fn text_literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

/// Quotes keep commas, braces and the word `null` within their element.
fn write_element(value: &ColumnValue<'_>, out: &mut Vec<u8>) {
    if matches!(value, ColumnValue::Null | ColumnValue::Array(_)) {
        return write_literal(value, out);
    }
    out.push(b'"');
    let start = out.len();
    write_literal(value, out);
    let is_special = |byte: &u8| matches!(byte, b'"' | b'\\');
    if out.iter().skip(start).any(is_special) {
        for byte in out.split_off(start) {
            if is_special(&byte) {
                out.push(b'\\');
            }
            out.push(byte);
        }
    }
    out.push(b'"');
}

fn write_escaped(mut value: &[u8], out: &mut Vec<u8>) {
    while let Some(at) = value
        .iter()
        .position(|byte| matches!(byte, b'\\' | b'\t' | b'\n' | b'\r'))
    {
        let (plain, remainder) = value.split_at(at);
        out.extend_from_slice(plain);
        let Some((special, remainder)) = remainder.split_first() else {
            return;
        };
        out.extend_from_slice(match special {
            b'\t' => b"\\t",
            b'\n' => b"\\n",
            b'\r' => b"\\r",
            _ => b"\\\\",
        });
        value = remainder;
    }
    out.extend_from_slice(value);
}
