//! The embedded catalog. jetsink writes the metadata files itself, and a row in a SQLite file says
//! which one is current.

mod metadata_file;
mod ownership;
mod registry;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use iceberg::spec::{FormatVersion, SortOrder, TableMetadata, TableMetadataBuilder};
use iceberg::{TableRequirement, TableUpdate};
use jetsink_delivery::BoxFuture;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use self::metadata_file::MetadataFile;
use self::ownership::Mismatch;
use self::registry::{Registry, RegistryError};
use super::{Catalog, CatalogError, NewTable, TableName};
use crate::storage::{Storage, StorageError};

/// The deadline of one call to SQLite, for a disk that hangs.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How often jetsink follows other writers that replace the metadata while it reads or notes it.
const MAX_ATTEMPTS: usize = 5;
const DELETE_AFTER_COMMIT: &str = "write.metadata.delete-after-commit.enabled";

/// What to do about `version-hint.text`, by which engines find the metadata without the catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VersionHint {
    /// Write it after each commit, and correct it after a crash or another tool's commit.
    Maintain,
    Ignore,
}

pub(super) struct SqliteCatalog {
    registry: Registry,
    /// The location of the table if jetsink creates it.
    new_location: String,
    storage: Storage,
    hint: VersionHint,
    /// The metadata that jetsink last found or made consistent with the hint.
    verified: Mutex<String>,
    /// A metadata file never changes, so the newest one is read only once.
    newest: Mutex<Option<MetadataFile>>,
}

impl SqliteCatalog {
    pub(super) fn new(
        file: &Path,
        table: TableName,
        new_location: String,
        storage: Storage,
        hint: VersionHint,
    ) -> Self {
        Self {
            registry: Registry::new(file, table),
            new_location,
            storage,
            hint,
            verified: Mutex::default(),
            newest: Mutex::default(),
        }
    }

    async fn query<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Registry) -> Result<T, RegistryError> + Send + 'static,
    ) -> Result<T, CatalogError> {
        let registry = self.registry.clone();
        let task = spawn_blocking(move || call(&registry));
        match timeout(CALL_TIMEOUT, task).await {
            Ok(Ok(result)) => result.map_err(|error| self.registry.classify(&error)),
            Ok(Err(_)) | Err(_) => Err(CatalogError::Unknown(
                format!("the SQLite catalog did not respond within {CALL_TIMEOUT:?}").into(),
            )),
        }
    }

    async fn current(&self) -> Result<Option<MetadataFile>, CatalogError> {
        let mut missing = String::new();
        for _ in 0..MAX_ATTEMPTS {
            let Some(location) = self.query(Registry::current).await? else {
                return Ok(None);
            };
            let newest = self.newest.lock().clone();
            if let Some(file) = newest.filter(|file| file.location == location) {
                return Ok(Some(file));
            }
            match self.storage.get(&location).await {
                Ok(content) => {
                    let file = MetadataFile::decode(location, &content)?;
                    *self.newest.lock() = Some(file.clone());
                    return Ok(Some(file));
                }
                // Other writers can have replaced and deleted the file since the query.
                Err(StorageError::NotFound(location)) => missing = location,
                Err(error) => return Err(error.into()),
            }
        }
        Err(Mismatch::MissingFile { current: missing }.into())
    }

    /// Fails if the table's files contradict `file`, the version that the catalog has named. If the
    /// catalog has moved on meanwhile, the cause is only the commit of another writer.
    async fn verify(&self, file: Option<&MetadataFile>) -> Result<(), CatalogError> {
        let mismatch = match file {
            Some(file) => ownership::check_current(&self.storage, file, &self.new_location).await?,
            None => ownership::check_vacant(&self.storage, &self.new_location).await?,
        };
        let named = file.map(|file| file.location.clone());
        match mismatch {
            Some(mismatch) if self.query(Registry::current).await? == named => Err(mismatch.into()),
            Some(_) | None => Ok(()),
        }
    }

    /// Writes the file, and makes it the current one in place of `old`.
    async fn publish(&self, file: &MetadataFile, old: Option<String>) -> Result<(), CatalogError> {
        self.storage.put(&file.location, file.encode()?).await?;
        jetsink_base::failpoint::hit("iceberg.before_swap");
        let new = file.location.clone();
        let is_current = self
            .query(move |registry| match old {
                Some(old) => registry.swap(&old, &new),
                None => registry.insert(&new),
            })
            .await?;
        if !is_current {
            // SQLite has said for certain that nothing refers to this file.
            self.discard(&file.location).await;
            return Err(CatalogError::Conflict(
                "another writer changed the table first".to_owned(),
            ));
        }
        *self.newest.lock() = Some(file.clone());
        self.maintain_hint(&file.location).await;
        Ok(())
    }

    async fn discard(&self, location: &str) {
        if let Err(error) = self.storage.delete(location).await {
            tracing::warn!(%error, "cannot delete unused metadata of the Iceberg table");
        }
    }

    /// The hint is no part of a commit, so its failure is only a warning. The next load tries again.
    async fn maintain_hint(&self, current: &str) {
        if self.hint == VersionHint::Ignore {
            current.clone_into(&mut self.verified.lock());
            return;
        }
        if let Err(error) = self.write_hint(current.to_owned()).await {
            tracing::warn!(%error, "cannot write version-hint.text of the Iceberg table");
        }
    }

    /// A slow writer can overwrite a newer hint, so each writer checks the catalog afterwards.
    async fn write_hint(&self, mut current: String) -> Result<(), CatalogError> {
        for _ in 0..MAX_ATTEMPTS {
            let (location, version) = metadata_file::hint_for(&current);
            self.storage.put(&location, Bytes::from(version)).await?;
            match self.query(Registry::current).await? {
                Some(newer) if newer != current => current = newer,
                Some(_) | None => {
                    *self.verified.lock() = current;
                    break;
                }
            }
        }
        Ok(())
    }
}

