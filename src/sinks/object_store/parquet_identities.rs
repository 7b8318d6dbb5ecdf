//! Reads which messages a Parquet object has, also if another program has rewritten it. Such a
//! program can reorder the columns, and usually declares that they can be NULL.

use bytes::Bytes;
use parquet::column::reader::ColumnReader;
use parquet::errors::{ParquetError, Result};
use parquet::file::reader::{FileReader as _, RowGroupReader, SerializedFileReader};

use crate::base::clock::Timestamp;
use crate::message::envelope::Identity;

pub(super) fn read(bytes: Bytes) -> Result<Vec<Identity>> {
    let file = SerializedFileReader::new(bytes)?;
    let mut messages = Vec::new();
    for group in 0..file.num_row_groups() {
        let rows = file.get_row_group(group)?;
        let sequences = integers(&*rows, "stream_sequence")?;
        let times = integers(&*rows, "timestamp_ns")?;
        let identities = sequences.into_iter().zip(times);
        messages.extend(identities.map(|(sequence, stored_at)| Identity {
            sequence: u64::try_from(sequence).unwrap_or(0),
            stored_at: Timestamp(stored_at),
        }));
    }
    Ok(messages)
}

/// One value for each row.
fn integers(rows: &dyn RowGroupReader, name: &str) -> Result<Vec<i64>> {
    let unfit = || ParquetError::General(format!("not every row has a 64-bit integer {name}"));
    let mut columns = rows.metadata().columns().iter();
    let position = columns.position(|column| column.column_path().string() == name);
    let reader = rows.get_column_reader(position.ok_or_else(unfit)?)?;
    let ColumnReader::Int64ColumnReader(mut column) = reader else {
        return Err(unfit());
    };
    let count = usize::try_from(rows.metadata().num_rows()).unwrap_or(0);
    let mut levels = Vec::new();
    let mut values = Vec::new();
    column.read_records(count, Some(&mut levels), None, &mut values)?;
    (values.len() == count).then_some(values).ok_or_else(unfit)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parquet::basic::{Compression, GzipLevel};
    use parquet::data_type::Int64Type;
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
            let messages = read(rewritten(compression, [1, 1])).unwrap();
            let messages = messages.iter();
            let found: Vec<_> = messages
                .map(|row| (row.sequence, row.stored_at.0))
                .collect();
            assert_eq!(found, [(7, 70), (8, 80)]);
        }
    }

    #[test]
    fn a_row_without_its_identity_makes_the_object_unreadable() {
        let error = read(rewritten(Compression::UNCOMPRESSED, [0, 1])).unwrap_err();
        assert!(error.to_string().contains("stream_sequence"), "{error}");
    }
}
