//! The columns of the table: those of a new table, and those that an existing table lacks.

use std::collections::HashMap;
use std::sync::Arc;

use iceberg::spec::{
    ListType, NestedField, NestedFieldRef, PrimitiveType, Schema, TableMetadata, Type,
};
use jetsink_base::value::Digits;
use jetsink_sinks_parquet::{
    IDENTITY_COLUMNS, ParquetField, Type as FieldType, builtin_fields, declared_fields,
    stream_field,
};
use jetsink_sinks_table::DeclaredColumns;

use super::catalog::NewTable;
use super::error::LayoutError;
use super::settings::IcebergSettings;
use super::{expiry, partition};

/// With the current one, these are ten metadata files.
const PREVIOUS_METADATA_FILES: &str = "9";
/// What `type = "decimal"` stands for.
const UNSIZED_DECIMAL: Digits = Digits {
    precision: 38,
    scale: 9,
};

/// The identity, the other columns that each message has, and the configured columns. A configured
/// column replaces a built-in column of its name.
pub(super) fn fields_of_new_table(columns: &DeclaredColumns) -> Vec<ParquetField> {
    let mut fields = vec![stream_field()];
    fields.extend(builtin_fields());
    fields.retain(|field| {
        let mut names = columns.names();
        !names.any(|name| name.eq_ignore_ascii_case(&field.name))
    });
    fields.extend(declared_fields(columns));
    fields
}

/// The request that creates the table.
pub(super) fn new_table(settings: &IcebergSettings) -> Result<NewTable, LayoutError> {
    let fields = numbered(&fields_of_new_table(&settings.columns), 0);
    let schema = Schema::builder().with_fields(fields).build()?;
    let partition_spec = partition::new_spec(&settings.partition, &schema)?;
    let upkeep = [
        (expiry::CREATED_BY_PROPERTY, "jetsink"),
        ("write.metadata.delete-after-commit.enabled", "true"),
        (
            "write.metadata.previous-versions-max",
            PREVIOUS_METADATA_FILES,
        ),
    ];
    let mut properties = identity_metrics();
    properties.extend(upkeep.map(|(name, value)| (name.to_owned(), value.to_owned())));
    Ok(NewTable {
        schema,
        partition_spec,
        properties,
    })
}

/// The properties that make other engines keep the bounds which the lookup needs.
pub(super) fn identity_metrics() -> HashMap<String, String> {
    let property = |column: &str| {
        let name = format!("write.metadata.metrics.column.{column}");
        (name, "full".to_owned())
    };
    IDENTITY_COLUMNS.into_iter().map(property).collect()
}

/// The column with this name, or else the column that had the name before it was renamed.
pub(super) fn column<'a>(metadata: &'a TableMetadata, name: &str) -> Option<&'a NestedFieldRef> {
    let columns = metadata.current_schema().as_struct();
    columns.field_by_name(name).or_else(|| {
        let earlier = metadata.schemas_iter().filter_map(|schema| {
            let column = schema.as_struct().field_by_name(name)?;
            Some((schema.schema_id(), column.id))
        });
        columns.field_by_id(earlier.max()?.1)
    })
}

/// The column that gets the value named `wanted`. The values named in `own` keep their columns.
fn column_for<'a>(
    metadata: &'a TableMetadata,
    wanted: &str,
    own: &[ParquetField],
) -> Option<&'a NestedFieldRef> {
    column(metadata, wanted)
        .filter(|found| found.name == wanted || own.iter().all(|other| other.name != found.name))
}

/// Gives each renamed column the name under which the settings know it. Readers go by the field id.
pub(super) fn follow_renames(
    fields: &mut [ParquetField],
    metadata: &TableMetadata,
    columns: &DeclaredColumns,
) {
    let own = fields_of_new_table(columns);
    for wanted in &own {
        if let Some(found) = column_for(metadata, &wanted.name, &own)
            && let Some(field) = fields.iter_mut().find(|field| field.name == found.name)
        {
            field.name.clone_from(&wanted.name);
        }
    }
}

/// The columns to add to the table, all optional.
///
/// A table with configured columns needs only those and the identity. Without any, a row must
/// hold the whole message.
pub(super) fn missing_fields(
    metadata: &TableMetadata,
    columns: &DeclaredColumns,
) -> Result<Vec<NestedFieldRef>, LayoutError> {
    let mut missing = Vec::new();
    let own = fields_of_new_table(columns);
    for mut wanted in own.iter().cloned() {
        let is_identity = IDENTITY_COLUMNS.contains(&wanted.name.as_str());
        let is_declared = columns.names().any(|name| name == wanted.name);
        if let Some(found) = column_for(metadata, &wanted.name, &own) {
            if is_identity || is_declared {
                let has_type = is_identity || columns.has_type(&wanted.name);
                check_type(found, &wanted, is_identity, has_type)?;
            }
            continue;
        }
        let is_needed = is_identity || is_declared;
        if !is_needed && !columns.is_empty() {
            continue;
        }
        let mut schemas = metadata.schemas_iter();
        if schemas.any(|schema| schema.field_by_name(&wanted.name).is_some()) {
            if is_needed || wanted.name == "payload" {
                return Err(LayoutError::Vanished(wanted.name));
            }
            continue;
        }
        let schema = metadata.current_schema();
        if let Some(found) = schema.field_by_name_case_insensitive(&wanted.name) {
            return Err(LayoutError::OtherSpelling {
                wanted: wanted.name,
                found: found.name.clone(),
            });
        }
        wanted.is_required = false;
        missing.push(wanted);
    }
    Ok(numbered(&missing, metadata.last_column_id()))
}