impl Catalog for SqliteCatalog {
    fn load(&self) -> BoxFuture<'_, Result<Option<Arc<TableMetadata>>, CatalogError>> {
        Box::pin(async move {
            let Some(file) = self.current().await? else {
                self.verify(None).await?;
                return Ok(None);
            };
            if *self.verified.lock() != file.location {
                self.verify(Some(&file)).await?;
                self.maintain_hint(&file.location).await;
            }
            Ok(Some(file.metadata))
        })
    }

    fn create<'a>(
        &'a self,
        table: &'a NewTable,
    ) -> BoxFuture<'a, Result<Arc<TableMetadata>, CatalogError>> {
        Box::pin(async move {
            let metadata = first_metadata(table, self.new_location.clone());
            let file = MetadataFile::after(None, metadata.map_err(|error| invalid(&error))?)?;
            self.publish(&file, None).await?;
            Ok(file.metadata)
        })
    }

    fn commit<'a>(
        &'a self,
        requirements: &'a [TableRequirement],
        updates: &'a [TableUpdate],
    ) -> BoxFuture<'a, Result<Arc<TableMetadata>, CatalogError>> {
        Box::pin(async move {
            let old = self.current().await?.ok_or_else(|| {
                CatalogError::Down("the table is no longer in the catalog".into())
            })?;
            // A copy of the catalog can have committed since the load.
            self.verify(Some(&old)).await?;
            for requirement in requirements {
                requirement
                    .check(Some(old.metadata.as_ref()))
                    .map_err(|error| CatalogError::Conflict(error.message().to_owned()))?;
            }
            let (metadata, obsolete) = updated(&old, updates).map_err(|error| invalid(&error))?;
            let new = MetadataFile::after(Some(&old.location), metadata)?;
            self.publish(&new, Some(old.location)).await?;
            for location in obsolete {
                self.discard(&location).await;
            }
            Ok(new.metadata)
        })
    }

    fn storage(&self) -> &Storage {
        &self.storage
    }
}

fn first_metadata(table: &NewTable, location: String) -> iceberg::Result<Arc<TableMetadata>> {
    let builder = TableMetadataBuilder::new(
        table.schema.clone(),
        table.partition_spec.clone(),
        SortOrder::unsorted_order(),
        location,
        FormatVersion::V2,
        table.properties.clone(),
    )?;
    Ok(Arc::new(builder.build()?.metadata))
}

/// The metadata after the updates, and the older metadata files that the table no longer keeps.
fn updated(
    old: &MetadataFile,
    updates: &[TableUpdate],
) -> iceberg::Result<(Arc<TableMetadata>, Vec<String>)> {
    let mut builder = TableMetadata::clone(&old.metadata).into_builder(Some(old.location.clone()));
    for update in updates {
        builder = update.clone().apply(builder)?;
    }
    let built = builder.build()?;
    let deletes = built.metadata.properties().get(DELETE_AFTER_COMMIT);
    let deletes = deletes.is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let obsolete = built.expired_metadata_logs.into_iter().filter(|_| deletes);
    let obsolete = obsolete.map(|entry| entry.metadata_file).collect();
    Ok((Arc::new(built.metadata), obsolete))
}

fn invalid(error: &iceberg::Error) -> CatalogError {
    let cause = error.message();
    CatalogError::Rejected(format!("the change would make the table invalid: {cause}"))
}
