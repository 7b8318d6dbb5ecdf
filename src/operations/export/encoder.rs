//! Writes records in the format of the export.

use std::fs::File;
use std::io::{self, IsTerminal as _};

use jetsink_base::text::{json_for_terminal, lines_for_terminal};
use jetsink_base::value::ColumnOptions;
use jetsink_disposition::Refusal;
use jetsink_message::record::{Record, RecordContent, RecordEncoder};
use jetsink_sinks_contract::TableOutline;

use super::ExportError;
use super::compression::TextFile;
use super::csv::CsvEncoder;
use super::layout::{ExportFormat, ExportLayout};
use super::report::ExportCounts;
use crate::arguments::ColumnFlag;
#[cfg(feature = "parquet")]
use jetsink_sinks_parquet::file::ParquetFile;

/// Lines are written once they have this size. A transform can make a batch much larger.
const BUFFER_BYTES: usize = 256 << 10;

/// An open output.
pub(super) enum ExportEncoder {
    Text(Box<LineOutput>),
    #[cfg(feature = "parquet")]
    Parquet(Box<ParquetFile<File>>),
}

/// An output with a line for each record.
pub(super) struct LineOutput {
    format: LineFormat,
    buffer: Vec<u8>,
    file: TextFile,
    escaping: Escaping,
}

/// How the characters are written with which a publisher could control a terminal.
enum Escaping {
    /// Pipes and files get the exact bytes.
    None,
    Json,
    Text,
}

impl Escaping {
    fn of(layout: &ExportLayout, file: &File) -> Self {
        if !file.is_terminal() {
            Self::None
        } else if layout.format == ExportFormat::Csv || layout.record == RecordContent::Raw {
            Self::Text
        } else {
            Self::Json
        }
    }
}

enum LineFormat {
    Ndjson(RecordEncoder),
    Csv(CsvEncoder),
}

impl ExportEncoder {
    /// Prepares to write to `file`. `table` describes the table of the configured sink, whose
    /// columns apply unless `layout` names its own.
    pub(super) fn new(
        layout: ExportLayout,
        table: Option<TableOutline>,
        file: File,
    ) -> Result<Self, ExportError> {
        let escaping = Escaping::of(&layout, &file);
        let mut buffer = Vec::new();
        let format = match layout.format {
            ExportFormat::Ndjson | ExportFormat::Text => LineFormat::Ndjson(
                RecordEncoder::for_archive(layout.record, layout.payload_mode),
            ),
            ExportFormat::Csv => {
                let table = chosen_table(layout.columns, table)?;
                let columns = table.map(|table| table.column_values());
                let encoder = CsvEncoder::new(columns.unwrap_or_default());
                encoder.write_header(&mut buffer);
                LineFormat::Csv(encoder)
            }
            #[cfg(feature = "parquet")]
            ExportFormat::Parquet => {
                let table = chosen_table(layout.columns, table)?;
                let parquet = ParquetFile::new(file, table.as_ref())?;
                return Ok(Self::Parquet(Box::new(parquet)));
            }
            #[cfg(not(feature = "parquet"))]
            ExportFormat::Parquet => return Err(ExportError::NoParquet),
        };
        Ok(Self::Text(Box::new(LineOutput {
            format,
            buffer,
            file: TextFile::new(file, layout.compression)?,
            escaping,
        })))
    }

    /// Writes one record. The inner error rejects only this record, and the outer error ends the
    /// export.
    pub(super) fn write(&mut self, record: &Record) -> Result<Result<(), Refusal>, ExportError> {
        match self {
            Self::Text(lines) => Ok(lines.write(record)?),
            #[cfg(feature = "parquet")]
            Self::Parquet(parquet) => Ok(parquet.write(record)?),
        }
    }

    /// Hands the lines so far to the reader of a pipe.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Text(lines) => lines.flush(),
            #[cfg(feature = "parquet")]
            Self::Parquet(_) => Ok(()),
        }
    }

    /// Writes the end of the file, and adds what the format has counted to `written`.
    pub(super) fn finish(self, written: &mut ExportCounts) -> Result<File, ExportError> {
        match self {
            Self::Text(mut lines) => {
                lines.flush()?;
                if let LineFormat::Csv(encoder) = &lines.format {
                    written.escaped = encoder.escaped();
                    written.empty_columns = encoder.empty_columns();
                }
                Ok(lines.file.finish()?)
            }
            #[cfg(feature = "parquet")]
            Self::Parquet(parquet) => Ok(parquet.finish()?),
        }
    }
}

impl LineOutput {
    fn write(&mut self, record: &Record) -> io::Result<Result<(), Refusal>> {
        let encoded = match &mut self.format {
            LineFormat::Ndjson(encoder) => encoder.write_record(record, &mut self.buffer),
            LineFormat::Csv(encoder) => encoder.write_record(record, &mut self.buffer),
        };
        if self.buffer.len() >= BUFFER_BYTES {
            self.flush()?;
        }
        Ok(encoded)
    }

    fn flush(&mut self) -> io::Result<()> {
        let escaped = match self.escaping {
            Escaping::None => None,
            Escaping::Json => Some(json_for_terminal(&String::from_utf8_lossy(&self.buffer))),
            Escaping::Text => Some(lines_for_terminal(&self.buffer)),
        };
        match escaped {
            Some(text) => self.file.write(text.as_bytes())?,
            None => self.file.write(&self.buffer)?,
        }
        self.buffer.clear();
        Ok(())
    }
}

/// Returns the columns of `--column`, or else the configured table. Fails if that table has several
/// rows per message, which an export does not support.
fn chosen_table(
    requested: Vec<ColumnFlag>,
    configured: Option<TableOutline>,
) -> Result<Option<TableOutline>, ExportError> {
    if !requested.is_empty() {
        let mut table = TableOutline::default();
        for column in requested {
            let options = ColumnOptions::default().with_type(column.data_type);
            table.add_column(column.name, column.value, options);
        }
        return Ok(Some(table));
    }
    if configured
        .as_ref()
        .is_some_and(|table| table.rows.is_some())
    {
        return Err(ExportError::RowsOfItems);
    }
    Ok(configured)
}
