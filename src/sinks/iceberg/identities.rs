//! Reads which messages a data file holds, whichever engine wrote it. Only the footer and the three
//! identity columns are downloaded.

use std::io::Cursor;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use iceberg::spec::TableMetadata;
use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::{ByteArrayType, DataType, Int64Type};
use parquet::errors::ParquetError;
use parquet::file::FOOTER_SIZE;
use parquet::file::metadata::{
    ColumnChunkMetaData, FooterTail, ParquetMetaData, ParquetMetaDataReader, RowGroupMetaData,
};
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::serialized_reader::SerializedPageReader;
use parquet::file::statistics::Statistics;
use parquet::schema::types::SchemaDescriptor;

use super::error::{FormatError, TableError, blocking};
use super::schema;
use super::search::{Bounds, Search, UNBOUNDED};
use super::storage::Storage;

const STREAM: &str = "stream";
const SEQUENCE: &str = "stream_sequence";
const TIME: &str = "timestamp_ns";
/// Says when jetsink added the identity columns to a table: its UUID and its last sequence number.
const ADDED_PROPERTY: &str = "jetsink.identity-columns-added-after";
/// The first request reads this much of the end of a file, which holds most footers.
const TAIL_BYTES: u64 = 64 << 10;
/// Rows that are decoded at once.
const ROWS_PER_STEP: usize = 64 << 10;

/// Receives the messages that a search finds, once for each row.
pub(super) type Visitor<'a> = dyn FnMut(Identity) + Send + 'a;

/// The field ids of the identity columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct IdentityColumns {
    pub(super) stream: i32,
    pub(super) sequence: i32,
    pub(super) time: i32,
    /// The files of commits up to this sequence number are older than the columns.
    added_after: Option<i64>,
}

impl IdentityColumns {
    /// `None`: the table lacks one of them.
    pub(super) fn of(metadata: &TableMetadata) -> Option<Self> {
        let id = |name: &str| schema::column(metadata, name).map(|column| column.id);
        // The UUID guards against a copy of the table that has inherited its properties.
        let added_after = metadata.properties().get(ADDED_PROPERTY);
        let added_after = added_after
            .and_then(|value| value.strip_prefix(&format!("{}:", metadata.uuid())))
            .and_then(|number| number.parse().ok());
        Some(Self {
            stream: id(STREAM)?,
            sequence: id(SEQUENCE)?,
            time: id(TIME)?,
            added_after,
        })
    }

    /// The property to set together with the columns. It spares jetsink a look at each older file.
    pub(super) fn property_of_addition(metadata: &TableMetadata) -> (String, String) {
        let value = format!("{}:{}", metadata.uuid(), metadata.last_sequence_number());
        (ADDED_PROPERTY.to_owned(), value)
    }

    /// Whether the columns were added after the commit with this sequence number.
    pub(super) fn are_newer_than(self, sequence_number: i64) -> bool {
        self.added_after
            .is_some_and(|added_after| sequence_number <= added_after)
    }

    /// Where a file has the columns. Files that were imported into a table have only names.
    fn positions(self, schema: &SchemaDescriptor) -> Option<[usize; 3]> {
        let position = |id: i32, name: &str| {
            schema.columns().iter().position(|column| {
                let info = column.self_type().get_basic_info();
                if info.has_id() {
                    info.id() == id
                } else {
                    column.path().string() == name
                }
            })
        };
        Some([
            position(self.stream, STREAM)?,
            position(self.sequence, SEQUENCE)?,
            position(self.time, TIME)?,
        ])
    }
}

/// A data file whose footer has been read.
pub(super) struct IdentityFile<'a> {
    storage: &'a Storage,
    location: &'a str,
    size: u64,
    groups: Vec<RowGroup>,
}

/// The identity columns of one row group.
struct RowGroup {
    rows: usize,
    stream: ColumnChunkMetaData,
    sequence: ColumnChunkMetaData,
    time: ColumnChunkMetaData,
}

