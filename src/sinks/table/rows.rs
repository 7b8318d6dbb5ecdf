//! The rows of a batch: the values of its messages in one buffer. They are not yet converted to
//! column types, so they stay valid if the table changes before they are stored.
//!
//! A "position" counts the messages of the batch. A message can have no row or several. The
//! `TableLayout` lists the columns. A parent groups the items of an array, as an order groups its
//! lines.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use jetsink_base::clock::Timestamp;
use jetsink_disposition::{Fault, Refusal};
use jetsink_message::record::Record;

use super::layout::{ColumnSource, TableLayout, time_text};
use super::new_fields::NewField;

/// The size limit for the result of [`BatchRows::as_test_row`].
const MAX_TEST_ROW_BYTES: usize = 64 << 10;
/// A stream sequence that is higher than that of any message.
const UNUSED_SEQUENCE: &[u8] = b"9223372036854775807";

/// The rows of a batch.
#[derive(Clone)]
pub struct BatchRows {
    /// The bytes of all values, without separators. The value that is being written is at the end.
    pub(super) bytes: Vec<u8>,
    /// The end and the kind of each value, row by row.
    cells: Vec<ValueBoundary>,
    columns: usize,
    /// Where the rows of each message end. `None` if each message has exactly one row.
    message_ends: Option<Vec<usize>>,
    /// Each row is an item of an array in its message.
    has_items: bool,
    /// A message was delivered before, so the table can have its row already.
    pub(super) may_be_stored: bool,
    /// The messages must be stored in order.
    pub(super) is_strict: bool,
    /// Whether only a message that lacks its row may be overtaken by newer ones of its subject.
    pub(super) keeps_key_order: bool,
    /// The rows that come from events of Debezium, in their order.
    debezium: Vec<(usize, DebeziumRow)>,
    /// The rows with fields that the setting `known_fields` lacks.
    new_fields: BTreeMap<usize, Vec<NewField>>,
    new_field_bytes: usize,
    /// With `parent_key`: the row of each message for the table of parents.
    pub(super) parents: Option<Box<Self>>,
    /// In a test row with `follow_source`: its message, which has the values of the other columns.
    pub(super) message: Option<Box<Record>>,
}

/// Says how far the values of a row from a Debezium change event are decoded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DebeziumRow {
    /// The event's schema was used to decode the values.
    Converted,
    /// The event had no schema, so values can still be in Debezium's encodings.
    Unconverted,
    /// The columns read an event without `decode`, and its schema has decimals in base64.
    EncodedDecimals,
}

/// The end and the kind of one value in the buffer. The value begins where the previous value ends.
#[derive(Clone, Copy)]
struct ValueBoundary {
    end: usize,
    kind: MessageValueKind,
}

/// The variant of [`MessageValue`] as which some bytes of the buffer are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MessageValueKind {
    Missing(Lack),
    /// Text without a JSON type, such as a subject or a header.
    Text,
    /// The content of a JSON string, without quotes and escapes.
    String,
    /// Any other JSON value, as it is written.
    Json,
    Body {
        is_json: Option<bool>,
    },
}

impl MessageValueKind {
    pub(super) const fn is_missing(self) -> bool {
        matches!(self, Self::Missing(_))
    }
}

/// Why a column has no value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    /// The message has no such field.
    Absent,
    /// The field is `null`, or an object around it is.
    Null,
    /// A delete or the option `empty_is_null` has removed the value.
    Removed,
}

