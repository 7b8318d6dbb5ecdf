//! Extracts the value of each column from a message, and appends it to the [`BatchRows`] of a
//! batch. The values are converted to the types of the database later. The `TableLayout` lists the
//! columns. An item is an element of the array that the setting `rows` names.

mod following;
mod items;

use jetsink_base::clock::Timestamp;
use jetsink_base::json;
use jetsink_disposition::Refusal;
use jetsink_message::envelope::{Body, Envelope};
use jetsink_message::expression::{Evaluation, Failure, Item};
use jetsink_message::record::payload::PayloadWriter;
use jetsink_message::record::time_text::TimeText;
use jetsink_message::record::{
    FieldPath, JsonBody, PathValue, PayloadMode, Record, RecordContent, RecordEncoder, Spelling,
    follow, unavailable,
};

use self::following::{check_truncate, is_left_to_ledger};
use super::epochs::Epochs;
use super::layout::{ColumnSource, LayoutColumn, TableLayout, write_time};
use super::rows::{BatchRows, DebeziumRow, Lack, MessageValueKind};
use super::storable::{replace_escaped_nul, write_storable_payload};
use super::version::Rank;

const TOMBSTONE_HINT: &str =
    "; if an empty payload deletes its row, set delete_when = 'payload == \"\"'";

const ABSENT: MessageValueKind = MessageValueKind::Missing(Lack::Absent);

/// How the schema of a Debezium event names a decimal in base64.
const DECIMAL_SCHEMA: &[u8] = b"\"org.apache.kafka.connect.data.Decimal\"";

/// Turns messages into rows.
pub(super) struct RowEncoder<'a> {
    layout: &'a TableLayout,
    /// Gives the column `stream_created` its value for each sequence.
    pub(super) epochs: Epochs,
    /// Writes a whole payload as JSON. `None`: the type of its column decides how it is stored.
    payload: Option<PayloadWriter>,
    headers: RecordEncoder,
    time: TimeText,
    /// Whether a column takes a value from within the payload.
    reads_json: bool,
    /// Whether the columns take from the payload only fields of an object.
    needs_object: bool,
    /// Whether the columns read events of Debezium that no transform has decoded.
    reads_change_event: bool,
    /// Whether a null and an absent field can have different effects.
    tells_nulls: bool,
}

/// A message, with its parsed payload and the version that all its rows get.
struct MessageContext<'a> {
    record: &'a Record,
    body: JsonBody<'a>,
    stream_created: Timestamp,
    sequence: u64,
}

/// The facts that differ between the rows of one message.
#[derive(Clone, Copy)]
struct RowContext<'a> {
    item: Option<Item<'a>>,
    is_delete: bool,
}

impl<'a> RowEncoder<'a> {
    pub(super) fn new(layout: &'a TableLayout, mode: PayloadMode, epochs: Epochs) -> Self {
        let is_always_json = layout.is_builtin || mode != PayloadMode::default();
        Self {
            layout,
            epochs,
            payload: is_always_json.then(|| PayloadWriter::new(mode)),
            headers: RecordEncoder::new(RecordContent::Full, mode),
            time: TimeText::default(),
            reads_json: layout.columns.iter().any(reads_json),
            needs_object: needs_object(layout),
            reads_change_event: layout.reads_change_event(),
            tells_nulls: layout.refuses_erasures
                || (layout.columns.iter()).any(|column| column.options.use_default),
        }
    }

    /// Appends the rows of a message.
    ///
    /// # Errors
    /// The message lacks a value that is required or belongs to the key, or its payload is not what
    /// `payload_mode` or a value needs. There is no new row.
    pub(super) fn write(&mut self, record: &Record, rows: &mut BatchRows) -> Result<(), Refusal> {
        let rank = self.layout.version_of(record, &self.epochs)?;
        self.write_ranked(record, rank, rows)
    }

    /// Like [`write`](Self::write), but the caller chooses the rows' `stream_created` and sequence.
    pub(super) fn write_ranked(
        &mut self,
        record: &Record,
        rank: Rank,
        rows: &mut BatchRows,
    ) -> Result<(), Refusal> {
        self.write_rows(record, rank, rows)
            .inspect_err(|_| rows.drop_incomplete_message())?;
        rows.end_message();
        rows.may_be_stored |= record.delivery_count > 1;
        Ok(())
    }

