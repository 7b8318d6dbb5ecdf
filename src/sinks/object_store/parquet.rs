//! Objects in the form of Apache Parquet: columns that all messages have, and columns of the configuration.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::{Bytes, BytesMut};
use jiff::civil::date;
use jiff::fmt::temporal::Pieces;
use parquet::basic::{Compression, ZstdLevel};
use parquet::column::reader::ColumnReader;
use parquet::data_type::{BoolType, ByteArray, ByteArrayType, DoubleType, Int64Type};
use parquet::errors::{ParquetError, Result};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::parser::parse_message_type;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::format::Entry;
use crate::base::clock::Timestamp;
use crate::base::reason::ReasonCode;
use crate::disposition::Refusal;
use crate::message::envelope::{Body, Identity};
use crate::message::record::{FieldPath, PayloadMode, Record, RecordContent, RecordEncoder};

/// The columns that each object begins with. Spark reads no timestamp in nanoseconds, but the identity of a message needs them.
const OWN: &str = "REQUIRED INT64 stream_sequence; REQUIRED INT64 timestamp_ns; REQUIRED INT64 timestamp (TIMESTAMP(MICROS,true)); \
    REQUIRED BINARY subject (STRING); OPTIONAL BINARY message_id (STRING); REQUIRED BINARY headers (STRING); \
    OPTIONAL BINARY payload (STRING); OPTIONAL BINARY payload_base64 (STRING);";

/// The position of the column `subject`.
const SUBJECT: usize = 3;

/// Subjects, ids and headers share blocks of this size, which saves an allocation for each.
const BLOCK_BYTES: usize = 16 << 10;

/// A column that holds one field of each message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Column {
    /// The field path of the value.
    pub value: FieldPath,
    /// The type of the column. A message with a value of another type is rejected.
    #[serde(default, rename = "type")]
    pub kind: ColumnType,
}

/// The type of a column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ColumnType {
    /// Text.
    #[default]
    Text,
    /// A whole number with 64 bits.
    Integer,
    /// A number.
    Double,
    /// True or false.
    Boolean,
    /// A time in the form of RFC 3339.
    Time,
}

impl ColumnType {
    const fn in_words(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Integer => "a whole number in plain digits (type integer)",
            Self::Double => "a number (type double)",
            Self::Boolean => "true or false (type boolean)",
            Self::Time => "a time in the form of RFC 3339 (type time)",
        }
    }
}

/// Values of one column; `None` is NULL.
enum Values {
    Text(Vec<Option<ByteArray>>),
    Integer(Vec<Option<i64>>),
    Double(Vec<Option<f64>>),
    Boolean(Vec<Option<bool>>),
}

/// The columns of an object that is being made.
pub(super) struct Columns {
    schema: String,
    own: [Values; 8],
    declared: Vec<(String, Column, Values)>,
    encoder: RecordEncoder,
    /// The headers of the last message, as JSON.
    headers: Vec<u8>,
    /// The free part of the current block.
    block: BytesMut,
}

impl Columns {
    /// Columns with room for this many rows.
    pub(super) fn new(declared: &BTreeMap<String, Column>, rows: usize) -> Self {
        let mut schema = format!("message jetsink {{ {OWN}");
        let declared = declared.iter().map(|(name, column)| {
            let (kind, values) = match column.kind {
                ColumnType::Text => ("BINARY @ (STRING)", Values::Text(Vec::new())),
                ColumnType::Integer => ("INT64 @", Values::Integer(Vec::new())),
                ColumnType::Double => ("DOUBLE @", Values::Double(Vec::new())),
                ColumnType::Boolean => ("BOOLEAN @", Values::Boolean(Vec::new())),
                ColumnType::Time => (
                    "INT64 @ (TIMESTAMP(MICROS,true))",
                    Values::Integer(Vec::new()),
                ),
            };
            schema.push_str(&format!(" OPTIONAL {};", kind.replace('@', name)));
            (name.clone(), column.clone(), values)
        });
        let declared = declared.collect();
        let text = || Values::Text(Vec::with_capacity(rows));
        let number = || Values::Integer(Vec::with_capacity(rows));
        Self {
            schema: schema + " }",
            own: [
                number(),
                number(),
                number(),
                text(),
                text(),
                text(),
                text(),
                text(),
            ],
            declared,
            encoder: RecordEncoder::new(RecordContent::Full, PayloadMode::default()),
            headers: Vec::new(),
            block: BytesMut::with_capacity(BLOCK_BYTES),
        }
    }

