//! Turns messages into rows, and the rows of each partition into a data file.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use iceberg::spec::{
    DataContentType, DataFile, DataFileBuilder, DataFileFormat, Datum, Literal, Struct,
};
use jetsink_disposition::Refusal;
use jetsink_message::record::Record;
use jetsink_sinks_parquet::{ParquetRow, RowGroup, Type};
use rustc_hash::FxHashMap;

use super::error::{FormatError, TableError, blocking};
use super::layout::Layout;
use super::locations;
use super::partition::PartitionValues;
use super::storage::Storage;
use super::table::View;

const CONCURRENT_UPLOADS: usize = 16;

/// Messages as rows, by partition.
pub(super) struct Rows {
    layout: Arc<Layout>,
    partitions: Vec<Partition>,
    /// The index of each partition.
    indexes: FxHashMap<PartitionValues, usize>,
    count: usize,
    /// Buffers for the current message.
    row: ParquetRow,
    values: PartitionValues,
}

/// The rows of one data file.
pub(super) struct Partition {
    values: PartitionValues,
    rows: RowGroup,
    /// For each row, how many rows were added before it.
    pub(super) positions: Vec<usize>,
}

impl Rows {
    pub(super) fn new(layout: &Arc<Layout>) -> Self {
        Self {
            layout: Arc::clone(layout),
            partitions: Vec::new(),
            indexes: FxHashMap::default(),
            count: 0,
            row: ParquetRow::default(),
            values: Vec::new(),
        }
    }

    /// A refused message leaves the rows as they were.
    pub(super) fn add(&mut self, record: &Record) -> Result<(), Refusal> {
        let layout = &*self.layout;
        layout.encoder.read(record, &mut self.row)?;
        layout
            .partitioner
            .compute(self.row.cells(), &mut self.values)?;
        let known = self.indexes.get(&self.values).copied();
        let index = known.unwrap_or(self.partitions.len());
        if known.is_none() {
            self.indexes.insert(self.values.clone(), index);
            self.partitions.push(Partition {
                values: self.values.clone(),
                rows: layout.encoder.row_group(),
                positions: Vec::new(),
            });
        }
        if let Some(partition) = self.partitions.get_mut(index) {
            partition.rows.push(&mut self.row);
            partition.positions.push(self.count);
        }
        self.count += 1;
        Ok(())
    }

    pub(super) fn into_partitions(self) -> Vec<Partition> {
        self.partitions
    }
}

/// Writes one new file for each partition. The rows must have the layout of the view.
pub(super) async fn write_files(
    storage: &Storage,
    view: &View,
    partitions: Vec<Partition>,
) -> Result<Vec<DataFile>, TableError> {
    let writes: Vec<_> = partitions
        .into_iter()
        .map(|partition| write_file(storage, view, partition))
        .collect();
    let writes = stream::iter(writes).buffer_unordered(CONCURRENT_UPLOADS);
    writes.try_collect().await
}

async fn write_file(
    storage: &Storage,
    view: &View,
    partition: Partition,
) -> Result<DataFile, TableError> {
    let layout = Arc::clone(&view.layout);
    let location = locations::new_data_file(&view.metadata);
    let encoded = blocking(move || encode(&layout, partition, location)).await;
    let (file, bytes) = encoded.map_err(TableError::Unwritable)?;
    storage.put(file.file_path(), bytes).await?;
    Ok(file)
}

/// The entry for the manifest, and the content of the file.
fn encode(
    layout: &Layout,
    partition: Partition,
    location: String,
) -> Result<(DataFile, Bytes), FormatError> {
    let rows = u64::try_from(partition.rows.len()).unwrap_or(u64::MAX);
    let mut value_counts = HashMap::new();
    let mut null_counts = HashMap::new();
    let mut lower_bounds = HashMap::new();
    let mut upper_bounds = HashMap::new();
    for (field, metrics) in layout.encoder.fields().iter().zip(partition.rows.metrics()) {
        // Iceberg has metrics only for primitive columns.
        let Some(id) = field.id.filter(|_| !matches!(field.kind, Type::List(_))) else {
            continue;
        };
        value_counts.insert(id, rows);
        null_counts.insert(id, metrics.nulls);
        if let Some((lowest, highest)) = metrics.bounds {
            lower_bounds.extend(bound(&field.kind, lowest).map(|datum| (id, datum)));
            upper_bounds.extend(bound(&field.kind, highest).map(|datum| (id, datum)));
        }
    }
    let bytes = Bytes::from(layout.encoder.file(partition.rows)?);
    let values = partition.values.into_iter();
    let values: Struct = values.map(|value| value.map(Literal::Primitive)).collect();
    let file = DataFileBuilder::default()
        .content(DataContentType::Data)
        .file_path(location)
        .file_format(DataFileFormat::Parquet)
        .partition(values)
        .partition_spec_id(layout.spec.spec_id())
        .record_count(rows)
        .file_size_in_bytes(u64::try_from(bytes.len()).unwrap_or(u64::MAX))
        .value_counts(value_counts)
        .null_value_counts(null_counts)
        .lower_bounds(lower_bounds)
        .upper_bounds(upper_bounds)
        .build()?;
    Ok((file, bytes))
}

fn bound(kind: &Type, value: i64) -> Option<Datum> {
    match kind {
        Type::Int => i32::try_from(value).ok().map(Datum::int),
        Type::Date => i32::try_from(value).ok().map(Datum::date),
        Type::Long => Some(Datum::long(value)),
        Type::Time => Datum::time_micros(value).ok(),
        Type::Timestamp => Some(Datum::timestamp_micros(value)),
        Type::TimestampUtc => Some(Datum::timestamptz_micros(value)),
        Type::Boolean
        | Type::Float
        | Type::Double
        | Type::Decimal(_)
        | Type::Uuid
        | Type::Text
        | Type::Bytes
        | Type::List(_) => None,
    }
}
