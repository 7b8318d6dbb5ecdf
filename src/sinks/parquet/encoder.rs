//! Turns messages into the rows of one Parquet schema. A field gets its value from a declared
//! column (the setting `columns`) or from a built-in part of the message, such as its subject.

use std::fmt;
use std::io::Write;
use std::sync::Arc;

use jetsink_disposition::Refusal;
use jetsink_message::record::payload::require_json;
use jetsink_message::record::{HeaderFilter, PayloadMode, Record};
use jetsink_sinks_contract::RowValue;
use jetsink_sinks_table::{DeclaredColumns, ValueBuffer, ValueReader};
use parquet::errors::ParquetError;
use parquet::file::writer::SerializedFileWriter;

use super::builtin::{BuiltinColumn, BuiltinReader, PayloadKind};
use super::cell::{Arena, Cell};
use super::field::{ParquetField, Type};
use super::row_group::RowGroup;
use super::schema;

/// Turns messages into rows, and rows into files, for one list of fields.
#[derive(Debug)]
pub struct ParquetEncoder {
    fields: Arc<[ParquetField]>,
    /// The source of each field.
    sources: Vec<ParquetFieldSource>,
    /// Evaluates the declared columns, and converts their values.
    declared: ValueReader,
    payload_mode: PayloadMode,
    header_filter: HeaderFilter,
    /// The fields have `payload` as text, and lack `payload_base64`.
    would_lose_binary_payload: bool,
}

/// Where the value of a field comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ParquetFieldSource {
    /// The declared column at this position.
    Declared(usize),
    Builtin(BuiltinColumn),
    Nothing,
}

/// Why the columns of a table do not fit the settings.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SchemaError {
    #[error("the table has no column {column} of a type that jetsink writes")]
    NoField { column: String },
    #[error("column {column} is required, and no line of columns gives it a value")]
    NoValue { column: String },
    #[error(
        "column {column} has the type {found}, and jetsink writes it as {wanted}; to fill it from \
         the payload, give it a line in columns"
    )]
    OtherType {
        column: String,
        found: Type,
        wanted: Type,
    },
}

/// The cells of one message, and buffers that the next message reuses.
#[derive(Default)]
pub struct ParquetRow {
    pub(super) cells: Vec<Cell>,
    arena: Arena,
    values: ValueBuffer,
    builtin: BuiltinReader,
}

impl ParquetRow {
    /// Returns the cells in the order of the fields.
    pub fn cells(&self) -> &[Cell] {
        &self.cells
    }

    /// Gives a value to a field that the encoder leaves NULL. The cell must have the field's type.
    pub fn set(&mut self, position: usize, cell: Cell) {
        if let Some(slot) = self.cells.get_mut(position) {
            *slot = cell;
        }
    }
}

/// Shows no values.
impl fmt::Debug for ParquetRow {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ParquetRow").finish_non_exhaustive()
    }
}

impl ParquetEncoder {
    /// Creates an encoder for the fields of an existing table. A field gets the declared column of
    /// its name, or else the built-in column of its name, or else NULL.
    ///
    /// # Errors
    /// The fields do not fit the settings, so every message would be refused.
    pub fn new(
        fields: Vec<ParquetField>,
        columns: &DeclaredColumns,
        payload_mode: PayloadMode,
    ) -> Result<Self, SchemaError> {
        let encoder = Self::for_own_schema(fields, columns, payload_mode);
        if let Some(name) = columns
            .names()
            .find(|name| encoder.position(name).is_none())
        {
            return Err(SchemaError::NoField {
                column: name.to_owned(),
            });
        }
        for (field, source) in encoder.fields.iter().zip(&encoder.sources) {
            match source {
                ParquetFieldSource::Builtin(builtin) if !builtin.fits(&field.kind) => {
                    return Err(SchemaError::OtherType {
                        column: field.name.clone(),
                        found: field.kind.clone(),
                        wanted: builtin.kind(),
                    });
                }
                ParquetFieldSource::Nothing if field.is_required => {
                    return Err(SchemaError::NoValue {
                        column: field.name.clone(),
                    });
                }
                ParquetFieldSource::Declared(_)
                | ParquetFieldSource::Builtin(_)
                | ParquetFieldSource::Nothing => {}
            }
        }
        Ok(encoder)
    }

    /// Like [`new`](Self::new), but without its checks, for fields that jetsink has derived from
    /// `columns`.
    pub fn for_own_schema(
        fields: Vec<ParquetField>,
        columns: &DeclaredColumns,
        payload_mode: PayloadMode,
    ) -> Self {
        let source_of = |field: &ParquetField| {
            let declared = columns.names().position(|name| name == field.name);
            declared
                .map(ParquetFieldSource::Declared)
                .or_else(|| BuiltinColumn::of(field).map(ParquetFieldSource::Builtin))
                .unwrap_or(ParquetFieldSource::Nothing)
        };
        let sources: Vec<_> = fields.iter().map(source_of).collect();
        let declared = ValueReader::new(columns, payload_mode, |column| {
            let field = fields.iter().find(|field| field.name == column.name);
            let kind = field.map_or(Type::Text, |field| field.kind.clone());
            (kind.to_string(), kind.storage(&column.data_type()))
        });
        Self {
            would_lose_binary_payload: sources
                .contains(&ParquetFieldSource::Builtin(BuiltinColumn::Payload))
                && !sources.contains(&ParquetFieldSource::Builtin(BuiltinColumn::PayloadBase64)),
            fields: fields.into(),
            sources,
            declared,
            payload_mode,
            header_filter: HeaderFilter::All,
        }
    }

