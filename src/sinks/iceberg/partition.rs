//! The setting `partition`, and the partition of a row.

use iceberg::spec::{
    Datum, PartitionField, PartitionSpec, PartitionSpecBuilder, PrimitiveLiteral, PrimitiveType,
    Schema, Transform, Type, UnboundPartitionSpec,
};
use iceberg::transform::{BoxedTransformFunction, create_transform_function};
use jetsink_disposition::Refusal;
use jetsink_sinks_parquet::{Cell, ParquetField};
use uuid::Uuid;

use super::error::{LayoutError, PartitionError};

const MICROS_PER_DAY: i64 = 86_400_000_000;

/// One value for each field of the partitioning.
pub(super) type PartitionValues = Vec<Option<PrimitiveLiteral>>;

/// Reads one entry of the setting, such as `bucket(16, id)`, as its transform and its column.
fn parse(text: &str) -> Option<(Transform, &str)> {
    let Some((function, arguments)) = text.split_once('(') else {
        return Some((Transform::Identity, text.trim()));
    };
    let arguments = arguments.trim_end().strip_suffix(')')?;
    let function = function.trim().to_ascii_lowercase();
    if let Some((size, column)) = arguments.split_once(',') {
        let size: i32 = size.trim().parse().ok()?;
        let size = u32::try_from(size).ok().filter(|size| *size > 0)?;
        return match function.as_str() {
            "bucket" => Some((Transform::Bucket(size), column.trim())),
            "truncate" => Some((Transform::Truncate(size), column.trim())),
            _ => None,
        };
    }
    // Spark also has the plural.
    let transform = match function.as_str() {
        "identity" => Transform::Identity,
        "year" | "years" => Transform::Year,
        "month" | "months" => Transform::Month,
        "day" | "days" => Transform::Day,
        "hour" | "hours" => Transform::Hour,
        _ => return None,
    };
    Some((transform, arguments.trim()))
}

/// The name that other engines give to a partition field.
fn field_name(transform: Transform, column: &str) -> String {
    match transform {
        Transform::Identity => column.to_owned(),
        Transform::Bucket(_) => format!("{column}_bucket"),
        Transform::Truncate(_) => format!("{column}_trunc"),
        Transform::Year
        | Transform::Month
        | Transform::Day
        | Transform::Hour
        | Transform::Void
        | Transform::Unknown => format!("{column}_{transform}"),
    }
}

/// The partitioning of a new table with this schema.
pub(super) fn new_spec(
    setting: &[String],
    schema: &Schema,
) -> Result<UnboundPartitionSpec, LayoutError> {
    let mut builder = PartitionSpec::builder(schema.clone());
    for text in setting {
        let invalid = |cause| LayoutError::Partition {
            field: text.clone(),
            cause,
        };
        let (transform, name) = parse(text).ok_or_else(|| invalid(PartitionError::Syntax))?;
        let column = schema.field_by_name(name);
        let column = column.ok_or_else(|| invalid(PartitionError::NoColumn))?;
        check_transform(transform, &column.field_type).map_err(invalid)?;
        builder = builder
            .add_partition_field(name, field_name(transform, name), transform)
            .map_err(|error| invalid(PartitionError::Invalid(Box::new(error))))?;
    }
    Ok(builder.build()?.into_unbound())
}

/// The transforms of a table, each with the name of its column.
fn transforms<'a>(spec: &PartitionSpec, schema: &'a Schema) -> Vec<(Transform, &'a str)> {
    let mut transforms = Vec::new();
    for field in spec.fields() {
        if field.transform != Transform::Void {
            let column = schema.name_by_field_id(field.source_id);
            transforms.push((field.transform, column.unwrap_or_default()));
        }
    }
    transforms
}

/// Whether the table has the partitioning of the setting.
pub(super) fn matches(setting: &[String], spec: &PartitionSpec, schema: &Schema) -> bool {
    let configured = setting.iter().filter_map(|text| parse(text));
    configured.eq(transforms(spec, schema))
}

