//! One Parquet file of any size, for `jetsink export`.

use std::io::Write;

use jetsink_disposition::Refusal;
use jetsink_message::record::{PayloadMode, Record};
use jetsink_sinks_contract::TableOutline;
use jetsink_sinks_table::{DeclaredColumn, DeclaredColumns};
use parquet::errors::ParquetError;
use parquet::file::writer::SerializedFileWriter;

use super::{
    ParquetEncoder, ParquetField, ParquetRow, RowGroup, builtin_fields, declared_fields,
    stream_field,
};

/// A row group is written when its rows take this much memory.
const ROW_GROUP_BYTES: usize = 16 << 20;

/// Writes a file with the built-in columns, then `stream`, then the declared columns.
pub struct ParquetFile<W: Write + Send> {
    encoder: ParquetEncoder,
    row: ParquetRow,
    rows: RowGroup,
    writer: SerializedFileWriter<W>,
}

/// The reason why the file cannot be written.
#[derive(Debug, thiserror::Error)]
pub enum ParquetFileError {
    #[error("the sink has the setting rows, and a Parquet file has one row for each message")]
    Items,
    #[error("a Parquet file has a column {0} of its own; give your column another name")]
    Reserved(String),
    #[error(transparent)]
    Write(Box<dyn std::error::Error + Send + Sync>),
}

impl From<ParquetError> for ParquetFileError {
    fn from(error: ParquetError) -> Self {
        if let ParquetError::External(cause) = error {
            Self::Write(cause)
        } else {
            Self::Write(error.into())
        }
    }
}

impl<W: Write + Send> ParquetFile<W> {
    /// Begins a file that also has the columns of this table.
    pub fn new(out: W, table: Option<&TableOutline>) -> Result<Self, ParquetFileError> {
        let mut fields = builtin_fields();
        fields.push(stream_field());
        let columns = match table {
            Some(table) => additional_columns(table, &fields)?,
            None => DeclaredColumns::default(),
        };
        fields.extend(declared_fields(&columns));
        let encoder = ParquetEncoder::for_own_schema(fields, &columns, PayloadMode::default());
        Ok(Self {
            row: ParquetRow::default(),
            rows: encoder.row_group(),
            writer: encoder.writer(out)?,
            encoder,
        })
    }

    /// Adds a message. The inner error refuses only this message, and the outer error ends the
    /// file. Blocks the thread while it writes a full row group.
    pub fn write(&mut self, record: &Record) -> Result<Result<(), Refusal>, ParquetFileError> {
        if let Err(refusal) = self.encoder.read(record, &mut self.row) {
            return Ok(Err(refusal));
        }
        self.rows.push(&mut self.row);
        if self.rows.size() >= ROW_GROUP_BYTES {
            let full = std::mem::replace(&mut self.rows, self.encoder.row_group());
            full.write(&mut self.writer)?;
        }
        Ok(Ok(()))
    }

    /// Writes the last rows and the footer. Blocks.
    pub fn finish(mut self) -> Result<W, ParquetFileError> {
        if !self.rows.is_empty() {
            self.rows.write(&mut self.writer)?;
        }
        Ok(self.writer.into_inner()?)
    }
}

/// Returns the columns of the table, without those that `builtin` has already.
fn additional_columns(
    table: &TableOutline,
    builtin: &[ParquetField],
) -> Result<DeclaredColumns, ParquetFileError> {
    if table.rows.is_some() {
        return Err(ParquetFileError::Items);
    }
    let mut columns = Vec::new();
    for (name, from) in &table.values {
        match builtin
            .iter()
            .find(|field| field.name.eq_ignore_ascii_case(name))
        {
            Some(field) if field.name == from.to_string() => {}
            Some(_) => return Err(ParquetFileError::Reserved(name.clone())),
            None => columns.push(DeclaredColumn {
                name: name.clone(),
                from: from.clone(),
                options: table.options.get(name).cloned().unwrap_or_default(),
            }),
        }
    }
    Ok(columns.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use jetsink_message::envelope::builder::envelope;
    use parquet::file::reader::{FileReader as _, SerializedFileReader};

    use super::*;
    use crate::outline;

    fn file(columns: &str) -> Result<ParquetFile<Vec<u8>>, ParquetFileError> {
        let table = outline(&toml::from_str(columns).unwrap());
        ParquetFile::new(Vec::new(), Some(&table))
    }

    #[test]
    fn a_large_file_has_several_row_groups_and_no_refused_message() {
        let mut file =
            file("subject = 'subject'\nn = { from = 'tokens[1]', type = 'int' }").unwrap();
        let body = "x".repeat(ROW_GROUP_BYTES / 2);
        for (sequence, subject) in (1..).zip(["a.1", "a.2", "a.b", "a.4"]) {
            let message = envelope(sequence).subject(subject).payload(body.clone());
            let written = file.write(&Record::new(message.build())).unwrap();
            assert_eq!(written.is_ok(), subject != "a.b");
        }
        let reader = SerializedFileReader::new(Bytes::from(file.finish().unwrap())).unwrap();
        let groups = reader.metadata().row_groups().iter();
        let rows: Vec<_> = groups.map(|group| group.num_rows()).collect();
        assert_eq!(rows, [2, 1]);
        let columns = reader.metadata().file_metadata().schema().get_fields();
        let names: Vec<_> = columns.iter().skip(7).map(|column| column.name()).collect();
        assert_eq!(names, ["payload_base64", "stream", "n"]);
    }

    #[test]
    fn no_column_replaces_a_part_of_the_message() {
        let taken = file("Timestamp = 'payload.at'");
        assert!(matches!(taken, Err(ParquetFileError::Reserved(name)) if name == "Timestamp"));
        let empty = Bytes::from(file("").unwrap().finish().unwrap());
        assert_eq!(
            SerializedFileReader::new(empty).unwrap().num_row_groups(),
            0
        );
    }
}