    /// Adds a message.
    pub(super) fn add(&mut self, record: &Record) -> std::result::Result<(), Refusal> {
        // All values first: a message that is refused must leave nothing behind.
        let body = record.json_body();
        let mut declared = Vec::with_capacity(self.declared.len());
        for (name, column, _) in &self.declared {
            let mut text = String::new();
            let text = column
                .value
                .write_with(record, &body, &mut text)
                .then_some(text);
            declared.push(
                text.map(|text| Value::parse(name, column.kind, text))
                    .transpose()?,
            );
        }
        for ((_, _, values), value) in self.declared.iter_mut().zip(declared) {
            values.push(value);
        }
        self.headers.clear();
        self.encoder
            .write_headers(&record.headers, &mut self.headers);
        let Timestamp(stored_at) = record.stored_at;
        let is_text = std::str::from_utf8(&record.payload).is_ok();
        let payload = (record.body == Body::Present).then_some(&record.payload);
        let mut text = |text: &[u8]| {
            self.block.extend_from_slice(text);
            Some(Value::Text(self.block.split().freeze().into()))
        };
        let own = [
            i64::try_from(record.stream_sequence)
                .ok()
                .map(Value::Integer),
            Some(Value::Integer(stored_at)),
            Some(Value::Integer(stored_at.div_euclid(1000))),
            text(record.subject.as_bytes()),
            record.message_id().and_then(|id| text(id.as_bytes())),
            text(&self.headers),
            payload
                .filter(|_| is_text)
                .map(|payload| Value::Text(payload.clone().into())),
            payload
                .filter(|_| !is_text)
                .and_then(|payload| text(STANDARD.encode(payload).as_bytes())),
        ];
        for (values, value) in self.own.iter_mut().zip(own) {
            values.push(value);
        }
        Ok(())
    }

    /// The bytes of the object.
    pub(super) fn finish(self) -> Result<Vec<u8>> {
        let schema = Arc::new(parse_message_type(&self.schema)?);
        let mut writer = SerializedFileWriter::new(Vec::new(), schema, Arc::new(properties()))?;
        let mut rows = writer.next_row_group()?;
        let declared = self.declared.into_iter().map(|(_, _, values)| values);
        for (place, values) in self.own.into_iter().chain(declared).enumerate() {
            // The first four columns and the headers are never NULL.
            values.write(&mut rows, matches!(place, 0..=3 | 5))?;
        }
        rows.close()?;
        writer.into_inner()
    }
}

fn properties() -> WriterProperties {
    let mut properties =
        WriterProperties::builder().set_compression(Compression::ZSTD(ZstdLevel::default()));
    // A dictionary saves nothing where nearly every row has another value.
    for column in [
        "stream_sequence",
        "timestamp_ns",
        "timestamp",
        "message_id",
        "payload",
        "payload_base64",
    ] {
        properties = properties.set_column_dictionary_enabled(column.into(), false);
    }
    // Query engines skip pages by their minimum and maximum. Queries rarely filter on a whole payload or on all headers.
    for column in ["headers", "payload", "payload_base64"] {
        properties =
            properties.set_column_statistics_enabled(column.into(), EnabledStatistics::None);
    }
    properties.build()
}

enum Value {
    Text(ByteArray),
    Integer(i64),
    Double(f64),
    Boolean(bool),
}

impl Value {
    /// Reads a declared value. The refusal shows nothing of it.
    fn parse(name: &str, kind: ColumnType, text: String) -> std::result::Result<Self, Refusal> {
        let value = match kind {
            ColumnType::Text => Some(Self::Text(text.into_bytes().into())),
            ColumnType::Integer => text.parse().ok().map(Self::Integer),
            ColumnType::Double => text
                .parse()
                .ok()
                .filter(|number: &f64| number.is_finite())
                .map(Self::Double),
            ColumnType::Boolean => text.parse().ok().map(Self::Boolean),
            ColumnType::Time => microseconds(&text).map(Self::Integer),
        };
        value.ok_or_else(|| Refusal {
            reason: ReasonCode::SinkRefused,
            detail: format!("the value for column {name} is not {}", kind.in_words()),
        })
    }
}