fn check_type(
    found: &NestedField,
    wanted: &ParquetField,
    is_identity: bool,
    has_type: bool,
) -> Result<(), LayoutError> {
    let field = field_of(found).ok_or_else(|| unsupported(found))?;
    let fits = if is_identity {
        field.kind == wanted.kind
    } else {
        !has_type || can_hold(&field.kind, &wanted.kind)
    };
    if fits {
        return Ok(());
    }
    Err(LayoutError::OtherType {
        column: wanted.name.clone(),
        found: field.kind.to_string(),
        wanted: wanted.kind.to_string(),
    })
}

/// Whether a column of the table is what `type` means, in one of the forms that Iceberg has for it.
fn can_hold(found: &FieldType, declared: &FieldType) -> bool {
    match (found, declared) {
        (FieldType::Int, FieldType::Long)
        | (FieldType::Float, FieldType::Double)
        | (FieldType::Timestamp, FieldType::TimestampUtc) => true,
        (FieldType::Decimal(found), FieldType::Decimal(declared)) => {
            *declared == UNSIZED_DECIMAL
                || (found.scale == declared.scale && found.precision >= declared.precision)
        }
        (FieldType::List(found), FieldType::List(declared)) => {
            can_hold(&found.kind, &declared.kind)
        }
        _ => found == declared,
    }
}

/// The columns of the data files. Readers take a column that a file lacks for NULL.
pub(super) fn file_fields(schema: &Schema) -> Result<Vec<ParquetField>, LayoutError> {
    let mut fields = Vec::new();
    for column in schema.as_struct().fields() {
        match field_of(column) {
            Some(field) => fields.push(field),
            None if column.required => return Err(unsupported(column)),
            None => {}
        }
    }
    Ok(fields)
}

fn unsupported(column: &NestedField) -> LayoutError {
    LayoutError::UnsupportedColumn {
        column: column.name.clone(),
        found: column.field_type.to_string(),
    }
}

/// `None`: the encoder does not have the type.
fn field_of(column: &NestedField) -> Option<ParquetField> {
    let kind = match &*column.field_type {
        Type::Primitive(primitive) => primitive_of(primitive)?,
        Type::List(list) if list.element_field.field_type.is_primitive() => {
            FieldType::List(Box::new(field_of(&list.element_field)?))
        }
        Type::List(_) | Type::Struct(_) | Type::Map(_) | Type::Variant(_) => return None,
    };
    Some(ParquetField {
        name: column.name.clone(),
        id: Some(column.id),
        kind,
        is_required: column.required,
    })
}

fn primitive_of(primitive: &PrimitiveType) -> Option<FieldType> {
    Some(match primitive {
        PrimitiveType::Boolean => FieldType::Boolean,
        PrimitiveType::Int => FieldType::Int,
        PrimitiveType::Long => FieldType::Long,
        PrimitiveType::Float => FieldType::Float,
        PrimitiveType::Double => FieldType::Double,
        PrimitiveType::Decimal { precision, scale } => FieldType::Decimal(Digits {
            precision: u8::try_from(*precision).ok()?,
            scale: u8::try_from(*scale).ok()?,
        }),
        PrimitiveType::Date => FieldType::Date,
        PrimitiveType::Time => FieldType::Time,
        PrimitiveType::Timestamp => FieldType::Timestamp,
        PrimitiveType::Timestamptz => FieldType::TimestampUtc,
        PrimitiveType::String => FieldType::Text,
        PrimitiveType::Uuid => FieldType::Uuid,
        PrimitiveType::Binary => FieldType::Bytes,
        PrimitiveType::TimestampNs | PrimitiveType::TimestamptzNs | PrimitiveType::Fixed(_) => {
            return None;
        }
    })
}

/// The fields as columns of a table, with the ids after `last_id`.
fn numbered(fields: &[ParquetField], mut last_id: i32) -> Vec<NestedFieldRef> {
    let columns = fields.iter().map(|field| {
        last_id += 1;
        let id = last_id;
        let kind = type_of(&field.kind, &mut last_id);
        Arc::new(NestedField::new(id, &field.name, kind, field.is_required))
    });
    columns.collect()
}

fn type_of(kind: &FieldType, last_id: &mut i32) -> Type {
    Type::Primitive(match kind {
        FieldType::Boolean => PrimitiveType::Boolean,
        FieldType::Int => PrimitiveType::Int,
        FieldType::Long => PrimitiveType::Long,
        FieldType::Float => PrimitiveType::Float,
        FieldType::Double => PrimitiveType::Double,
        FieldType::Decimal(digits) => PrimitiveType::Decimal {
            precision: digits.precision.into(),
            scale: digits.scale.into(),
        },
        FieldType::Date => PrimitiveType::Date,
        FieldType::Time => PrimitiveType::Time,
        FieldType::Timestamp => PrimitiveType::Timestamp,
        FieldType::TimestampUtc => PrimitiveType::Timestamptz,
        FieldType::Uuid => PrimitiveType::Uuid,
        FieldType::Text => PrimitiveType::String,
        FieldType::Bytes => PrimitiveType::Binary,
        FieldType::List(element) => {
            *last_id += 1;
            let id = *last_id;
            let kind = type_of(&element.kind, last_id);
            let element = NestedField::list_element(id, kind, element.is_required);
            return Type::List(ListType::new(Arc::new(element)));
        }
    })
}
