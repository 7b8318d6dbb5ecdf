//! The catalog: it knows the current metadata of the table, and puts all commits in one order.

mod error;
mod rest;
mod settings;
mod sqlite;
mod table_name;

use std::collections::HashMap;
use std::sync::Arc;

use iceberg::spec::{Schema, TableMetadata, UnboundPartitionSpec};
use iceberg::{TableRequirement, TableUpdate};
use jetsink_delivery::BoxFuture;

pub(super) use self::error::CatalogError;
pub(super) use self::settings::CatalogSettings;
pub(super) use self::table_name::TableName;
use super::storage::Storage;

/// One table in a catalog. Every call has a deadline.
pub(super) trait Catalog: Send + Sync {
    /// The current metadata. `None`: the table does not exist.
    fn load(&self) -> BoxFuture<'_, Result<Option<Arc<TableMetadata>>, CatalogError>>;

    /// Creates the table in format 2, and its namespace. The catalog can renumber the fields.
    /// A table that exists is a [`CatalogError::Conflict`].
    fn create<'a>(
        &'a self,
        table: &'a NewTable,
    ) -> BoxFuture<'a, Result<Arc<TableMetadata>, CatalogError>>;

    /// Applies all updates if all requirements hold, and returns the new metadata. No error proves
    /// that the updates were not applied: a proxy can have sent the request twice.
    fn commit<'a>(
        &'a self,
        requirements: &'a [TableRequirement],
        updates: &'a [TableUpdate],
    ) -> BoxFuture<'a, Result<Arc<TableMetadata>, CatalogError>>;

    /// The files of the table.
    fn storage(&self) -> &Storage;
}

#[derive(Clone, Debug)]
pub(super) struct NewTable {
    pub(super) schema: Schema,
    pub(super) partition_spec: UnboundPartitionSpec,
    pub(super) properties: HashMap<String, String>,
}
