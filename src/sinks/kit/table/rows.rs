//! The rows of a batch: the values of its messages in one buffer, not yet converted. So they stay
//! valid when the table changes before they are stored.

use std::fmt;
use std::ops::Range;

use super::layout::{Layout, Source};

/// jetsink keeps no larger row for [`Rows::as_new_message`].
const LARGE: usize = 64 << 10;
/// A stream sequence that no message has, and that is newer than all.
const UNUSED_SEQUENCE: &[u8] = b"9223372036854775807";

/// The rows of a batch.
pub(in crate::sinks) struct Rows {
    /// The value that is being written is at the end.
    pub(super) bytes: Vec<u8>,
    /// All values, row by row.
    cells: Vec<Cell>,
    columns: usize,
    pub(super) may_be_stored: bool,
}

/// A value ends here in the buffer, and begins where the one before ends.
#[derive(Clone, Copy)]
struct Cell {
    end: usize,
    kind: Kind,
}

/// Which [`Field`] some bytes are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Missing,
    Text,
    String,
    Json,
    Body { is_json: Option<bool> },
}

/// A value as the message has it.
#[derive(Clone, Copy)]
pub(in crate::sinks) enum Field<'a> {
    Missing,
    /// Text without a JSON type, such as a subject or a header.
    Text(&'a str),
    /// The content of a JSON string.
    String(&'a str),
    /// Any other JSON, as it is written.
    Json(&'a str),
    /// The whole body.
    Body {
        bytes: &'a [u8],
        /// Whether it is strict JSON after a byte order mark; `None` if nothing has parsed it.
        is_json: Option<bool>,
    },
}

impl Rows {
    pub(in crate::sinks) const fn new(layout: &Layout) -> Self {
        Self {
            bytes: Vec::new(),
            cells: Vec::new(),
            columns: layout.columns.len(),
            may_be_stored: false,
        }
    }

    /// How many complete rows there are.
    pub(in crate::sinks) fn len(&self) -> usize {
        self.cells.len() / self.columns.max(1)
    }

    /// Whether a message was delivered before, so that the table can have its row already.
    pub(in crate::sinks) const fn may_be_stored(&self) -> bool {
        self.may_be_stored
    }

    /// Whether one of these rows can lack the value of a column that then gets its default.
    pub(in crate::sinks) fn may_need_defaults(
        &self,
        mut numbers: Range<usize>,
        layout: &Layout,
    ) -> bool {
        let uses_default = || {
            layout
                .columns
                .iter()
                .map(|column| column.options.use_default)
        };
        // A whole body can be `null`.
        let may_be_missing = |((kind, _), uses_default)| {
            uses_default && matches!(kind, Kind::Missing | Kind::Body { .. })
        };
        uses_default().any(|uses| uses)
            && numbers.any(|row| self.cells(row).zip(uses_default()).any(may_be_missing))
    }

    /// The values of a row, in the order of the columns.
    pub(in crate::sinks) fn row(&self, number: usize) -> impl Iterator<Item = Field<'_>> {
        self.cells(number).map(|(kind, bytes)| {
            let text = || std::str::from_utf8(bytes).unwrap_or_default();
            match kind {
                Kind::Missing => Field::Missing,
                Kind::Text => Field::Text(text()),
                Kind::String => Field::String(text()),
                Kind::Json => Field::Json(text()),
                Kind::Body { is_json } => Field::Body { bytes, is_json },
            }
        })
    }

    /// The row alone, as if another message with the same values had made it. `None` if it is large.
    pub(super) fn as_new_message(&self, number: usize, layout: &Layout) -> Option<Self> {
        let mut alone = Self::new(layout);
        for ((kind, bytes), column) in self.cells(number).zip(&layout.columns) {
            let is_sequence = column.source == Source::StreamSequence;
            alone
                .bytes
                .extend_from_slice(if is_sequence { UNUSED_SEQUENCE } else { bytes });
            alone.end_value(kind);
        }
        (alone.bytes.len() <= LARGE).then_some(alone)
    }

    /// The bytes since the previous value are the next one. Only a body may be other than UTF-8.
    pub(super) fn end_value(&mut self, kind: Kind) {
        self.cells.push(Cell {
            end: self.bytes.len(),
            kind,
        });
    }

    /// Removes the values of a row that is not complete.
    pub(super) fn drop_incomplete_row(&mut self) {
        self.cells.truncate(self.len() * self.columns);
        self.bytes
            .truncate(self.cells.last().map_or(0, |cell| cell.end));
    }

    fn cells(&self, row: usize) -> impl Iterator<Item = (Kind, &[u8])> {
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
impl fmt::Debug for Rows {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Rows")
            .field("len", &self.len())
            .finish_non_exhaustive()
    }
}
