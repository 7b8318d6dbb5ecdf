//! Buffers rows column by column, and writes them as one Parquet row group.

use std::fmt;
use std::io::Write;
use std::sync::Arc;

use bytes::Bytes;
use parquet::data_type::{
    BoolType, ByteArray, ByteArrayType, DoubleType, FixedLenByteArray, FixedLenByteArrayType,
    FloatType, Int32Type, Int64Type,
};
use parquet::errors::ParquetError;
use parquet::file::writer::{SerializedColumnWriter, SerializedFileWriter};

use super::cell::Cell;
use super::encoder::ParquetRow;
use super::field::{ParquetField, Type};
use super::schema::StorageType;

/// The rows for one row group of a file.
pub struct RowGroup {
    fields: Arc<[ParquetField]>,
    /// The column chunk of each field.
    chunks: Vec<ColumnChunk>,
    rows: usize,
}

/// The statistics of one column, for the metadata of an Iceberg table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ColumnMetrics {
    pub nulls: u64,
    /// The lowest and the highest value. Only for integers, dates and times.
    pub bounds: Option<(i64, i64)>,
}

/// The values of one column.
struct ColumnChunk {
    /// The values that are not NULL.
    values: ChunkValues,
    /// Parquet's levels, one of each for a value, a NULL or an empty list. A column that is no
    /// list has no repetition levels.
    definitions: Vec<i16>,
    repetitions: Option<Vec<i16>>,
    null_rows: u64,
    /// The memory that values and levels take.
    size: usize,
}

enum ChunkValues {
    Boolean(Vec<bool>),
    Int(Vec<i32>),
    Long(Vec<i64>),
    Float(Vec<f32>),
    Double(Vec<f64>),
    Bytes(Vec<ByteArray>),
    /// Values of the same width, one after the other.
    Fixed {
        width: u8,
        bytes: Vec<u8>,
    },
}

/// The position of a cell within the lists of its row.
#[derive(Clone, Copy, Default)]
struct Levels {
    /// How many optional fields and lists around the cell are present.
    definition: i16,
    /// The depth of the list that the cell continues; 0 at the start of a row.
    repetition: i16,
    /// How many lists are around the cell.
    depth: i16,
}

impl RowGroup {
    pub(super) fn new(fields: &Arc<[ParquetField]>) -> Self {
        Self {
            chunks: fields.iter().map(ColumnChunk::new).collect(),
            fields: Arc::clone(fields),
            rows: 0,
        }
    }

    /// Moves the cells out of a row that the same encoder has read.
    pub fn push(&mut self, row: &mut ParquetRow) {
        let columns = self.chunks.iter_mut().zip(self.fields.iter());
        for ((chunk, field), cell) in columns.zip(row.cells.drain(..)) {
            chunk.null_rows += u64::from(matches!(cell, Cell::Null));
            chunk.push(cell, field, Levels::default());
        }
        self.rows += 1;
    }

    pub const fn len(&self) -> usize {
        self.rows
    }

    pub const fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// Returns the memory that the rows take, in bytes.
    pub(crate) fn size(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.size).sum()
    }

    /// Returns the length of the longest text or byte string.
    pub(super) fn longest_value(&self) -> usize {
        let longest = self.chunks.iter().filter_map(|chunk| {
            if let ChunkValues::Bytes(values) = &chunk.values {
                values.iter().map(ByteArray::len).max()
            } else {
                None
            }
        });
        longest.max().unwrap_or(0)
    }

    /// Returns the statistics of each column, in the order of the fields.
    pub fn metrics(&self) -> Vec<ColumnMetrics> {
        let metrics = |(chunk, field): (&ColumnChunk, &ParquetField)| ColumnMetrics {
            nulls: chunk.null_rows,
            bounds: match (&chunk.values, &field.kind) {
                (_, Type::Decimal(_) | Type::List(_)) => None,
                (ChunkValues::Int(values), _) => bounds(values),
                (ChunkValues::Long(values), _) => bounds(values),
                _ => None,
            },
        };
        let columns = self.chunks.iter().zip(self.fields.iter());
        columns.map(metrics).collect()
    }

    pub(super) fn columns_with_nan(&self) -> Vec<&str> {
        let has_nan = |values: &ChunkValues| {
            matches!(values, ChunkValues::Float(values) if values.iter().any(|value| value.is_nan()))
                || matches!(values, ChunkValues::Double(values) if values.iter().any(|value| value.is_nan()))
        };
        let columns = self.chunks.iter().zip(self.fields.iter());
        columns
            .filter(|(chunk, _)| has_nan(&chunk.values))
            .map(|(_, field)| field.name.as_str())
            .collect()
    }

    /// Appends the rows to a file of the same encoder. Blocks.
    pub(crate) fn write<W: Write + Send>(
        self,
        file: &mut SerializedFileWriter<W>,
    ) -> Result<(), ParquetError> {
        let mut group = file.next_row_group()?;
        for chunk in self.chunks {
            let absent = || ParquetError::General("a column is missing".into());
            let mut column = group.next_column()?.ok_or_else(absent)?;
            chunk.write(&mut column)?;
            column.close()?;
        }
        group.close().map(drop)
    }
}