    /// Appends the rows of a message, and records whether they come from a Debezium event.
    fn write_rows(
        &mut self,
        record: &Record,
        (stream_created, sequence): Rank,
        rows: &mut BatchRows,
    ) -> Result<(), Refusal> {
        let body = record.json_body().skipping_byte_order_mark();
        let message = MessageContext {
            record,
            body,
            stream_created,
            sequence,
        };
        let Some(origin) = self.debezium_origin(record) else {
            return self.write_message(&message, rows);
        };
        let first = rows.len();
        let first_parent = rows.parents.as_deref().map_or(0, BatchRows::len);
        self.write_message(&message, rows)?;
        rows.note_debezium(first, origin);
        if let Some(parents) = &mut rows.parents {
            parents.note_debezium(first_parent, origin);
        }
        Ok(())
    }

    /// Returns how far the values of a Debezium event are decoded, or `None` if no value of the
    /// message can be in an encoding of Debezium.
    fn debezium_origin(&self, record: &Record) -> Option<DebeziumRow> {
        match record.change().map(|change| &change.spelling) {
            Some(Spelling::Converted(_)) => Some(DebeziumRow::Converted),
            Some(Spelling::Unconverted) => Some(DebeziumRow::Unconverted),
            Some(Spelling::Plain) | None => {
                let has_decimals = self.reads_change_event
                    && memchr::memmem::find(&record.payload, DECIMAL_SCHEMA).is_some();
                has_decimals.then_some(DebeziumRow::EncodedDecimals)
            }
        }
    }

    fn write_message(
        &mut self,
        message: &MessageContext<'_>,
        rows: &mut BatchRows,
    ) -> Result<(), Refusal> {
        let layout = self.layout;
        let first_row = rows.len();
        if let Some(array) = &layout.rows {
            self.write_array(array, message, rows)?;
            if rows.len() > first_row {
                self.note_new_fields(message, first_row, rows)?;
            }
            return Ok(());
        }
        if message.record.is_truncate() {
            check_truncate(layout, message)?;
        }
        let is_delete = layout.has_deletes && self.is_delete(message, None, &mut None)?;
        // A refusal must come before the last value, which completes the row.
        if !is_delete {
            self.note_new_fields(message, first_row, rows)?;
        }
        let row = RowContext {
            item: None,
            is_delete,
        };
        for column in &layout.columns {
            self.write_cell(column, message, row, &mut None, rows)?;
        }
        Ok(())
    }

    /// Notes the new fields of the payload at the first row of its message.
    fn note_new_fields(
        &self,
        message: &MessageContext<'_>,
        row: usize,
        rows: &mut BatchRows,
    ) -> Result<(), Refusal> {
        if let Some(known) = &self.layout.known_fields
            && let Some(payload) = message.body.text()
        {
            rows.note_new_fields(row, known.new_in_payload(payload)?);
        }
        Ok(())
    }

    /// Returns whether the message is a delete without a payload, in which there is no array to
    /// look for.
    fn is_bare_delete(&self, record: &Record) -> bool {
        let is_empty = record.body == Body::Present && record.payload.is_empty();
        record.is_delete() || (is_empty && self.layout.delete_when.is_some())
    }

    /// Returns whether the row is a delete. `evaluation` caches the prepared `delete_when` for the
    /// next item.
    fn is_delete(
        &self,
        message: &MessageContext<'_>,
        item: Option<Item<'_>>,
        evaluation: &mut Option<Evaluation<'a>>,
    ) -> Result<bool, Refusal> {
        let record = message.record;
        let layout = self.layout;
        if record.is_delete() || record.ends_key() {
            return Ok(true);
        }
        let Some(condition) = &layout.delete_when else {
            return Ok(false);
        };
        let evaluation = evaluation.get_or_insert_with(|| condition.prepare(record, &message.body));
        let holds = match evaluation.json(item) {
            Ok(Some(json)) => json.parse().map_err(|_| Failure::NotBoolean),
            Ok(None) => Err(Failure::Missing(condition.to_string())),
            // A tombstone, as Kafka's tools write them.
            Err(Failure::NotJson) if self.is_bare_delete(record) => Ok(true),
            Err(failure) => Err(failure),
        };
        holds.map_err(|failure| {
            if failure == Failure::NotJson {
                message.failed("delete_when", &failure)
            } else {
                Refusal::by_sink(format!("delete_when: {}", failure.in_condition()))
            }
        })
    }