/// The partitioning of a table, as the setting would have it.
pub(super) fn describe(spec: &PartitionSpec, schema: &Schema) -> Vec<String> {
    let text = |(transform, column): (Transform, &str)| match transform {
        Transform::Identity => column.to_owned(),
        Transform::Bucket(count) => format!("bucket({count}, {column})"),
        Transform::Truncate(width) => format!("truncate({width}, {column})"),
        Transform::Year
        | Transform::Month
        | Transform::Day
        | Transform::Hour
        | Transform::Void
        | Transform::Unknown => format!("{transform}({column})"),
    };
    transforms(spec, schema).into_iter().map(text).collect()
}

/// Apache's crate writes UUIDs and decimals into manifests in a form that differs from the
/// specification, and cannot truncate bytes. So only the usual types can be partition values.
fn check_transform(transform: Transform, column: &Type) -> Result<(), PartitionError> {
    if transform == Transform::Unknown {
        return Err(PartitionError::UnknownTransform);
    }
    let result = transform.result_type(column);
    let result = result.map_err(|_| PartitionError::OtherType(column.to_string()))?;
    let is_supported = matches!(
        result,
        Type::Primitive(
            PrimitiveType::Boolean
                | PrimitiveType::Int
                | PrimitiveType::Long
                | PrimitiveType::Date
                | PrimitiveType::String
        )
    );
    if is_supported || transform == Transform::Void {
        Ok(())
    } else {
        Err(PartitionError::UnsupportedValue(result.to_string()))
    }
}

/// Computes the partition of each row.
pub(super) struct Partitioner(Vec<FieldTransform>);

struct FieldTransform {
    name: String,
    /// The position of the column in a row. `None`: the files lack the column, so it is NULL.
    position: Option<usize>,
    column_type: Type,
    transform: Transform,
    function: BoxedTransformFunction,
}

impl Partitioner {
    /// `fields` are the columns of a row.
    pub(super) fn new(
        spec: &PartitionSpec,
        schema: &Schema,
        fields: &[ParquetField],
    ) -> Result<Self, LayoutError> {
        let mut transforms = Vec::new();
        for field in spec.fields() {
            let transform = FieldTransform::new(field, schema, fields);
            transforms.push(transform.map_err(|cause| LayoutError::Partition {
                field: field.name.clone(),
                cause,
            })?);
        }
        // Other engines allow more. The crate would write a manifest that it cannot read again.
        let unbound = spec
            .fields()
            .iter()
            .cloned()
            .map(PartitionField::into_unbound);
        let builder = PartitionSpec::builder(schema.clone()).add_unbound_fields(unbound);
        if let Err(cause) = builder.and_then(PartitionSpecBuilder::build) {
            return Err(LayoutError::Partitioning {
                fields: spec.fields().iter().map(|one| one.name.clone()).collect(),
                cause: Box::new(cause),
            });
        }
        Ok(Self(transforms))
    }

    /// Replaces `values` by the partition of this row.
    pub(super) fn compute(
        &self,
        cells: &[Cell],
        values: &mut PartitionValues,
    ) -> Result<(), Refusal> {
        values.clear();
        for field in &self.0 {
            let cell = field.position.and_then(|position| cells.get(position));
            let value = field.apply(cell.unwrap_or(&Cell::Null));
            values.push(value.map_err(|_| {
                Refusal::by_sink(format!(
                    "the value for the partition {} is out of range",
                    field.name
                ))
            })?);
        }
        Ok(())
    }
}

impl FieldTransform {
    fn new(
        field: &PartitionField,
        schema: &Schema,
        fields: &[ParquetField],
    ) -> Result<Self, PartitionError> {
        // The name becomes that of an Avro field.
        let is_plain = |sign: char| sign.is_ascii_alphanumeric() || sign == '_';
        let name = &field.name;
        if !name.chars().all(is_plain) || name.starts_with(|first: char| first.is_ascii_digit()) {
            return Err(PartitionError::Name);
        }
        let column = schema.field_by_id(field.source_id);
        let column = column.ok_or(PartitionError::NoColumn)?;
        check_transform(field.transform, &column.field_type)?;
        let function = create_transform_function(&field.transform);
        Ok(Self {
            name: name.clone(),
            position: fields.iter().position(|own| own.id == Some(column.id)),
            column_type: (*column.field_type).clone(),
            transform: field.transform,
            function: function.map_err(|_| PartitionError::UnknownTransform)?,
        })
    }

