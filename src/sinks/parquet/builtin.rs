//! The built-in Parquet columns, which hold the message itself: its identity, subject, headers and
//! payload.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_message::envelope::Body;
use jetsink_message::record::{HeaderFilter, PayloadMode, Record, RecordContent, RecordEncoder};

use super::cell::{Arena, Cell};
use super::field::{ParquetField, Type};

/// The columns with which each Parquet object begins.
pub const BUILTIN_COLUMNS: [&str; 8] = [
    "stream_sequence",
    "timestamp_ns",
    "timestamp",
    "subject",
    "message_id",
    "headers",
    "payload",
    "payload_base64",
];
/// The columns that tell a message from all others.
pub const IDENTITY_COLUMNS: [&str; 3] = ["stream", "stream_sequence", "timestamp_ns"];

/// A column that holds a part of the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BuiltinColumn {
    Stream,
    StreamSequence,
    /// The time as an integer of nanoseconds. A message's identity needs that precision, and Spark
    /// cannot read it as a timestamp.
    TimestampNs,
    Timestamp,
    Subject,
    MessageId,
    Headers,
    /// The payload, if it is UTF-8.
    Payload,
    /// The payload, if it is not UTF-8.
    PayloadBase64,
    /// Every payload, in a table whose column `payload` holds bytes.
    PayloadBytes,
}

/// Returns the fields of [`BUILTIN_COLUMNS`].
pub fn builtin_fields() -> Vec<ParquetField> {
    let field = |name: &str| BuiltinColumn::named(name).map(|builtin| builtin.field(name));
    BUILTIN_COLUMNS.into_iter().filter_map(field).collect()
}

/// Returns the column with the name of the stream.
pub fn stream_field() -> ParquetField {
    BuiltinColumn::Stream.field("stream")
}

impl BuiltinColumn {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "stream" => Self::Stream,
            "stream_sequence" => Self::StreamSequence,
            "timestamp_ns" => Self::TimestampNs,
            "timestamp" => Self::Timestamp,
            "subject" => Self::Subject,
            "message_id" => Self::MessageId,
            "headers" => Self::Headers,
            "payload" => Self::Payload,
            "payload_base64" => Self::PayloadBase64,
            _ => return None,
        })
    }

    /// Returns the built-in column that has this field's name, if there is one.
    pub(super) fn of(field: &ParquetField) -> Option<Self> {
        let builtin = Self::named(&field.name)?;
        let holds_bytes = builtin == Self::Payload && field.kind == Type::Bytes;
        Some(if holds_bytes {
            Self::PayloadBytes
        } else {
            builtin
        })
    }

    pub(super) const fn kind(self) -> Type {
        match self {
            Self::StreamSequence | Self::TimestampNs => Type::Long,
            Self::Timestamp => Type::TimestampUtc,
            Self::PayloadBytes => Type::Bytes,
            Self::Stream
            | Self::Subject
            | Self::MessageId
            | Self::Headers
            | Self::Payload
            | Self::PayloadBase64 => Type::Text,
        }
    }

    pub(super) fn fits(self, kind: &Type) -> bool {
        *kind == self.kind() || (self == Self::Timestamp && *kind == Type::Timestamp)
    }

    fn field(self, name: &str) -> ParquetField {
        if matches!(self, Self::MessageId | Self::Payload | Self::PayloadBase64) {
            ParquetField::optional(name, self.kind())
        } else {
            ParquetField::required(name, self.kind())
        }
    }
}

/// Whether a message has a payload, and whether that is UTF-8.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PayloadKind {
    Absent,
    Text,
    Binary,
}

impl PayloadKind {
    pub(super) fn of(record: &Record) -> Self {
        if record.body != Body::Present {
            Self::Absent
        } else if simdutf8::basic::from_utf8(&record.payload).is_ok() {
            Self::Text
        } else {
            Self::Binary
        }
    }
}

/// Makes the cells of the built-in columns.
pub(super) struct BuiltinReader {
    encoder: RecordEncoder,
    /// The headers of the last message, as JSON.
    headers: Vec<u8>,
}

impl Default for BuiltinReader {
    fn default() -> Self {
        Self {
            encoder: RecordEncoder::new(RecordContent::Full, PayloadMode::default()),
            headers: Vec::new(),
        }
    }
}

impl BuiltinReader {
    pub(super) fn cell(
        &mut self,
        builtin: BuiltinColumn,
        record: &Record,
        body: PayloadKind,
        header_filter: &HeaderFilter,
        arena: &mut Arena,
    ) -> Cell {
        match builtin {
            BuiltinColumn::Stream => arena.copy(record.source.stream.as_bytes()),
            BuiltinColumn::StreamSequence => {
                i64::try_from(record.stream_sequence).map_or(Cell::Null, Cell::Long)
            }
            BuiltinColumn::TimestampNs => Cell::Long(record.stored_at.0),
            BuiltinColumn::Timestamp => Cell::Long(record.stored_at.0.div_euclid(1000)),
            BuiltinColumn::Subject => arena.copy(record.subject.as_bytes()),
            BuiltinColumn::MessageId => record
                .message_id()
                .map_or(Cell::Null, |id| arena.copy(id.as_bytes())),
            BuiltinColumn::Headers => {
                self.headers.clear();
                self.encoder
                    .write_headers(&header_filter.apply(&record.headers), &mut self.headers);
                arena.copy(&self.headers)
            }
            BuiltinColumn::Payload if body == PayloadKind::Text => {
                Cell::Bytes(record.payload.clone())
            }
            BuiltinColumn::PayloadBytes if body != PayloadKind::Absent => {
                Cell::Bytes(record.payload.clone())
            }
            BuiltinColumn::PayloadBase64 if body == PayloadKind::Binary => {
                Cell::Bytes(STANDARD.encode(&record.payload).into())
            }
            BuiltinColumn::Payload | BuiltinColumn::PayloadBytes | BuiltinColumn::PayloadBase64 => {
                Cell::Null
            }
        }
    }
}