/// Shows no values.
impl fmt::Debug for RowGroup {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("RowGroup")
            .field("rows", &self.rows)
            .finish_non_exhaustive()
    }
}

fn bounds<T: Copy + Ord + Into<i64>>(values: &[T]) -> Option<(i64, i64)> {
    let lowest = *values.iter().min()?;
    let highest = *values.iter().max()?;
    Some((lowest.into(), highest.into()))
}

impl ColumnChunk {
    fn new(field: &ParquetField) -> Self {
        let values = match StorageType::of(&field.kind) {
            StorageType::Boolean => ChunkValues::Boolean(Vec::new()),
            StorageType::Int => ChunkValues::Int(Vec::new()),
            StorageType::Long => ChunkValues::Long(Vec::new()),
            StorageType::Float => ChunkValues::Float(Vec::new()),
            StorageType::Double => ChunkValues::Double(Vec::new()),
            StorageType::Bytes => ChunkValues::Bytes(Vec::new()),
            StorageType::Fixed(width) => ChunkValues::Fixed {
                width,
                bytes: Vec::new(),
            },
        };
        Self {
            values,
            definitions: Vec::new(),
            repetitions: matches!(field.kind, Type::List(_)).then(Vec::new),
            null_rows: 0,
            size: 0,
        }
    }

    /// Appends a cell, and flattens a list into values and levels. `outer` has the levels of the
    /// enclosing list.
    fn push(&mut self, cell: Cell, field: &ParquetField, outer: Levels) {
        let present = Levels {
            definition: outer.definition + i16::from(!field.is_required),
            ..outer
        };
        match (cell, &field.kind) {
            (Cell::Null, _) => self.push_levels(outer),
            (Cell::List(items), _) if items.is_empty() => self.push_levels(present),
            (Cell::List(items), Type::List(element)) => {
                let mut levels = Levels {
                    definition: present.definition + 1,
                    repetition: present.repetition,
                    depth: present.depth + 1,
                };
                for item in items {
                    self.push(item, element, levels);
                    levels.repetition = levels.depth;
                }
            }
            (cell, _) => {
                self.size += self.values.push(cell);
                self.push_levels(present);
            }
        }
    }

    fn push_levels(&mut self, levels: Levels) {
        self.definitions.push(levels.definition);
        self.size += size_of::<i16>();
        if let Some(repetitions) = &mut self.repetitions {
            repetitions.push(levels.repetition);
            self.size += size_of::<i16>();
        }
    }

    fn write(self, column: &mut SerializedColumnWriter<'_>) -> Result<(), ParquetError> {
        let definitions = Some(self.definitions.as_slice());
        let repetitions = self.repetitions.as_deref();
        macro_rules! write_as {
            ($Type:ty, $values:expr) => {
                column
                    .typed::<$Type>()
                    .write_batch(&$values, definitions, repetitions)
            };
        }
        let written = match self.values {
            ChunkValues::Boolean(values) => write_as!(BoolType, values),
            ChunkValues::Int(values) => write_as!(Int32Type, values),
            ChunkValues::Long(values) => write_as!(Int64Type, values),
            ChunkValues::Float(values) => write_as!(FloatType, values),
            ChunkValues::Double(values) => write_as!(DoubleType, values),
            ChunkValues::Bytes(values) => write_as!(ByteArrayType, values),
            ChunkValues::Fixed { width, bytes } => {
                let bytes = Bytes::from(bytes);
                let values: Vec<FixedLenByteArray> = bytes
                    .chunks(width.into())
                    .map(|value| ByteArray::from(bytes.slice_ref(value)).into())
                    .collect();
                write_as!(FixedLenByteArrayType, values)
            }
        };
        written.map(drop)
    }
}

impl ChunkValues {
    /// Appends a value, and returns the memory that it takes. A cell of another type is left out,
    /// which makes the writing of the file fail.
    fn push(&mut self, cell: Cell) -> usize {
        fn add<T>(values: &mut Vec<T>, value: T) -> usize {
            values.push(value);
            size_of::<T>()
        }
        match (self, cell) {
            (Self::Boolean(values), Cell::Boolean(value)) => add(values, value),
            (Self::Int(values), Cell::Int(value)) => add(values, value),
            (Self::Long(values), Cell::Long(value)) => add(values, value),
            (Self::Float(values), Cell::Float(value)) => add(values, value),
            (Self::Double(values), Cell::Double(value)) => add(values, value),
            (Self::Bytes(values), Cell::Bytes(value)) => value.len() + add(values, value.into()),
            (Self::Int(values), Cell::Decimal(value)) => {
                i32::try_from(value).map_or(0, |value| add(values, value))
            }
            (Self::Long(values), Cell::Decimal(value)) => {
                i64::try_from(value).map_or(0, |value| add(values, value))
            }
            (Self::Fixed { width, bytes }, Cell::Decimal(value)) => {
                let width = usize::from(*width);
                bytes.extend(value.to_be_bytes().iter().skip(size_of::<i128>() - width));
                width
            }
            (Self::Fixed { bytes, .. }, Cell::Uuid(value)) => {
                bytes.extend(value.to_be_bytes());
                size_of::<u128>()
            }
            _ => 0,
        }
    }
}
