//! A catalog that speaks Iceberg's REST protocol.

mod client;
mod response;
mod routes;

use std::sync::Arc;

use iceberg::spec::TableMetadata;
use iceberg::{TableRequirement, TableUpdate};
use jetsink_delivery::BoxFuture;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};

use self::client::Client;
use self::routes::Routes;
use super::{Catalog, CatalogError, CatalogSettings, NewTable, TableName};
use crate::storage::{Grant, Properties, ScopedProperties, Storage, Vendor};

pub(super) struct RestCatalog {
    table: Arc<RemoteTable>,
    storage: Storage,
}

/// The requests about one table. The storage shares them, to renew its credentials.
struct RemoteTable {
    client: Client,
    name: TableName,
    routes: Mutex<Option<Arc<Routes>>>,
}

/// The response to a load, a creation or a commit.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct TableResponse {
    metadata: Box<TableMetadata>,
    config: Option<Properties>,
    storage_credentials: Option<Vec<ScopedProperties>>,
}

/// A table's metadata, with the access to its files.
struct Loaded {
    metadata: Arc<TableMetadata>,
    grant: Grant,
}

impl Loaded {
    fn new(response: TableResponse, routes: &Routes) -> Self {
        let mut general = routes.properties.clone();
        general.extend(response.config.unwrap_or_default());
        Self {
            metadata: response.metadata.into(),
            grant: Grant {
                general,
                scoped: response.storage_credentials.unwrap_or_default(),
            },
        }
    }
}

impl RestCatalog {
    pub(super) fn new(settings: &CatalogSettings, name: TableName) -> Result<Self, CatalogError> {
        let table = Arc::new(RemoteTable {
            client: Client::new(settings)?,
            name,
            routes: Mutex::default(),
        });
        let vendor = Arc::clone(&table) as Arc<dyn Vendor>;
        Ok(Self {
            table,
            storage: settings.open_storage(Some(vendor)),
        })
    }

    fn accept(&self, loaded: Loaded) -> Arc<TableMetadata> {
        self.storage.accept(loaded.grant);
        loaded.metadata
    }
}

impl RemoteTable {
    async fn routes(&self) -> Result<Arc<Routes>, CatalogError> {
        let known = self.routes.lock().clone();
        if let Some(routes) = known {
            return Ok(routes);
        }
        let path = Routes::configuration(self.client.settings.warehouse.as_deref());
        let response = self.client.send(&path, None).await?;
        let advice = "check sink.iceberg.warehouse, and that sink.iceberg.catalog ends before /v1";
        let configuration = response
            .parse("send its configuration")
            .map_err(|error| with_advice(error, advice))?;
        let routes = Arc::new(Routes::new(configuration, &self.name));
        *self.routes.lock() = Some(Arc::clone(&routes));
        Ok(routes)
    }

    async fn load(&self) -> Result<Option<Loaded>, CatalogError> {
        let routes = self.routes().await?;
        let response = self.client.send(&routes.table, None).await?;
        if response.status == 404 {
            // A warehouse that was created again can have another prefix.
            *self.routes.lock() = None;
        }
        if response.is_not_found() {
            return Ok(None);
        }
        let table = response.parse(&format!("load the table {}", self.name))?;
        Ok(Some(Loaded::new(table, &routes)))
    }

    /// Creates the table in one step, since S3 Tables cannot stage a creation.
    async fn create(&self, table: &NewTable) -> Result<Loaded, CatalogError> {
        let routes = self.routes().await?;
        let namespace = self.client.send(&routes.namespace, None).await?;
        if namespace.status == 404 {
            self.create_namespace(&routes).await?;
        }
        let location = new_location(&self.client.settings, &namespace.body, &self.name);
        let body = self.creation_request(table, location)?;
        let response = self.client.send(&routes.tables, Some(&body)).await?;
        let created = response.parse(&format!("create the table {}", self.name))?;
        Ok(Loaded::new(created, &routes))
    }

    fn creation_request(
        &self,
        table: &NewTable,
        location: Option<String>,
    ) -> Result<Value, CatalogError> {
        // Some catalogs demand the ids that only a bound specification has.
        let partition_spec = table
            .partition_spec
            .clone()
            .bind(table.schema.clone())
            .map_err(|error| CatalogError::Rejected(error.message().to_owned()))?;
        let mut properties = table.properties.clone();
        properties.insert("format-version".to_owned(), "2".to_owned());
        let mut body = json!({
            "name": self.name.name,
            "schema": table.schema,
            "partition-spec": partition_spec,
            "stage-create": false,
            "properties": properties,
        });
        if let Some(location) = location
            && let Some(fields) = body.as_object_mut()
        {
            fields.insert("location".to_owned(), location.into());
        }
        Ok(body)
    }