impl<'a> IdentityFile<'a> {
    /// A file without the identity columns is opened as one without rows.
    pub(super) async fn open(
        storage: &'a Storage,
        location: &'a str,
        size: u64,
        columns: IdentityColumns,
    ) -> Result<Self, TableError> {
        let mut file = Self {
            storage,
            location,
            size,
            groups: Vec::new(),
        };
        let mut tail = file.tail(TAIL_BYTES).await?;
        let length = footer_length(&tail).map_err(|cause| file.unreadable(cause))?;
        if length > tail.len() {
            tail = file.tail(u64::try_from(length).unwrap_or(u64::MAX)).await?;
        }
        let groups = blocking(move || {
            let start = tail.len().checked_sub(length);
            let footer = start.and_then(|start| tail.get(start..tail.len() - FOOTER_SIZE));
            let footer = footer.ok_or(FormatError::Damaged)?;
            row_groups(&ParquetMetaDataReader::decode_metadata(footer)?, columns)
        });
        let groups = groups.await.map_err(|cause| file.unreadable(cause))?;
        file.groups = groups;
        Ok(file)
    }

    /// The bounds according to the footer.
    pub(super) fn bounds(&self) -> Bounds {
        let groups = self.groups.iter().map(RowGroup::bounds);
        groups.fold(Bounds::EMPTY, Bounds::union)
    }

    /// Visits the rows of this stream that the search asks for.
    pub(super) async fn scan(
        &self,
        stream: &Arc<str>,
        search: Search<'_>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), TableError> {
        for group in &self.groups {
            if !search.may_be_in(group.bounds()) {
                continue;
            }
            let ranges = group.ranges(self.size);
            let ranges = ranges.ok_or_else(|| self.unreadable(FormatError::Damaged))?;
            let chunks = self.storage.ranges(self.location, &ranges).await?;
            let decoder = Decoder::new(group, &ranges, &chunks, stream);
            let mut decoder = Box::new(decoder.map_err(|cause| self.unreadable(cause))?);
            while decoder.rows_left > 0 {
                let step = blocking(move || Ok((decoder.next_rows()?, decoder))).await;
                let (messages, rest) = step.map_err(|cause| self.unreadable(cause))?;
                decoder = rest;
                for message in messages {
                    if search.wants(message) {
                        visit(message);
                    }
                }
            }
        }
        Ok(())
    }

    async fn tail(&self, bytes: u64) -> Result<Bytes, TableError> {
        let range = self.size.saturating_sub(bytes)..self.size;
        let ranges = std::slice::from_ref(&range);
        let mut parts = self.storage.ranges(self.location, ranges).await?;
        Ok(parts.pop().unwrap_or_default())
    }

    fn unreadable(&self, cause: FormatError) -> TableError {
        TableError::unreadable(self.location, cause)
    }
}

/// The size of the metadata and of the bytes behind it.
fn footer_length(tail: &[u8]) -> Result<usize, FormatError> {
    let end = tail.last_chunk::<FOOTER_SIZE>();
    let end = FooterTail::try_new(end.ok_or(FormatError::Damaged)?)?;
    Ok(end.metadata_length() + FOOTER_SIZE)
}

fn row_groups(
    metadata: &ParquetMetaData,
    columns: IdentityColumns,
) -> Result<Vec<RowGroup>, FormatError> {
    let schema = metadata.file_metadata().schema_descr();
    let Some([stream, sequence, time]) = columns.positions(schema) else {
        return Ok(Vec::new());
    };
    let describe = |group: &RowGroupMetaData| {
        Some(RowGroup {
            rows: usize::try_from(group.num_rows()).ok()?,
            stream: group.columns().get(stream)?.clone(),
            sequence: group.columns().get(sequence)?.clone(),
            time: group.columns().get(time)?.clone(),
        })
    };
    let groups: Option<Vec<_>> = metadata.row_groups().iter().map(describe).collect();
    groups.ok_or(FormatError::Damaged)
}

impl RowGroup {
    fn bounds(&self) -> Bounds {
        let of = |chunk: &ColumnChunkMetaData| {
            let Some(Statistics::Int64(values)) = chunk.statistics() else {
                return UNBOUNDED;
            };
            let lowest = values.min_opt().copied();
            lowest.zip(values.max_opt().copied()).unwrap_or(UNBOUNDED)
        };
        if self.rows == 0 {
            return Bounds::EMPTY;
        }
        Bounds {
            sequences: of(&self.sequence),
            times: of(&self.time),
        }
    }

    /// `None`: a column lies outside the file.
    fn ranges(&self, file_size: u64) -> Option<[Range<u64>; 3]> {
        let of = |chunk: &ColumnChunkMetaData| {
            let start = chunk.dictionary_page_offset();
            let start = u64::try_from(start.unwrap_or_else(|| chunk.data_page_offset())).ok()?;
            let end = start.checked_add(u64::try_from(chunk.compressed_size()).ok()?)?;
            (end <= file_size).then_some(start..end)
        };
        Some([of(&self.stream)?, of(&self.sequence)?, of(&self.time)?])
    }
}

