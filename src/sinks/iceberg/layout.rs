//! How rows are written into one version of the table: its columns and its partitions.

use std::sync::Arc;

use iceberg::spec::{FormatVersion, PartitionSpecRef, SchemaRef, TableMetadata};
use iceberg::{TableRequirement, TableUpdate};
use jetsink_message::record::HeaderFilter;
use jetsink_sinks_parquet::ParquetEncoder;

use super::error::LayoutError;
use super::identities::IdentityColumns;
use super::partition::Partitioner;
use super::schema;
use super::settings::IcebergSettings;

/// In a commit, this id means the schema that the same commit adds.
const ADDED_SCHEMA_ID: i32 = -1;

pub(super) struct Layout {
    pub(super) schema: SchemaRef,
    pub(super) spec: PartitionSpecRef,
    pub(super) encoder: ParquetEncoder,
    pub(super) partitioner: Partitioner,
    /// The columns of `schema` that the table does not have yet.
    pub(super) added: Vec<String>,
}

impl Layout {
    /// The layout that the table has once its missing columns are added. So a table that jetsink
    /// could not write to is never altered.
    pub(super) fn plan(
        metadata: &TableMetadata,
        settings: &IcebergSettings,
    ) -> Result<Self, LayoutError> {
        check_format(metadata)?;
        let missing = schema::missing_fields(metadata, &settings.columns)?;
        let added: Vec<_> = missing.iter().map(|field| field.name.clone()).collect();
        let mut schema = Arc::clone(metadata.current_schema());
        if !missing.is_empty() {
            let ids = metadata.schemas_iter().map(|schema| schema.schema_id());
            let builder = Arc::unwrap_or_clone(schema).into_builder();
            let builder = builder.with_schema_id(ids.max().unwrap_or(0) + 1);
            schema = Arc::new(builder.with_fields(missing).build()?);
        }
        let mut fields = schema::file_fields(&schema)?;
        schema::follow_renames(&mut fields, metadata, &settings.columns);
        let spec = Arc::clone(metadata.default_partition_spec());
        let partitioner = Partitioner::new(&spec, &schema, &fields)?;
        Ok(Self {
            encoder: ParquetEncoder::new(fields, &settings.columns, settings.payload_mode)?
                .with_header_filter(HeaderFilter::keeping(&settings.keep_headers)),
            schema,
            spec,
            partitioner,
            added,
        })
    }

    /// Whether the table still has these columns and partitions, and a format that jetsink writes.
    pub(super) fn is_current(&self, metadata: &TableMetadata) -> bool {
        self.schema == *metadata.current_schema()
            && self.spec == *metadata.default_partition_spec()
            && check_format(metadata).is_ok()
    }

    /// The commit that adds the missing columns.
    pub(super) fn alteration(
        &self,
        metadata: &TableMetadata,
    ) -> (Vec<TableRequirement>, Vec<TableUpdate>) {
        let requirements = vec![
            TableRequirement::UuidMatch {
                uuid: metadata.uuid(),
            },
            TableRequirement::CurrentSchemaIdMatch {
                current_schema_id: metadata.current_schema_id(),
            },
            TableRequirement::LastAssignedFieldIdMatch {
                last_assigned_field_id: metadata.last_column_id(),
            },
        ];
        let mut updates = vec![
            TableUpdate::AddSchema {
                schema: (*self.schema).clone(),
            },
            TableUpdate::SetCurrentSchema {
                schema_id: ADDED_SCHEMA_ID,
            },
        ];
        if IdentityColumns::of(metadata).is_none() {
            let mut properties = schema::identity_metrics();
            properties.extend([IdentityColumns::property_of_addition(metadata)]);
            updates.push(TableUpdate::SetProperties {
                updates: properties,
            });
        }
        (requirements, updates)
    }
}

fn check_format(metadata: &TableMetadata) -> Result<(), LayoutError> {
    match metadata.format_version() {
        FormatVersion::V1 => Err(LayoutError::FormatVersion(1)),
        FormatVersion::V3 => Err(LayoutError::FormatVersion(3)),
        FormatVersion::V2 if metadata.properties().contains_key("encryption.key-id") => {
            Err(LayoutError::Encrypted)
        }
        FormatVersion::V2 => Ok(()),
    }
}