    /// Chooses the headers in the column `headers`, and in each that reads all headers.
    pub fn with_header_filter(mut self, filter: HeaderFilter) -> Self {
        self.header_filter = filter;
        self.declared.filter_headers(self.header_filter.clone());
        self
    }

    /// Leaves the fields at these positions NULL for [`ParquetRow::set`], even if a field has a
    /// built-in name such as `stream`.
    pub fn leave_null(&mut self, positions: std::ops::Range<usize>) {
        if let Some(sources) = self.sources.get_mut(positions) {
            sources.fill(ParquetFieldSource::Nothing);
        }
    }

    pub fn fields(&self) -> &[ParquetField] {
        &self.fields
    }

    pub fn position(&self, name: &str) -> Option<usize> {
        self.fields.iter().position(|field| field.name == name)
    }

    /// Replaces the cells of `row` by those of a message.
    ///
    /// # Errors
    /// The message cannot have a row. The refusal shows none of its values.
    pub fn read(&self, record: &Record, row: &mut ParquetRow) -> Result<(), Refusal> {
        row.cells.clear();
        if self.payload_mode == PayloadMode::JsonOnly {
            require_json(record)?;
        }
        let body = PayloadKind::of(record);
        if body == PayloadKind::Binary && self.would_lose_binary_payload {
            return Err(Refusal::by_sink(
                "the payload is not UTF-8, and the table has no column payload_base64",
            ));
        }
        let values = self.declared.read(record, &mut row.values)?;
        for (field, source) in self.fields.iter().zip(&self.sources) {
            let name = &field.name;
            let cell = match source {
                ParquetFieldSource::Declared(position) => values
                    .get(*position)
                    .and_then(|value| Cell::of(value, &field.kind, &mut row.arena))
                    .ok_or_else(|| {
                        let kind = &field.kind;
                        Refusal::by_sink(format!(
                            "column {name} ({kind}): the value has another type"
                        ))
                    })?,
                ParquetFieldSource::Builtin(builtin) => {
                    row.builtin
                        .cell(*builtin, record, body, &self.header_filter, &mut row.arena)
                }
                ParquetFieldSource::Nothing => Cell::Null,
            };
            if field.is_required && matches!(cell, Cell::Null) {
                return Err(Refusal::by_sink(format!(
                    "the message has no value for column {name}, which is required"
                )));
            }
            row.cells.push(cell);
        }
        Ok(())
    }

    /// Returns the row of a message, for `jetsink explain`.
    ///
    /// # Errors
    /// As [`read`](Self::read).
    pub fn preview(&self, record: &Record) -> Result<Vec<RowValue>, Refusal> {
        let mut row = ParquetRow::default();
        self.read(record, &mut row)?;
        Ok(self.show(&row))
    }

    pub fn show(&self, row: &ParquetRow) -> Vec<RowValue> {
        let shown = |(field, cell): (&ParquetField, &Cell)| RowValue {
            column: field.name.clone(),
            column_type: Some(field.kind.to_string()),
            value: cell.shown(&field.kind),
            is_converted: true,
            uses_default: false,
        };
        self.fields.iter().zip(row.cells()).map(shown).collect()
    }

    /// Returns an empty row group.
    pub fn row_group(&self) -> RowGroup {
        RowGroup::new(&self.fields)
    }

    /// Begins a file whose rows are not known yet, for [`RowGroup::write`].
    pub(crate) fn writer<W: Write + Send>(
        &self,
        out: W,
    ) -> Result<SerializedFileWriter<W>, ParquetError> {
        let fields = self.fields.iter();
        let floats = fields.filter(|field| matches!(field.kind, Type::Float | Type::Double));
        let floats: Vec<_> = floats.map(|field| field.name.as_str()).collect();
        self.begin(out, &floats, 0)
    }

    /// Begins a file. Columns that can contain NaN get no statistics, and the longest value
    /// determines how many rows are encoded at once.
    fn begin<W: Write + Send>(
        &self,
        out: W,
        nan_columns: &[&str],
        longest_value: usize,
    ) -> Result<SerializedFileWriter<W>, ParquetError> {
        let schema = schema::file_schema(&self.fields)?;
        let properties = schema::writer_properties(nan_columns, longest_value);
        SerializedFileWriter::new(out, schema, Arc::new(properties))
    }

    /// Encodes these rows as a complete file. This blocks the thread.
    pub fn file(&self, rows: RowGroup) -> Result<Vec<u8>, ParquetError> {
        // A buffer that grows is copied each time. Capacity that stays unused costs no memory.
        let out = Vec::with_capacity(rows.size());
        let mut writer = self.begin(out, &rows.columns_with_nan(), rows.longest_value())?;
        rows.write(&mut writer)?;
        writer.into_inner()
    }
}