/// Decodes the identity columns of a row group in steps, since one can have millions of rows.
struct Decoder {
    wanted_stream: Arc<str>,
    rows_left: usize,
    streams: ColumnReaderImpl<ByteArrayType>,
    sequences: ColumnReaderImpl<Int64Type>,
    times: ColumnReaderImpl<Int64Type>,
}

impl Decoder {
    fn new(
        group: &RowGroup,
        ranges: &[Range<u64>; 3],
        chunks: &[Bytes],
        stream: &Arc<str>,
    ) -> Result<Self, FormatError> {
        let reader = |index: usize, column: &ColumnChunkMetaData| {
            let part = ranges.get(index).zip(chunks.get(index));
            let (range, bytes) = part.ok_or(FormatError::Damaged)?;
            let part = Arc::new(FilePart {
                start: range.start,
                bytes: bytes.clone(),
            });
            let pages = SerializedPageReader::new(part, column, group.rows, None)?;
            let reader = get_column_reader(column.column_descr_ptr(), Box::new(pages));
            Ok::<_, FormatError>(reader)
        };
        let ColumnReader::ByteArrayColumnReader(streams) = reader(0, &group.stream)? else {
            return Err(FormatError::OtherType(STREAM));
        };
        let ColumnReader::Int64ColumnReader(sequences) = reader(1, &group.sequence)? else {
            return Err(FormatError::OtherType(SEQUENCE));
        };
        let ColumnReader::Int64ColumnReader(times) = reader(2, &group.time)? else {
            return Err(FormatError::OtherType(TIME));
        };
        Ok(Self {
            wanted_stream: Arc::clone(stream),
            rows_left: group.rows,
            streams,
            sequences,
            times,
        })
    }

    /// Leaves out the rows of other streams, and those of other writers, which have no identity.
    fn next_rows(&mut self) -> Result<Vec<Identity>, FormatError> {
        let count = self.rows_left.min(ROWS_PER_STEP);
        self.rows_left -= count;
        let streams = values(&mut self.streams, count)?;
        let sequences = values(&mut self.sequences, count)?;
        let times = values(&mut self.times, count)?;
        let mut messages = Vec::with_capacity(count);
        for ((stream, sequence), time) in streams.into_iter().zip(sequences).zip(times) {
            if stream.is_some_and(|stream| stream.data() == self.wanted_stream.as_bytes())
                && let Some(Ok(sequence)) = sequence.map(u64::try_from)
                && let Some(time) = time
            {
                messages.push(Identity {
                    sequence,
                    stored_at: Timestamp(time),
                });
            }
        }
        Ok(messages)
    }
}

/// The next values of a column. `None` is NULL.
fn values<T: DataType>(
    column: &mut ColumnReaderImpl<T>,
    count: usize,
) -> Result<Vec<Option<T::T>>, FormatError> {
    let mut levels = Vec::new();
    let mut values = Vec::with_capacity(count);
    let (rows, ..) = column.read_records(count, Some(&mut levels), None, &mut values)?;
    if rows != count {
        return Err(FormatError::Damaged);
    }
    // A required column has no levels.
    levels.resize(count, 1);
    let mut values = values.into_iter();
    let rows = levels.into_iter();
    Ok(rows
        .map(|level| if level > 0 { values.next() } else { None })
        .collect())
}

/// A downloaded range that is addressed by the offsets of its file.
struct FilePart {
    start: u64,
    bytes: Bytes,
}

impl FilePart {
    fn rest(&self, offset: u64, at_least: usize) -> Result<Bytes, ParquetError> {
        let skipped = offset.checked_sub(self.start);
        let skipped = skipped.and_then(|skipped| usize::try_from(skipped).ok());
        skipped
            .filter(|skipped| skipped.saturating_add(at_least) <= self.bytes.len())
            .map(|skipped| self.bytes.slice(skipped..))
            .ok_or_else(|| ParquetError::EOF("a page lies outside its column".to_owned()))
    }
}

impl Length for FilePart {
    fn len(&self) -> u64 {
        let length = u64::try_from(self.bytes.len()).unwrap_or(u64::MAX);
        self.start.saturating_add(length)
    }
}

impl ChunkReader for FilePart {
    type T = Cursor<Bytes>;

    fn get_read(&self, start: u64) -> Result<Self::T, ParquetError> {
        self.rest(start, 0).map(Cursor::new)
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        self.rest(start, length).map(|rest| rest.slice(..length))
    }
}