    fn apply(&self, cell: &Cell) -> Result<Option<PrimitiveLiteral>, Box<iceberg::Error>> {
        // The crate gives the next day for the last second of a day before 1970.
        if let (Transform::Day, Cell::Long(micros)) = (self.transform, cell) {
            let day = i32::try_from(micros.div_euclid(MICROS_PER_DAY));
            return Ok(day.ok().map(PrimitiveLiteral::Int));
        }
        let datum = match (cell, &self.column_type) {
            (Cell::Null | Cell::Float(_) | Cell::Double(_) | Cell::List(_), _) => return Ok(None),
            (Cell::Boolean(value), _) => Datum::bool(*value),
            (Cell::Uuid(value), _) => Datum::uuid(Uuid::from_u128(*value)),
            (Cell::Int(value), Type::Primitive(kind)) => {
                Datum::try_from_bytes(&value.to_le_bytes(), kind.clone())?
            }
            (Cell::Long(value), Type::Primitive(kind)) => {
                Datum::try_from_bytes(&value.to_le_bytes(), kind.clone())?
            }
            (Cell::Decimal(value), Type::Primitive(kind)) => {
                Datum::try_from_bytes(&value.to_be_bytes(), kind.clone())?
            }
            (Cell::Bytes(value), Type::Primitive(kind)) => {
                Datum::try_from_bytes(value, kind.clone())?
            }
            (Cell::Int(_) | Cell::Long(_) | Cell::Decimal(_) | Cell::Bytes(_), _) => {
                return Ok(None);
            }
        };
        let value = self.function.transform_literal(&datum)?;
        Ok(value.map(PrimitiveLiteral::from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_is_read_as_query_engines_write_it() {
        assert_eq!(parse("region"), Some((Transform::Identity, "region")));
        assert_eq!(parse("DAYS( at )"), Some((Transform::Day, "at")));
        assert_eq!(parse("bucket(16, id)"), Some((Transform::Bucket(16), "id")));
        for invalid in [
            "day(at",
            "week(at)",
            "bucket(id)",
            "bucket(0, id)",
            "bucket(4000000000, id)",
            "day(1, at)",
        ] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }

    fn value(transform: Transform, kind: PrimitiveType, cell: &Cell) -> Option<PrimitiveLiteral> {
        let field = FieldTransform {
            name: String::new(),
            position: None,
            column_type: Type::Primitive(kind),
            transform,
            function: create_transform_function(&transform).unwrap(),
        };
        field.apply(cell).unwrap()
    }

    #[test]
    fn times_before_1970_are_rounded_down() {
        for (micros, day) in [(-1, -1), (-MICROS_PER_DAY, -1), (-86_400_500_000, -2)] {
            let cell = Cell::Long(micros);
            let found = value(Transform::Day, PrimitiveType::Timestamptz, &cell);
            assert_eq!(found, Some(PrimitiveLiteral::Int(day)));
        }
        for transform in [Transform::Hour, Transform::Month, Transform::Year] {
            let found = value(transform, PrimitiveType::Timestamptz, &Cell::Long(-1));
            assert_eq!(found, Some(PrimitiveLiteral::Int(-1)));
        }
    }

    #[test]
    fn buckets_follow_the_hashes_of_the_specification() {
        let decimal = PrimitiveType::Decimal {
            precision: 9,
            scale: 2,
        };
        let uuid = Cell::Uuid(0xf79c_3e09_677c_4bbd_a479_3f34_9cb7_85e7);
        for (kind, cell, hash) in [
            (PrimitiveType::Long, Cell::Long(34), 2_017_239_379),
            (decimal, Cell::Decimal(1420), -500_754_589),
            (PrimitiveType::Date, Cell::Int(17_486), -653_330_422),
            (PrimitiveType::Uuid, uuid, 1_488_055_340),
            (
                PrimitiveType::String,
                Cell::Bytes("iceberg".into()),
                1_210_000_089,
            ),
        ] {
            let bucket = PrimitiveLiteral::Int((hash & i32::MAX) % 1000);
            assert_eq!(value(Transform::Bucket(1000), kind, &cell), Some(bucket));
        }
    }
}
