//! A catalog whose commits go wrong as a test says.

use std::collections::VecDeque;
use std::sync::Arc;

use iceberg::spec::TableMetadata;
use iceberg::{TableRequirement, TableUpdate};
use jetsink_delivery::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::catalog::{Catalog, CatalogError, NewTable};
use crate::storage::Storage;

/// What happens to one commit.
pub(super) enum Mishap {
    /// The commit does not reach the catalog.
    Lost(CatalogError),
    /// The commit is applied, and the response is this error.
    Applied(CatalogError),
    /// A proxy sends the request twice, and returns the second response.
    Repeated,
    /// The commit is confirmed, and not kept.
    Forgotten,
    /// The commit says that it has begun, and then waits.
    Frozen(oneshot::Sender<()>, oneshot::Receiver<()>),
}

pub(super) struct FaultyCatalog {
    catalog: Arc<dyn Catalog>,
    mishaps: Mutex<VecDeque<Mishap>>,
    /// While this is set, each load fails with it.
    pub(super) outage: Mutex<Option<CatalogError>>,
}

impl FaultyCatalog {
    pub(super) fn new(catalog: Arc<dyn Catalog>) -> Self {
        Self {
            catalog,
            mishaps: Mutex::default(),
            outage: Mutex::default(),
        }
    }

    /// Adds the fate of the next commit that has none.
    pub(super) fn plan(&self, mishap: Mishap) {
        self.mishaps.lock().push_back(mishap);
    }

    /// Returns the signal that the next commit has begun, and the signal that lets it go on.
    pub(super) fn freeze(&self) -> (oneshot::Receiver<()>, oneshot::Sender<()>) {
        let (begin, has_begun) = oneshot::channel();
        let (thaw, is_thawed) = oneshot::channel();
        self.plan(Mishap::Frozen(begin, is_thawed));
        (has_begun, thaw)
    }
}

impl Catalog for FaultyCatalog {
    fn load(&self) -> BoxFuture<'_, Result<Option<Arc<TableMetadata>>, CatalogError>> {
        let outage = self.outage.lock().clone();
        Box::pin(async move {
            match outage {
                Some(error) => Err(error),
                None => self.catalog.load().await,
            }
        })
    }

    fn create<'a>(
        &'a self,
        table: &'a NewTable,
    ) -> BoxFuture<'a, Result<Arc<TableMetadata>, CatalogError>> {
        self.catalog.create(table)
    }

    fn commit<'a>(
        &'a self,
        requirements: &'a [TableRequirement],
        updates: &'a [TableUpdate],
    ) -> BoxFuture<'a, Result<Arc<TableMetadata>, CatalogError>> {
        let mishap = self.mishaps.lock().pop_front();
        Box::pin(async move {
            match mishap {
                None => {}
                Some(Mishap::Lost(error)) => return Err(error),
                Some(Mishap::Applied(error)) => {
                    self.catalog.commit(requirements, updates).await?;
                    return Err(error);
                }
                Some(Mishap::Repeated) => {
                    self.catalog.commit(requirements, updates).await?;
                }
                Some(Mishap::Forgotten) => {
                    let metadata = self.catalog.load().await?.unwrap();
                    let mut builder = Arc::unwrap_or_clone(metadata).into_builder(None);
                    for update in updates {
                        builder = update.clone().apply(builder).unwrap();
                    }
                    return Ok(Arc::new(builder.build().unwrap().metadata));
                }
                Some(Mishap::Frozen(begin, is_thawed)) => {
                    begin.send(()).unwrap();
                    is_thawed.await.unwrap();
                }
            }
            self.catalog.commit(requirements, updates).await
        })
    }

    fn storage(&self) -> &Storage {
        self.catalog.storage()
    }
}