    /// Creates each level. A parent can exist although jetsink may not create it, so only the
    /// response about the last level counts.
    async fn create_namespace(&self, routes: &Routes) -> Result<(), CatalogError> {
        let mut levels = Vec::new();
        let mut result = Ok(());
        for level in &self.name.namespace {
            levels.push(level.as_str());
            let body = json!({ "namespace": levels, "properties": {} });
            let response = self.client.send(&routes.namespaces, Some(&body)).await?;
            result = response.check(&format!("create the namespace {}", levels.join(".")));
        }
        match result {
            Err(CatalogError::Conflict(_)) => Ok(()),
            result => result,
        }
    }

    async fn commit(
        &self,
        requirements: &[TableRequirement],
        updates: &[TableUpdate],
    ) -> Result<Arc<TableMetadata>, CatalogError> {
        let routes = self.routes().await?;
        let body = json!({
            "identifier": { "namespace": self.name.namespace, "name": self.name.name },
            "requirements": requirements,
            "updates": updates,
        });
        let response = self.client.send(&routes.table, Some(&body)).await?;
        let advice = "check that the clocks of this machine and of the catalog agree";
        let committed: TableResponse = response
            .parse(&format!("commit to the table {}", self.name))
            .map_err(|error| {
                if error.to_string().to_ascii_lowercase().contains("timestamp") {
                    with_advice(error, advice)
                } else {
                    error
                }
            })?;
        Ok(committed.metadata.into())
    }
}

/// `None`: the catalog chooses. Glue does not, so there jetsink takes the directory of the
/// namespace.
fn new_location(settings: &CatalogSettings, namespace: &[u8], table: &TableName) -> Option<String> {
    if let Some(location) = &settings.location {
        return Some(location.trim_end_matches('/').to_owned());
    }
    if settings.aws.service.as_deref() != Some("glue") {
        return None;
    }
    let namespace: Value = serde_json::from_slice(namespace).ok()?;
    let directory = namespace.pointer("/properties/location")?.as_str()?;
    Some(format!(
        "{}/{}",
        directory.trim_end_matches('/'),
        table.name
    ))
}

/// Adds the usual remedy to a rejection, whose status does not tell the cause.
fn with_advice(error: CatalogError, advice: &str) -> CatalogError {
    if let CatalogError::Rejected(detail) = &error {
        return CatalogError::Rejected(format!("{detail}; {advice}"));
    }
    error
}

impl Vendor for RemoteTable {
    fn renew(&self) -> BoxFuture<'_, Option<Grant>> {
        Box::pin(async move { Some(self.load().await.ok()??.grant) })
    }
}

impl Catalog for RestCatalog {
    fn load(&self) -> BoxFuture<'_, Result<Option<Arc<TableMetadata>>, CatalogError>> {
        Box::pin(async move { Ok(self.table.load().await?.map(|loaded| self.accept(loaded))) })
    }

    fn create<'a>(
        &'a self,
        table: &'a NewTable,
    ) -> BoxFuture<'a, Result<Arc<TableMetadata>, CatalogError>> {
        Box::pin(async move { Ok(self.accept(self.table.create(table).await?)) })
    }

    fn commit<'a>(
        &'a self,
        requirements: &'a [TableRequirement],
        updates: &'a [TableUpdate],
    ) -> BoxFuture<'a, Result<Arc<TableMetadata>, CatalogError>> {
        Box::pin(self.table.commit(requirements, updates))
    }

    fn storage(&self) -> &Storage {
        &self.storage
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_glue_gets_a_location_that_is_not_configured() {
        let table = TableName::parse("shop.orders").unwrap();
        let namespace = br#"{"properties":{"location":"s3://lake/shop.db/"}}"#;
        for (text, expected) in [
            ("", None),
            ("aws.service = 's3tables'", None),
            ("aws.service = 'glue'", Some("s3://lake/shop.db/orders")),
            (
                "aws.service = 'glue'\nlocation = 's3://other/'",
                Some("s3://other"),
            ),
        ] {
            let settings: CatalogSettings = toml::from_str(text).unwrap();
            let location = new_location(&settings, namespace, &table);
            assert_eq!(location.as_deref(), expected, "{text}");
        }
    }
}
