//! Reads records from Parquet. Columns are found by name, and may be declared as nullable, so
//! that files which another program has compacted can be read too.

use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use jetsink_sinks_contract::archive::{ArchiveVisitor, ArchivedBody, ArchivedRecord};
use parquet::column::reader::ColumnReaderImpl;
use parquet::data_type::{ByteArray, ByteArrayType, DataType, Int64Type};
use parquet::errors::ParquetError;
use parquet::file::reader::{ChunkReader, FileReader as _, RowGroupReader, SerializedFileReader};

use super::{ObjectEntry, unreadable};

/// Rows that are decoded at once. They keep their pages in memory, and a payload can be large.
const BATCH_ROWS: usize = 32;

#[derive(Debug, thiserror::Error)]
pub(super) enum RowsError {
    #[error(transparent)]
    Parquet(#[from] ParquetError),
    #[error("it has no column {0} of the type that jetsink writes")]
    NoColumn(&'static str),
    #[error("a row has no valid {0}")]
    NoValue(&'static str),
    #[error(transparent)]
    Visitor(io::Error),
}

/// Passes each record to the visitor. If the file is damaged, returns a description that begins
/// with "cannot be read". Blocks.
pub(super) fn records(
    data: impl ChunkReader + 'static,
    visitor: &mut dyn ArchiveVisitor,
) -> io::Result<Option<String>> {
    match read_file(data, visitor) {
        Ok(()) => Ok(None),
        Err(RowsError::Visitor(error)) => Err(error),
        Err(error) => Ok(Some(unreadable(&error))),
    }
}

/// The identity of the message in each row. Blocks.
pub(super) fn identities(bytes: Bytes) -> Result<Vec<Identity>, RowsError> {
    let file = SerializedFileReader::new(bytes)?;
    let mut identities = Vec::new();
    for number in 0..file.num_row_groups() {
        identities.extend(identities_of(&*file.get_row_group(number)?)?);
    }
    Ok(identities)
}

/// The identity and the subject of the message in each row. Blocks.
pub(super) fn entries(bytes: Bytes) -> Result<Vec<ObjectEntry>, RowsError> {
    let file = SerializedFileReader::new(bytes)?;
    let mut entries = Vec::new();
    for number in 0..file.num_row_groups() {
        let group = file.get_row_group(number)?;
        let subjects = BufferedColumn::<ByteArrayType>::read_all(&*group, "subject")?;
        for (row, identity) in identities_of(&*group)?.into_iter().enumerate() {
            let subject = subjects.text(row)?.to_owned();
            entries.push(ObjectEntry { identity, subject });
        }
    }
    Ok(entries)
}

fn identities_of(group: &dyn RowGroupReader) -> Result<Vec<Identity>, RowsError> {
    let sequences = BufferedColumn::<Int64Type>::read_all(group, "stream_sequence")?;
    let times = BufferedColumn::<Int64Type>::read_all(group, "timestamp_ns")?;
    let identity = |row: usize| {
        Ok(Identity {
            sequence: u64::try_from(*sequences.required(row)?).unwrap_or(0),
            stored_at: Timestamp(*times.required(row)?),
        })
    };
    (0..sequences.positions.len()).map(identity).collect()
}

fn read_file(
    data: impl ChunkReader + 'static,
    visitor: &mut dyn ArchiveVisitor,
) -> Result<(), RowsError> {
    let file = SerializedFileReader::new(data)?;
    for number in 0..file.num_row_groups() {
        let group = file.get_row_group(number)?;
        let mut columns = RecordColumnReaders::open(&*group)?;
        let mut remaining = usize::try_from(group.metadata().num_rows()).unwrap_or(0);
        while remaining > 0 {
            let rows = remaining.min(BATCH_ROWS);
            columns.advance(rows)?;
            for row in 0..rows {
                columns.report(row, visitor)?;
            }
            remaining -= rows;
        }
    }
    Ok(())
}

/// The readers of the columns that make up a record, within one row group.
struct RecordColumnReaders {
    /// The name of the stream. Only the files of `jetsink export` have this column.
    stream: Option<BufferedColumn<ByteArrayType>>,
    sequence: BufferedColumn<Int64Type>,
    stored_at: BufferedColumn<Int64Type>,
    subject: BufferedColumn<ByteArrayType>,
    headers: BufferedColumn<ByteArrayType>,
    payload: BufferedColumn<ByteArrayType>,
    payload_base64: BufferedColumn<ByteArrayType>,
}

impl RecordColumnReaders {
    fn open(group: &dyn RowGroupReader) -> Result<Self, RowsError> {
        // A user of the object_store sink can declare a column `stream` with any content. Declared
        // columns are nullable, whereas the column that `jetsink export` writes is not.
        let stream = BufferedColumn::open(group, "stream").ok();
        Ok(Self {
            stream: stream.filter(|column: &BufferedColumn<ByteArrayType>| !column.is_nullable),
            sequence: BufferedColumn::open(group, "stream_sequence")?,
            stored_at: BufferedColumn::open(group, "timestamp_ns")?,
            subject: BufferedColumn::open(group, "subject")?,
            headers: BufferedColumn::open(group, "headers")?,
            payload: BufferedColumn::open(group, "payload")?,
            payload_base64: BufferedColumn::open(group, "payload_base64")?,
        })
    }

    fn advance(&mut self, rows: usize) -> Result<(), RowsError> {
        if let Some(stream) = &mut self.stream {
            stream.advance(rows)?;
        }
        self.sequence.advance(rows)?;
        self.stored_at.advance(rows)?;
        self.subject.advance(rows)?;
        self.headers.advance(rows)?;
        self.payload.advance(rows)?;
        self.payload_base64.advance(rows)
    }

    /// Passes one row of the current batch to the visitor.
    fn report(&self, row: usize, visitor: &mut dyn ArchiveVisitor) -> Result<(), RowsError> {
        let decoded = self.payload_base64.get(row);
        let decoded = decoded.map(|text| STANDARD.decode(text.data()));
        let body = match (self.payload.get(row), &decoded) {
            (Some(text), _) => ArchivedBody::Exact(text.data()),
            (None, Some(Ok(bytes))) => ArchivedBody::Exact(bytes),
            (None, Some(Err(_))) => ArchivedBody::Damaged,
            (None, None) => ArchivedBody::Omitted,
        };
        let sequence = u64::try_from(*self.sequence.required(row)?);
        let stream = self.stream.as_ref().map(|stream| stream.text(row));
        let record = ArchivedRecord {
            stream: stream.transpose()?,
            identity: Identity {
                sequence: sequence.map_err(|_| RowsError::NoValue(self.sequence.name))?,
                stored_at: Timestamp(*self.stored_at.required(row)?),
            },
            subject: self.subject.text(row)?,
            headers: self.headers.text(row)?,
            body,
            is_transformed: None,
        };
        visitor.record(&record).map_err(RowsError::Visitor)
    }
}

/// The reader of one column, with the decoded values of the current batch of rows.
struct BufferedColumn<T: DataType> {
    name: &'static str,
    reader: ColumnReaderImpl<T>,
    is_nullable: bool,
    /// Parquet's definition level of each row: 0 means NULL.
    levels: Vec<i16>,
    /// The values that are not NULL.
    values: Vec<T::T>,
    /// For each row, the position of its value.
    positions: Vec<Option<usize>>,
}

impl<T: DataType> BufferedColumn<T> {
    fn open(group: &dyn RowGroupReader, name: &'static str) -> Result<Self, RowsError> {
        let mut columns = group.metadata().columns().iter().enumerate();
        let found = columns.find(|(_, column)| {
            column.column_path().string() == name && column.column_descr().max_rep_level() == 0
        });
        let (number, column) = found.ok_or(RowsError::NoColumn(name))?;
        let reader = T::get_column_reader(group.get_column_reader(number)?);
        Ok(Self {
            name,
            reader: reader.ok_or(RowsError::NoColumn(name))?,
            is_nullable: column.column_descr().max_def_level() > 0,
            levels: Vec::new(),
            values: Vec::new(),
            positions: Vec::new(),
        })
    }

    /// Opens a column, and decodes all rows of the row group as one batch.
    fn read_all(group: &dyn RowGroupReader, name: &'static str) -> Result<Self, RowsError> {
        let mut column = Self::open(group, name)?;
        column.advance(usize::try_from(group.metadata().num_rows()).unwrap_or(0))?;
        Ok(column)
    }

    /// Replaces the batch with the next `rows` rows.
    fn advance(&mut self, rows: usize) -> Result<(), RowsError> {
        self.levels.clear();
        self.values.clear();
        let (read, _, _) =
            self.reader
                .read_records(rows, Some(&mut self.levels), None, &mut self.values)?;
        if read != rows {
            return Err(RowsError::NoValue(self.name));
        }
        if !self.is_nullable {
            self.levels.resize(rows, 1);
        }
        let mut next = 0..;
        let positions = self.levels.iter();
        self.positions.clear();
        self.positions
            .extend(positions.map(|level| if *level > 0 { next.next() } else { None }));
        Ok(())
    }

    fn get(&self, row: usize) -> Option<&T::T> {
        self.values.get((*self.positions.get(row)?)?)
    }

    fn required(&self, row: usize) -> Result<&T::T, RowsError> {
        self.get(row).ok_or(RowsError::NoValue(self.name))
    }
}

impl BufferedColumn<ByteArrayType> {
    fn text(&self, row: usize) -> Result<&str, RowsError> {
        let bytes: &ByteArray = self.required(row)?;
        std::str::from_utf8(bytes.data()).map_err(|_| RowsError::NoValue(self.name))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parquet::basic::{Compression, GzipLevel};
    use parquet::file::properties::WriterProperties;
    use parquet::file::writer::SerializedFileWriter;
    use parquet::schema::parser::parse_message_type;

    use super::*;

    /// Two rows as another program writes them. A level of 0 is a NULL.
    fn rewritten(compression: Compression, levels: [i16; 2]) -> Bytes {
        let schema = "message m { OPTIONAL INT64 timestamp_ns; OPTIONAL INT64 stream_sequence; }";
        let schema = Arc::new(parse_message_type(schema).unwrap());
        let properties = WriterProperties::builder().set_compression(compression);
        let mut writer =
            SerializedFileWriter::new(Vec::new(), schema, Arc::new(properties.build())).unwrap();
        let mut rows = writer.next_row_group().unwrap();
        for values in [[70, 80], [7, 8]] {
            let mut column = rows.next_column().unwrap().unwrap();
            let typed = column.typed::<Int64Type>();
            typed.write_batch(&values, Some(&levels), None).unwrap();
            column.close().unwrap();
        }
        rows.close().unwrap();
        writer.into_inner().unwrap().into()
    }

    #[test]
    fn the_objects_of_other_programs_are_read() {
        for compression in [Compression::SNAPPY, Compression::GZIP(GzipLevel::default())] {
            let messages = identities(rewritten(compression, [1, 1])).unwrap();
            let messages = messages.iter();
            let found: Vec<_> = messages
                .map(|row| (row.sequence, row.stored_at.0))
                .collect();
            assert_eq!(found, [(7, 70), (8, 80)]);
        }
    }

    #[test]
    fn a_row_without_its_identity_makes_the_object_unreadable() {
        let error = identities(rewritten(Compression::UNCOMPRESSED, [0, 1])).unwrap_err();
        assert!(error.to_string().contains("stream_sequence"), "{error}");
    }
}
