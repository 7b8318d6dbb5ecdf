//! Encodes Parquet objects. A row has the built-in columns, then the columns configured with
//! `value` (a field path), then those configured with `from` (an expression).

use std::sync::Arc;

use jetsink_disposition::Refusal;
use jetsink_message::record::{HeaderFilter, Record};
use jetsink_sinks_contract::RowValue;
use jetsink_sinks_parquet::{
    BUILTIN_COLUMNS, ParquetEncoder, ParquetField, ParquetRow, RowGroup, builtin_fields,
    declared_fields,
};
use parquet::errors::Result;

use super::settings::ObjectStoreSettings;
use super::value_column::Column;

/// Makes the rows of all objects.
pub(super) struct ObjectEncoder {
    encoder: ParquetEncoder,
    value_columns: Vec<(String, Column)>,
}

impl ObjectEncoder {
    pub(super) fn new(settings: &ObjectStoreSettings) -> Self {
        let declared = settings.declared_columns();
        let mut fields = builtin_fields();
        let value_columns = settings.value_columns();
        for (name, column) in &value_columns {
            fields.push(ParquetField::optional(name, column.kind.stored_as()));
        }
        let value_positions = BUILTIN_COLUMNS.len()..fields.len();
        fields.extend(declared_fields(&declared));
        let mut encoder = ParquetEncoder::for_own_schema(fields, &declared, settings.payload_mode)
            .with_header_filter(HeaderFilter::of_archive(&settings.keep_headers));
        encoder.leave_null(value_positions);
        Self {
            encoder,
            value_columns,
        }
    }

    /// The fields that `columns` adds.
    pub(super) fn configured_fields(&self) -> &[ParquetField] {
        let fields = self.encoder.fields();
        fields.get(BUILTIN_COLUMNS.len()..).unwrap_or_default()
    }

    fn read(&self, record: &Record, row: &mut ParquetRow) -> Result<(), Refusal> {
        self.encoder.read(record, row)?;
        let body = record.json_body();
        for (position, (name, column)) in (BUILTIN_COLUMNS.len()..).zip(&self.value_columns) {
            row.set(position, column.read(name, record, &body)?);
        }
        Ok(())
    }

    /// The row of a message, for `jetsink explain`.
    pub(super) fn preview(&self, record: &Record) -> Result<Vec<RowValue>, Refusal> {
        let mut row = ParquetRow::default();
        self.read(record, &mut row)?;
        Ok(self.encoder.show(&row))
    }
}

/// The columns of an object that is being made.
pub(super) struct Columns {
    encoder: Arc<ObjectEncoder>,
    row: ParquetRow,
    rows: RowGroup,
}

impl Columns {
    pub(super) fn new(encoder: &Arc<ObjectEncoder>) -> Self {
        Self {
            encoder: Arc::clone(encoder),
            row: ParquetRow::default(),
            rows: encoder.encoder.row_group(),
        }
    }

    /// Adds a message. One that is refused leaves nothing behind.
    pub(super) fn add(&mut self, record: &Record) -> Result<(), Refusal> {
        self.encoder.read(record, &mut self.row)?;
        self.rows.push(&mut self.row);
        Ok(())
    }

    /// The bytes of the object.
    pub(super) fn finish(self) -> Result<Vec<u8>> {
        self.encoder.encoder.file(self.rows)
    }
}