    /// Appends one value. `evaluation` caches the column's prepared expression for the next item.
    fn write_cell(
        &mut self,
        column: &'a LayoutColumn,
        message: &MessageContext<'_>,
        row: RowContext<'_>,
        evaluation: &mut Option<Evaluation<'a>>,
        rows: &mut BatchRows,
    ) -> Result<(), Refusal> {
        if row.is_delete && self.layout.delete_clears(column) {
            rows.end_value(MessageValueKind::Missing(Lack::Removed));
            return Ok(());
        }
        let start = rows.bytes.len();
        let mut kind = self.write_value(column, message, row, evaluation, &mut rows.bytes)?;
        if column.options.empty_is_null && rows.bytes.len() == start && !kind.is_missing() {
            kind = MessageValueKind::Missing(Lack::Removed);
        }
        if kind.is_missing() {
            self.check_may_be_missing(column, message, row)?;
        } else if !self.layout.key.is_empty() {
            refuse_placeholder(column, kind, rows.bytes.get(start..).unwrap_or_default())?;
        }
        rows.end_value(kind);
        Ok(())
    }

    /// Appends the bytes of a column's value to `out`, and returns the kind of the value.
    fn write_value(
        &mut self,
        column: &'a LayoutColumn,
        message: &MessageContext<'_>,
        row: RowContext<'_>,
        evaluation: &mut Option<Evaluation<'a>>,
        out: &mut Vec<u8>,
    ) -> Result<MessageValueKind, Refusal> {
        let record = message.record;
        Ok(match &column.source {
            ColumnSource::Stream => {
                out.extend_from_slice(record.source.stream.as_bytes());
                MessageValueKind::Text
            }
            ColumnSource::StreamSequence => {
                json::write_number(message.sequence, out);
                MessageValueKind::Text
            }
            ColumnSource::Timestamp => {
                write_time(&mut self.time, record.stored_at, out);
                MessageValueKind::Text
            }
            ColumnSource::StreamCreated => {
                write_time(&mut self.time, message.stream_created, out);
                MessageValueKind::Text
            }
            ColumnSource::Headers => {
                let start = out.len();
                let headers = self.layout.header_filter.apply(&record.headers);
                self.headers.write_headers(&headers, out);
                replace_escaped_nul(out, start);
                MessageValueKind::Json
            }
            ColumnSource::Payload if record.body != Body::Present => ABSENT,
            ColumnSource::Payload => match &mut self.payload {
                Some(writer) => {
                    write_storable_payload(writer, &record.json_body(), out)?;
                    MessageValueKind::Json
                }
                None => {
                    out.extend_from_slice(&record.payload);
                    // The conversion must not parse what a later column parses anyway.
                    let is_json = if self.reads_json {
                        Some(message.body.is_json())
                    } else {
                        message.body.validity()
                    };
                    MessageValueKind::Body { is_json }
                }
            },
            ColumnSource::Path(path) => self.write_path(path, message, out),
            ColumnSource::Computed(value) => {
                let evaluation =
                    evaluation.get_or_insert_with(|| value.prepare(record, &message.body));
                match evaluation.json(row.item) {
                    Ok(Some(json)) => write_json(&json, out),
                    Ok(None) => ABSENT,
                    // A delete is not expected to have more than its key.
                    Err(_) if row.is_delete && !self.layout.key.contains(&column.name) => ABSENT,
                    Err(Failure::NotJson) if row.is_delete || !has_values(record) => ABSENT,
                    Err(failure) => {
                        return Err(message.failed(&format!("column {}", column.name), &failure));
                    }
                }
            }
            ColumnSource::ItemIndex => {
                let index = row.item.map_or(0, |item| item.index);
                json::write_number(index.try_into().unwrap_or(u64::MAX), out);
                MessageValueKind::Text
            }
            ColumnSource::Deleted => write_json(if row.is_delete { "true" } else { "false" }, out),
        })
    }

    fn write_path(
        &self,
        path: &FieldPath,
        message: &MessageContext<'_>,
        out: &mut Vec<u8>,
    ) -> MessageValueKind {
        let mut write = |text: &str, kind| {
            out.extend_from_slice(text.as_bytes());
            kind
        };
        match path.find(message.record, &message.body) {
            None if self.has_null_parent(path, message) => MessageValueKind::Missing(Lack::Null),
            None => ABSENT,
            // jetsink's own table takes every message.
            Some(PathValue::Text(text)) if self.layout.is_builtin && text.contains('\0') => {
                write(&text.replace('\0', "\u{fffd}"), MessageValueKind::Text)
            }
            Some(PathValue::Text(text)) => write(&text, MessageValueKind::Text),
            Some(PathValue::Json(json)) => write_json(&json, out),
        }
    }

    /// Returns whether an object on the way to a missing field is `null`, where that matters.
    fn has_null_parent(&self, path: &FieldPath, message: &MessageContext<'_>) -> bool {
        let steps = path.payload_steps().filter(|_| self.tells_nulls);
        let steps = steps.unwrap_or_default();
        let mut parents = (1..steps.len()).filter_map(|length| steps.get(..length));
        parents.any(|parent| {
            let payload = message.body.text();
            payload.and_then(|payload| follow(payload, parent)) == Some("null")
        })
    }

