//! The table as the sink sees it: created or altered to suit the settings, and loaded again before
//! each decision.

use std::sync::Arc;

use iceberg::spec::TableMetadata;
use jetsink_delivery::{SinkNotice, SinkNotices};
use jetsink_message::envelope::Identity;
use parking_lot::Mutex;
use tracing::{error, info};
use uuid::Uuid;

use super::catalog::{Catalog, CatalogError};
use super::error::{LayoutError, TableError};
use super::expiry::ancestry;
use super::identities::IdentityColumns;
use super::layout::Layout;
use super::lookup::Lookup;
use super::schema;
use super::settings::IcebergSettings;

/// How often a change of the columns may meet the commit of another writer.
const MAX_ALTERATION_CONFLICTS: usize = 5;

pub(super) struct Table {
    pub(super) settings: IcebergSettings,
    pub(super) catalog: Arc<dyn Catalog>,
    pub(super) notices: SinkNotices,
    stream: Arc<str>,
    uuid: Uuid,
    /// The last view, for its layout and its caches.
    latest: Mutex<Option<View>>,
    last_commit: Mutex<Option<Arc<ConfirmedCommit>>>,
}

/// One version of the table.
#[derive(Clone)]
pub(super) struct View {
    pub(super) metadata: Arc<TableMetadata>,
    pub(super) layout: Arc<Layout>,
    pub(super) lookup: Arc<Lookup>,
}

/// A commit of this daemon that the catalog has confirmed.
struct ConfirmedCommit {
    snapshot_id: i64,
    /// Sorted.
    messages: Vec<Identity>,
}

impl Table {
    pub(super) async fn open(
        settings: &IcebergSettings,
        catalog: Arc<dyn Catalog>,
        stream: &str,
    ) -> Result<Self, TableError> {
        let metadata = match catalog.load().await? {
            Some(metadata) => metadata,
            None => create(settings, &*catalog).await?,
        };
        let table = Self {
            settings: settings.clone(),
            catalog,
            notices: SinkNotices::default(),
            stream: stream.into(),
            uuid: metadata.uuid(),
            latest: Mutex::default(),
            last_commit: Mutex::default(),
        };
        if table.load().await?.metadata.last_sequence_number() == 0 {
            let name = format!("table {}", settings.catalog.table_name());
            table.notices.add(SinkNotice::NewDestination { name });
        }
        Ok(table)
    }

    /// Asks the catalog for the current version, and adds the columns that it lacks.
    pub(super) async fn load(&self) -> Result<View, TableError> {
        // A commit that is confirmed during the load need not be in its result.
        let last_commit = self.last_commit.lock().clone();
        let mut conflicts = 0;
        let view = loop {
            let metadata = self.catalog.load().await?.ok_or(TableError::Dropped)?;
            if metadata.uuid() != self.uuid {
                return Err(TableError::Replaced);
            }
            match self.view_of(metadata).await {
                Err(TableError::Catalog(CatalogError::Conflict(_)))
                    if conflicts < MAX_ALTERATION_CONFLICTS =>
                {
                    conflicts += 1;
                }
                view => break view?,
            }
        };
        *self.latest.lock() = Some(view.clone());
        if let Some(commit) = last_commit {
            Box::pin(self.verify(&view, &commit)).await;
        }
        Ok(view)
    }

    async fn view_of(&self, mut metadata: Arc<TableMetadata>) -> Result<View, TableError> {
        let latest = self.latest.lock().clone();
        if let Some(latest) = &latest
            && latest.layout.is_current(&metadata)
        {
            return Ok(View {
                metadata,
                ..latest.clone()
            });
        }
        let mut layout = Arc::new(Layout::plan(&metadata, &self.settings)?);
        if !layout.added.is_empty() {
            let (requirements, updates) = layout.alteration(&metadata);
            metadata = self.catalog.commit(&requirements, &updates).await?;
            let columns = layout.added.join(", ");
            info!(columns, "jetsink has added columns to the table");
            // The catalog has the last word on the ids of the columns.
            layout = Arc::new(Layout::plan(&metadata, &self.settings)?);
        }
        let columns = IdentityColumns::of(&metadata).filter(|_| layout.added.is_empty());
        let columns = columns.ok_or_else(|| LayoutError::Vanished(layout.added.join(", ")))?;
        let lookup = match latest {
            Some(latest) if latest.lookup.columns == columns => latest.lookup,
            Some(_) | None => Arc::new(Lookup::new(self.catalog.storage(), &self.stream, columns)),
        };
        Ok(View {
            metadata,
            layout,
            lookup,
        })
    }

    /// Notes a commit that the next loads must show. `messages` must be sorted.
    pub(super) fn note_commit(&self, snapshot_id: i64, messages: Vec<Identity>) {
        *self.last_commit.lock() = Some(Arc::new(ConfirmedCommit {
            snapshot_id,
            messages,
        }));
    }

    pub(super) fn has_commit_to_verify(&self) -> bool {
        self.last_commit.lock().is_some()
    }

    /// Reports a commit that the catalog has confirmed and then lost, as a catalog without atomic
    /// commits can. If the table cannot be read now, the next load tries again.
    async fn verify(&self, view: &View, commit: &Arc<ConfirmedCommit>) {
        let metadata = &*view.metadata;
        if is_in_history(metadata, commit.snapshot_id) {
            return;
        }
        // The snapshot may only have expired.
        let Ok(missing) = view.lookup.missing(metadata, &commit.messages).await else {
            return;
        };
        let is_this = |last: &mut Arc<ConfirmedCommit>| Arc::ptr_eq(last, commit);
        self.last_commit.lock().take_if(is_this);
        let (Some(first), Some(last)) = (missing.first(), missing.last()) else {
            return;
        };
        let detail = format!(
            "the catalog confirmed snapshot {}, but the table {} now lacks {} of its messages, \
             between the stream sequences {} and {}. Either somebody rolled the table back or \
             deleted the rows, or the catalog does not commit atomically. These messages are \
             acknowledged: store them again with `jetsink audit --repair`",
            commit.snapshot_id,
            self.settings.catalog.table_name(),
            missing.len(),
            first.sequence,
            last.sequence,
        );
        error!("{detail}");
        self.notices.add(SinkNotice::NeedsAttention { detail });
    }
}

fn is_in_history(metadata: &TableMetadata, snapshot_id: i64) -> bool {
    let mut history = ancestry(metadata, metadata.current_snapshot_id());
    history.any(|snapshot| snapshot.snapshot_id() == snapshot_id)
}

/// Creates the table, unless another daemon is faster.
async fn create(
    settings: &IcebergSettings,
    catalog: &dyn Catalog,
) -> Result<Arc<TableMetadata>, TableError> {
    let table = schema::new_table(settings)?;
    match catalog.create(&table).await {
        Ok(metadata) => {
            let table = settings.catalog.table_name();
            info!(table, "jetsink has created the table");
            Ok(metadata)
        }
        Err(conflict @ CatalogError::Conflict(_)) => Ok(catalog.load().await?.ok_or(conflict)?),
        Err(error) => Err(error.into()),
    }
}