/// Reads a time with its offset, as microseconds since 1970. Producers send the years 1 and 9999 for "never", which [`Timestamp`] cannot hold.
fn microseconds(text: &str) -> Option<i64> {
    let pieces = Pieces::parse(text).ok()?;
    let local = pieces
        .date()
        .to_datetime(pieces.time()?)
        .duration_since(date(1970, 1, 1).into());
    Some(
        i64::try_from(local.as_micros()).ok()?
            - i64::from(pieces.to_numeric_offset()?.seconds()) * 1_000_000,
    )
}

impl Values {
    fn push(&mut self, value: Option<Value>) {
        match (self, value) {
            (Self::Text(values), Some(Value::Text(value))) => values.push(Some(value)),
            (Self::Integer(values), Some(Value::Integer(value))) => values.push(Some(value)),
            (Self::Double(values), Some(Value::Double(value))) => values.push(Some(value)),
            (Self::Boolean(values), Some(Value::Boolean(value))) => values.push(Some(value)),
            (Self::Text(values), _) => values.push(None),
            (Self::Integer(values), _) => values.push(None),
            (Self::Double(values), _) => values.push(None),
            (Self::Boolean(values), _) => values.push(None),
        }
    }

    fn write(
        self,
        rows: &mut SerializedRowGroupWriter<'_, Vec<u8>>,
        is_required: bool,
    ) -> Result<()> {
        macro_rules! write {
            ($values:ident, $Type:ty) => {{
                let levels: Vec<i16> = $values
                    .iter()
                    .map(|value| i16::from(value.is_some()))
                    .collect();
                let levels = (!is_required).then_some(&levels[..]);
                let values: Vec<_> = $values.into_iter().flatten().collect();
                let mut column = rows
                    .next_column()?
                    .ok_or_else(|| ParquetError::General("a column is missing".into()))?;
                column.typed::<$Type>().write_batch(&values, levels, None)?;
                column.close()
            }};
        }
        match self {
            Self::Text(values) => write!(values, ByteArrayType),
            Self::Integer(values) => write!(values, Int64Type),
            Self::Double(values) => write!(values, DoubleType),
            Self::Boolean(values) => write!(values, BoolType),
        }
    }
}

/// The messages of an object.
pub(super) fn read(bytes: Bytes) -> Result<Vec<Entry>> {
    let file = SerializedFileReader::new(bytes)?;
    let mut messages = Vec::new();
    for group in 0..file.num_row_groups() {
        let rows = file.get_row_group(group)?;
        let count = usize::try_from(rows.metadata().num_rows()).unwrap_or(0);
        let other_columns =
            || ParquetError::General("it has other columns than jetsink writes".into());
        if rows.num_columns() <= SUBJECT {
            return Err(other_columns());
        }
        let column = |number| {
            let ColumnReader::Int64ColumnReader(mut column) = rows.get_column_reader(number)?
            else {
                return Err(other_columns());
            };
            let mut values = Vec::with_capacity(count);
            column.read_records(count, None, None, &mut values)?;
            Ok(values)
        };
        let (sequences, times) = (column(0)?, column(1)?);
        let ColumnReader::ByteArrayColumnReader(mut column) = rows.get_column_reader(SUBJECT)?
        else {
            return Err(other_columns());
        };
        let mut subjects = Vec::with_capacity(count);
        column.read_records(count, None, None, &mut subjects)?;
        for ((sequence, stored_at), subject) in sequences.into_iter().zip(times).zip(subjects) {
            let identity = Identity {
                sequence: u64::try_from(sequence).unwrap_or(0),
                stored_at: Timestamp(stored_at),
            };
            messages.push(Entry {
                identity,
                subject: subject.as_utf8()?.to_owned(),
            });
        }
    }
    Ok(messages)
}