    /// Refuses the message, with the most helpful cause, unless the column may stay without a
    /// value.
    fn check_may_be_missing(
        &self,
        column: &LayoutColumn,
        message: &MessageContext<'_>,
        row: RowContext<'_>,
    ) -> Result<(), Refusal> {
        let name = &column.name;
        let (record, body) = (message.record, &message.body);
        let is_key = self.layout.key.contains(name);
        if self.layout.follows_source && is_left_to_ledger(column, is_key, message, row) {
            return Ok(());
        }
        let detail = if row.is_delete || (is_key && record.is_delete()) {
            if !is_key {
                return Ok(());
            }
            format!(
                "the message has no value for {name}, a column of the key, so jetsink cannot tell \
                 which row it deletes; take the key from the subject, or skip the message with keep"
            )
        } else if reads_json(column) && !body.is_json() && has_values(record) {
            let cause = body.why_not_json();
            let is_tombstone = record.payload.is_empty() && !self.layout.key.is_empty();
            let hint = if is_tombstone { TOMBSTONE_HINT } else { "" };
            format!("column {name} reads from the payload, which is not JSON: {cause}{hint}")
        } else if self.needs_object && reads_json(column) && message.is_array() {
            format!(
                "column {name} reads a field of the payload, which is an array; for a row of each \
                 item, set rows = \"payload\" and read item in the columns"
            )
        } else if is_key {
            format!("the message has no value for {name}, a column of the key")
        } else if column.options.required {
            format!("the message has no value for column {name}, which is required")
        } else {
            return Ok(());
        };
        Err(Refusal::by_sink(detail))
    }
}

impl MessageContext<'_> {
    fn is_array(&self) -> bool {
        self.body.bytes().trim_ascii_start().starts_with(b"[")
    }

    /// Returns the refusal for an expression without a result. `setting` names the expression.
    fn failed(&self, setting: &str, failure: &Failure) -> Refusal {
        Refusal::by_sink(if *failure == Failure::NotJson {
            format!("{setting}: {failure}: {}", self.body.why_not_json())
        } else {
            format!("{setting}: {failure}")
        })
    }
}

/// Refuses the placeholder that Debezium sends for an unchanged large value. In a table with `key`,
/// it would overwrite the real value.
fn refuse_placeholder(
    column: &LayoutColumn,
    kind: MessageValueKind,
    value: &[u8],
) -> Result<(), Refusal> {
    let is_field = matches!(
        column.source,
        ColumnSource::Path(_) | ColumnSource::Computed(_)
    );
    if !is_field || value.len() < unavailable::MIN_BYTES {
        return Ok(());
    }
    // Debezium writes its placeholder as a JSON string. `Text` is a subject or a header.
    let is_placeholder = match kind {
        MessageValueKind::String => unavailable::is_text(value),
        MessageValueKind::Json => str::from_utf8(value).is_ok_and(unavailable::is_within),
        MessageValueKind::Missing(_) | MessageValueKind::Text | MessageValueKind::Body { .. } => {
            false
        }
    };
    if is_placeholder {
        let detail = format!(
            "the value for column {} {}",
            column.name,
            unavailable::EXPLANATION
        );
        return Err(Refusal::by_sink(detail));
    }
    Ok(())
}

/// Appends a JSON value, and returns its kind. A string loses its quotes, and `null` counts as
/// missing.
fn write_json(json: &str, out: &mut Vec<u8>) -> MessageValueKind {
    if json == "null" {
        return MessageValueKind::Missing(Lack::Null);
    }
    match json::string(json) {
        Some(content) => {
            out.extend_from_slice(content.as_bytes());
            MessageValueKind::String
        }
        None => {
            out.extend_from_slice(json.as_bytes());
            MessageValueKind::Json
        }
    }
}

fn reads_json(column: &LayoutColumn) -> bool {
    column.source.reads(FieldPath::is_within_payload)
}

/// Returns whether the columns read only fields of an object, so that a payload which is an array
/// would leave nothing in the row.
fn needs_object(layout: &TableLayout) -> bool {
    let takes_array = |column: &LayoutColumn| {
        column.source == ColumnSource::Payload
            || column
                .source
                .reads(|path| path.reads_body() && !path.needs_object())
    };
    !layout.has_items() && !layout.columns.iter().any(takes_array)
}

/// Returns whether the message has a payload and is not a delete.
fn has_values(envelope: &Envelope) -> bool {
    envelope.body == Body::Present && !envelope.is_delete()
}
