//! Maps jetsink's column types to Parquet's physical and logical types, as Iceberg prescribes, and
//! configures the Parquet writer.

use std::sync::Arc;

use jetsink_base::value::Digits;
use parquet::basic::{
    Compression, LogicalType, Repetition, TimeUnit, Type as PhysicalType, ZstdLevel,
};
use parquet::errors::ParquetError;
use parquet::file::properties::{
    DEFAULT_PAGE_SIZE, DEFAULT_WRITE_BATCH_SIZE, EnabledStatistics, WriterProperties,
};
use parquet::schema::types::{Type as Node, TypePtr};

use super::field::{ParquetField, Type};

/// The bytes of a UUID, and of the largest decimal.
const MAX_FIXED_WIDTH: u8 = 16;

/// The physical type in which Parquet stores the single values of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StorageType {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    /// This many bytes.
    Fixed(u8),
}

impl StorageType {
    pub(super) fn of(kind: &Type) -> Self {
        match kind {
            Type::Boolean => Self::Boolean,
            Type::Int | Type::Date => Self::Int,
            Type::Long | Type::Time | Type::Timestamp | Type::TimestampUtc => Self::Long,
            Type::Float => Self::Float,
            Type::Double => Self::Double,
            Type::Decimal(digits) => match digits.precision {
                0..=9 => Self::Int,
                10..=18 => Self::Long,
                precision => Self::Fixed(decimal_width(precision)),
            },
            Type::Uuid => Self::Fixed(MAX_FIXED_WIDTH),
            Type::Text | Type::Bytes => Self::Bytes,
            Type::List(element) => Self::of(&element.kind),
        }
    }
}

/// Returns the fewest bytes that hold so many digits and a sign.
fn decimal_width(precision: u8) -> u8 {
    let limit = 10_u128.saturating_pow(precision.into());
    let fits = |width: &u8| limit <= 1_u128 << (8 * u32::from(*width) - 1);
    (1..MAX_FIXED_WIDTH).find(fits).unwrap_or(MAX_FIXED_WIDTH)
}

/// Returns the schema of a file with these columns.
pub(super) fn file_schema(fields: &[ParquetField]) -> Result<TypePtr, ParquetError> {
    let nodes = fields.iter().map(|field| node(&field.name, field));
    let message = Node::group_type_builder("jetsink").with_fields(nodes.collect::<Result<_, _>>()?);
    message.build().map(Arc::new)
}

/// Returns the schema node of a field. A list gets Parquet's standard three levels.
fn node(name: &str, field: &ParquetField) -> Result<TypePtr, ParquetError> {
    let repetition = if field.is_required {
        Repetition::REQUIRED
    } else {
        Repetition::OPTIONAL
    };
    if let Type::List(element) = &field.kind {
        let items = Node::group_type_builder("list")
            .with_repetition(Repetition::REPEATED)
            .with_fields(vec![node("element", element)?])
            .build()?;
        let list = Node::group_type_builder(name)
            .with_repetition(repetition)
            .with_logical_type(logical_type(&field.kind))
            .with_id(field.id)
            .with_fields(vec![Arc::new(items)]);
        return list.build().map(Arc::new);
    }
    let of_type = |physical| Node::primitive_type_builder(name, physical);
    let mut builder = match StorageType::of(&field.kind) {
        StorageType::Boolean => of_type(PhysicalType::BOOLEAN),
        StorageType::Int => of_type(PhysicalType::INT32),
        StorageType::Long => of_type(PhysicalType::INT64),
        StorageType::Float => of_type(PhysicalType::FLOAT),
        StorageType::Double => of_type(PhysicalType::DOUBLE),
        StorageType::Bytes => of_type(PhysicalType::BYTE_ARRAY),
        StorageType::Fixed(width) => {
            of_type(PhysicalType::FIXED_LEN_BYTE_ARRAY).with_length(width.into())
        }
    };
    if let Type::Decimal(digits) = &field.kind {
        builder = builder
            .with_precision(digits.precision.into())
            .with_scale(digits.scale.into());
    }
    builder
        .with_repetition(repetition)
        .with_logical_type(logical_type(&field.kind))
        .with_id(field.id)
        .build()
        .map(Arc::new)
}

fn logical_type(kind: &Type) -> Option<LogicalType> {
    Some(match kind {
        Type::Boolean | Type::Int | Type::Long | Type::Float | Type::Double | Type::Bytes => {
            return None;
        }
        Type::Decimal(digits) => LogicalType::Decimal {
            scale: digits.scale.into(),
            precision: digits.precision.into(),
        },
        Type::Date => LogicalType::Date,
        Type::Time => LogicalType::Time {
            is_adjusted_to_u_t_c: false,
            unit: TimeUnit::MICROS,
        },
        Type::Timestamp | Type::TimestampUtc => LogicalType::Timestamp {
            is_adjusted_to_u_t_c: *kind == Type::TimestampUtc,
            unit: TimeUnit::MICROS,
        },
        Type::Uuid => LogicalType::Uuid,
        Type::Text => LogicalType::String,
        Type::List(_) => LogicalType::List,
    })
}

/// Returns the type of a column in an existing file. `None` for a type that no configured column
/// can have.
pub fn stored_type(column: &Node) -> Option<Type> {
    let logical = column.get_basic_info().logical_type_ref();
    if column.is_group() {
        let items = column.get_fields().first()?;
        let is_list = logical == Some(&LogicalType::List) && items.is_group();
        let element = is_list.then(|| items.get_fields().first())??;
        return stored_type(element).map(Type::list_of);
    }
    if let Some(&LogicalType::Decimal { scale, precision }) = logical {
        return Some(Type::Decimal(Digits {
            precision: precision.try_into().ok()?,
            scale: scale.try_into().ok()?,
        }));
    }
    let candidates = [
        (PhysicalType::BOOLEAN, Type::Boolean),
        (PhysicalType::INT32, Type::Date),
        (PhysicalType::INT64, Type::Long),
        (PhysicalType::INT64, Type::TimestampUtc),
        (PhysicalType::DOUBLE, Type::Double),
        (PhysicalType::BYTE_ARRAY, Type::Text),
        (PhysicalType::BYTE_ARRAY, Type::Bytes),
        (PhysicalType::FIXED_LEN_BYTE_ARRAY, Type::Uuid),
    ];
    candidates.into_iter().find_map(|(physical, kind)| {
        let is_same =
            physical == column.get_physical_type() && logical_type(&kind).as_ref() == logical;
        is_same.then_some(kind)
    })
}

/// Chooses the compression, dictionaries and statistics of a file. `nan_columns` names the columns
/// that can have a NaN, and `longest_value` is the size of the largest value in bytes.
pub(super) fn writer_properties(nan_columns: &[&str], longest_value: usize) -> WriterProperties {
    // The writer ends a page only between two of its batches, and holds three copies of a page.
    let batch_size = (DEFAULT_PAGE_SIZE / longest_value.max(1)).clamp(1, DEFAULT_WRITE_BATCH_SIZE);
    let mut properties = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        .set_write_batch_size(batch_size);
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
    // Query engines skip pages by their minimum and maximum. Queries rarely filter on a whole
    // payload or on all headers.
    for column in ["headers", "payload", "payload_base64"] {
        properties =
            properties.set_column_statistics_enabled(column.into(), EnabledStatistics::None);
    }
    // The maximum leaves out NaN, but DuckDB orders it last, so a filter would skip its rows.
    for column in nan_columns {
        properties =
            properties.set_column_statistics_enabled((*column).into(), EnabledStatistics::None);
    }
    properties.build()
}