/// A value as the message has it.
#[derive(Clone, Copy)]
pub enum MessageValue<'a> {
    Missing,
    /// Text without a JSON type, such as a subject or a header.
    Text(&'a str),
    /// The content of a JSON string.
    String(&'a str),
    /// Any other JSON, as it is written.
    Json(&'a str),
    /// The whole payload.
    Body {
        bytes: &'a [u8],
        /// Whether it is strict JSON after a byte order mark; `None` if nothing has parsed it.
        is_json: Option<bool>,
    },
}

impl BatchRows {
    pub fn new(layout: &TableLayout) -> Self {
        Self {
            bytes: Vec::new(),
            cells: Vec::new(),
            columns: layout.columns.len(),
            message_ends: layout.can_expand().then(Vec::new),
            has_items: layout.has_items(),
            may_be_stored: false,
            is_strict: false,
            keeps_key_order: false,
            debezium: Vec::new(),
            new_fields: BTreeMap::new(),
            new_field_bytes: 0,
            message: None,
            parents: layout.parents.as_deref().map(|parents| {
                Box::new(Self {
                    message_ends: Some(Vec::new()),
                    ..Self::new(parents)
                })
            }),
        }
    }

    /// Removes all rows, but keeps the allocated memory.
    pub(super) fn reset(&mut self, layout: &TableLayout) {
        self.bytes.clear();
        self.cells.clear();
        *self = Self {
            bytes: std::mem::take(&mut self.bytes),
            cells: std::mem::take(&mut self.cells),
            ..Self::new(layout)
        };
    }

    /// Returns the number of complete rows.
    pub fn len(&self) -> usize {
        self.cells.len() / self.columns.max(1)
    }

    /// Returns the memory that the rows take.
    pub(super) fn size(&self) -> usize {
        let parents = self.parents.as_deref().map_or(0, Self::size);
        self.bytes.len()
            + self.cells.len() * size_of::<ValueBoundary>()
            + self.new_field_bytes
            + parents
    }

    /// Returns the rows of the message at this position.
    pub fn of_message(&self, position: usize) -> Range<usize> {
        self.of_messages(position..position + 1)
    }

    /// Returns the rows of the messages at these positions.
    pub fn of_messages(&self, positions: Range<usize>) -> Range<usize> {
        let Some(ends) = &self.message_ends else {
            return positions;
        };
        let start_of = |position: usize| {
            let before = ends.get(..position).unwrap_or(ends);
            before.last().copied().unwrap_or_default()
        };
        start_of(positions.start)..start_of(positions.end)
    }

    /// Returns the position of the message that has this row.
    pub fn message_of(&self, row: usize) -> usize {
        let ends = self.message_ends.as_ref();
        ends.map_or(row, |ends| ends.partition_point(|end| *end <= row))
    }

    /// Returns the index of the item that has this row.
    pub(crate) fn item_of(&self, row: usize) -> usize {
        row.saturating_sub(self.of_message(self.message_of(row)).start)
    }

    /// Prefixes the refusal of a row with the index of its item, if the rows are items of an array.
    pub fn refusal_of(&self, row: usize, mut refusal: Refusal) -> Refusal {
        if self.has_items {
            refusal.detail = format!("item {}: {}", self.item_of(row), refusal.detail);
        }
        refusal
    }

    /// Applies [`refusal_of`](Self::refusal_of) if the fault is a refusal.
    pub fn fault_of(&self, row: usize, fault: Fault) -> Fault {
        if let Fault::Refused(refusal) = fault {
            Fault::Refused(self.refusal_of(row, refusal))
        } else {
            fault
        }
    }

    /// Returns whether a message was delivered before, so that the table can have its row already.
    pub const fn may_be_stored(&self) -> bool {
        self.may_be_stored
    }

    /// Returns whether a transaction may go on without a message that has this fault.
    pub const fn can_leave_out(&self, fault: &Fault) -> bool {
        let waits_alone = fault.is_missing_reference()
            || (matches!(fault, Fault::PlaceDown { .. }) && !self.keeps_key_order);
        matches!(fault, Fault::Refused(_)) || (waits_alone && !self.is_strict)
    }

    /// Returns whether one of these rows can lack the value of a column that then gets its default.
    pub fn may_need_defaults(&self, mut numbers: Range<usize>, layout: &TableLayout) -> bool {
        let uses_default = || {
            layout
                .columns
                .iter()
                .map(|column| column.options.use_default)
        };
        // A whole payload can be `null`.
        let may_be_missing = |((kind, _), uses_default)| {
            uses_default
                && matches!(
                    kind,
                    MessageValueKind::Missing(_) | MessageValueKind::Body { .. }
                )
        };
        uses_default().any(|uses| uses)
            && numbers.any(|row| self.cells(row).zip(uses_default()).any(may_be_missing))
    }

    /// Returns the values of a row, in the order of the columns.
    pub fn row(&self, number: usize) -> impl Iterator<Item = MessageValue<'_>> {
        self.cells(number).map(|(kind, bytes)| {
            let text = || std::str::from_utf8(bytes).unwrap_or_default();
            match kind {
                MessageValueKind::Missing(_) => MessageValue::Missing,
                MessageValueKind::Text => MessageValue::Text(text()),
                MessageValueKind::String => MessageValue::String(text()),
                MessageValueKind::Json => MessageValue::Json(text()),
                MessageValueKind::Body { is_json } => MessageValue::Body { bytes, is_json },
            }
        })
    }

    /// Returns the positions of the columns that have no value in this row, for this reason.
    pub fn lacking(&self, row: usize, lack: Lack) -> impl Iterator<Item = usize> {
        let cells = self.cells(row).enumerate();
        cells.filter_map(move |(position, (kind, bytes))| {
            let is_null_body = matches!(kind, MessageValueKind::Body { .. }) && bytes == b"null";
            let is_lacking =
                kind == MessageValueKind::Missing(lack) || (is_null_body && lack == Lack::Null);
            is_lacking.then_some(position)
        })
    }

    /// Returns the positions of the row's nulls as a text such as `(2)(5)`, which SQL can search.
    pub fn null_list(&self, row: usize) -> String {
        let nulls = self.lacking(row, Lack::Null);
        nulls.fold(String::new(), |list, at| format!("{list}({at})"))
    }

    /// Notes fields of this row that the setting `known_fields` lacks.
    pub(super) fn note_new_fields(&mut self, row: usize, fields: Vec<NewField>) {
        if !fields.is_empty() {
            self.new_field_bytes += fields.iter().map(NewField::size).sum::<usize>();
            self.new_fields.entry(row).or_default().extend(fields);
        }
    }

    pub(super) fn new_fields(&self, row: usize) -> &[NewField] {
        self.new_fields.get(&row).map_or(&[], Vec::as_slice)
    }

    /// Returns one value of a row, if it is a [`MessageValue::Text`].
    pub(super) fn text(&self, row: usize, column: usize) -> Option<&str> {
        let (kind, bytes) = self.cells(row).nth(column)?;
        if kind != MessageValueKind::Text {
            return None;
        }
        std::str::from_utf8(bytes).ok()
    }

    /// Returns a copy of one row with an unused sequence, to test whether the table still accepts
    /// rows. `record` is the message of that row. `None` if the row is large.
    pub(super) fn as_test_row(
        &self,
        number: usize,
        layout: &TableLayout,
        record: &Record,
    ) -> Option<Self> {
        let mut test_row = Self::new(layout);
        if layout.follows_source {
            if record.payload.len() > MAX_TEST_ROW_BYTES {
                return None;
            }
            test_row.message = Some(Box::new(record.clone()));
        }
        for ((kind, bytes), column) in self.cells(number).zip(&layout.columns) {
            let is_sequence = column.source == ColumnSource::StreamSequence;
            test_row
                .bytes
                .extend_from_slice(if is_sequence { UNUSED_SEQUENCE } else { bytes });
            test_row.end_value(kind);
        }
        test_row.end_message();
        (test_row.bytes.len() <= MAX_TEST_ROW_BYTES).then_some(test_row)
    }

    /// Returns a copy in which the messages at these positions have another `stream_created`.
    pub(super) fn with_stream_created(
        &self,
        layout: &TableLayout,
        messages: &[(usize, Timestamp)],
    ) -> Self {
        let mut copy = self.clone();
        let parents = self.parents.as_deref().zip(layout.parents.as_deref());
        copy.parents =
            parents.map(|(rows, layout)| Box::new(rows.with_stream_created(layout, messages)));
        let mut columns = layout.columns.iter();
        let Some(column) = columns.position(|column| column.source == ColumnSource::StreamCreated)
        else {
            return copy;
        };
        for &(position, created) in messages {
            // All times have the same length.
            let text = time_text(created);
            for row in self.of_message(position) {
                let cell = self.cells.get(row * self.columns + column);
                let range = cell.and_then(|cell| Some(cell.end.checked_sub(text.len())?..cell.end));
                if let Some(value) = range.and_then(|range| copy.bytes.get_mut(range)) {
                    value.copy_from_slice(text.as_bytes());
                }
            }
        }
        copy
    }

    /// Returns a copy in which only the messages at these ascending positions have rows.
    pub(super) fn only_messages(&self, positions: impl Iterator<Item = usize>) -> Self {
        let mut copy = self.without_messages();
        let mut positions = positions.peekable();
        for position in 0..self
            .message_ends
            .as_ref()
            .map_or_else(|| self.len(), Vec::len)
        {
            if positions.next_if_eq(&position).is_some() {
                for row in self.of_message(position) {
                    if let Some(origin) = self.debezium_row(row) {
                        copy.debezium.push((copy.len(), origin));
                    }
                    copy.note_new_fields(copy.len(), self.new_fields(row).to_vec());
                    self.cells(row).for_each(|cell| copy.push_value(cell));
                }
            }
            copy.end_message();
        }
        copy
    }

    /// Turns these parent rows into rows of the `items` layout, with `deleted` set and no values
    /// but the parent's. Converting them shows how the item table spells a parent's key.
    pub(super) fn as_deleted_items(&self, parents: &TableLayout, items: &TableLayout) -> Self {
        let mut deleted = Self {
            columns: items.columns.len(),
            message_ends: None,
            ..self.without_messages()
        };
        for row in 0..self.len() {
            for column in &items.columns {
                let of_parent = parents.names().position(|name| name == column.name);
                deleted.push_value(match of_parent.and_then(|at| self.cells(row).nth(at)) {
                    Some(cell) => cell,
                    None if column.source == ColumnSource::Deleted => {
                        (MessageValueKind::Json, b"true".as_slice())
                    }
                    None => (MessageValueKind::Missing(Lack::Removed), b"".as_slice()),
                });
            }
        }
        deleted
    }

    const fn without_messages(&self) -> Self {
        Self {
            bytes: Vec::new(),
            cells: Vec::new(),
            columns: self.columns,
            message_ends: Some(Vec::new()),
            has_items: self.has_items,
            may_be_stored: self.may_be_stored,
            is_strict: self.is_strict,
            keeps_key_order: self.keeps_key_order,
            debezium: Vec::new(),
            new_fields: BTreeMap::new(),
            new_field_bytes: 0,
            parents: None,
            message: None,
        }
    }

    fn push_value(&mut self, (kind, bytes): (MessageValueKind, &[u8])) {
        self.bytes.extend_from_slice(bytes);
        self.end_value(kind);
    }

    /// Notes that the rows from `first` on come from an event of Debezium.
    pub(super) fn note_debezium(&mut self, first: usize, origin: DebeziumRow) {
        let rows = first..self.len();
        self.debezium.extend(rows.map(|row| (row, origin)));
    }

    /// Returns how far the row is decoded, or `None` unless it comes from a Debezium event.
    pub(super) fn debezium_row(&self, row: usize) -> Option<DebeziumRow> {
        let found = self.debezium.binary_search_by_key(&row, |(row, _)| *row);
        self.debezium.get(found.ok()?).map(|(_, origin)| *origin)
    }

    /// Ends a value, which has the bytes appended since the previous value. Only a payload may be
    /// other than UTF-8.
    pub(super) fn end_value(&mut self, kind: MessageValueKind) {
        self.cells.push(ValueBoundary {
            end: self.bytes.len(),
            kind,
        });
    }

    /// Appends the value that the earlier `row` has in the next column.
    pub(super) fn repeat_value(&mut self, row: usize) {
        let index = row * self.columns + self.cells.len() % self.columns.max(1);
        let Some(cell) = self.cells.get(index).copied() else {
            return self.end_value(MessageValueKind::Missing(Lack::Absent));
        };
        let before = index.checked_sub(1).and_then(|index| self.cells.get(index));
        let start = before.map_or(0, |before| before.end);
        self.bytes.extend_from_within(start..cell.end);
        self.end_value(cell.kind);
    }

    /// Ends a message, which has the rows appended since the previous message.
    pub(super) fn end_message(&mut self) {
        if let Some(ends) = &mut self.message_ends {
            ends.push(self.cells.len() / self.columns.max(1));
        }
        if let Some(parents) = &mut self.parents {
            parents.end_message();
        }
    }

    /// Removes the values of a message that has not ended.
    pub(super) fn drop_incomplete_message(&mut self) {
        let complete = match &self.message_ends {
            Some(ends) => ends.last().copied().unwrap_or_default(),
            None => self.len(),
        };
        self.cells.truncate(complete * self.columns);
        self.new_fields.retain(|row, _| *row < complete);
        self.bytes
            .truncate(self.cells.last().map_or(0, |cell| cell.end));
        if let Some(parents) = &mut self.parents {
            parents.drop_incomplete_message();
        }
    }

    fn cells(&self, row: usize) -> impl Iterator<Item = (MessageValueKind, &[u8])> {
        let first = row * self.columns;
        let before = first
            .checked_sub(1)
            .and_then(|before| self.cells.get(before));
        let mut start = before.map_or(0, |cell| cell.end);
        let cells = self
            .cells
            .get(first..first + self.columns)
            .unwrap_or_default();
        cells.iter().map(move |cell| {
            let range = std::mem::replace(&mut start, cell.end)..cell.end;
            (cell.kind, self.bytes.get(range).unwrap_or_default())
        })
    }
}

/// Shows no values.
impl fmt::Debug for BatchRows {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("BatchRows")
            .field("len", &self.len())
            .finish_non_exhaustive()
    }
}
