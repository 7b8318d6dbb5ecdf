//! Appends messages to the table, each at most once (adr/0033).
//!
//! Each attempt loads the table, looks the messages up in it, and commits the missing ones on top of
//! exactly that snapshot. Whatever else than a confirmation follows, the next attempt starts with
//! the lookup again. No file is deleted because its commit seems to have failed.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use iceberg::spec::{DataFile, SnapshotRef};
use jetsink_message::envelope::Identity;
use jetsink_message::record::Record;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};

use super::cleanup::delete_unreferenced;
use super::commit::Commit;
use super::error::TableError;
use super::layout::Layout;
use super::retries::Retries;
use super::rows::{Partition, Rows, write_files};
use super::storage::Storage;
use super::table::{Table, View};

/// Older uncommitted files are written again, since cleaners remove files that no snapshot lists.
const UNCOMMITTED_LIFETIME: Duration = Duration::from_secs(3600);
/// How many failed writes keep their files for a later write.
const MAX_LEFTOVERS: usize = 4;
/// The acknowledgements of a batch wait at most this long for the deletion of expired files.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);

/// What the writes of one daemon share.
#[derive(Default)]
pub(super) struct Appender {
    /// Held from the last load to the end of the commit, so that the batches of one daemon do not
    /// conflict. Data files are written without it.
    committing: tokio::sync::Mutex<()>,
    /// The files of failed writes. Without them, each retry during an outage would leave a copy.
    leftovers: Mutex<VecDeque<Uncommitted>>,
}

/// The messages of one commit.
pub(super) struct Append<'a> {
    pub(super) messages: Vec<&'a Record>,
    /// One row for each of the messages, in the layout of `view`.
    pub(super) partitions: Vec<Partition>,
    /// A recent version of the table.
    pub(super) view: View,
}

/// Data files that wait for their commit.
struct Uncommitted {
    /// Sorted.
    messages: Vec<Identity>,
    layout: Arc<Layout>,
    files: Vec<DataFile>,
    written_at: Instant,
}

/// An append between its attempts.
struct Progress<'a> {
    records: Vec<&'a Record>,
    /// The identities of the records, sorted and distinct.
    messages: Vec<Identity>,
    /// The rows of all records, until the first files are written.
    encoded: Option<(Arc<Layout>, Vec<Partition>)>,
    /// The version for the first lookup.
    first_view: Option<View>,
    uncommitted: Option<Uncommitted>,
    retries: Retries,
}

/// A confirmed commit that has expired snapshots.
pub(super) struct Expiry {
    view: View,
    snapshots: Vec<SnapshotRef>,
}

impl Appender {
    /// Returns when the table has a row for each message.
    pub(super) async fn append(
        &self,
        table: &Table,
        append: Append<'_>,
    ) -> Result<Option<Expiry>, TableError> {
        let mut progress = Progress::new(append, table.settings.upkeep);
        loop {
            let error = match Box::pin(self.attempt(table, &mut progress)).await {
                Ok(expiry) => return Ok(expiry),
                Err(error) => error,
            };
            let Some(backoff) = progress.retries.after(&error) else {
                self.keep_leftover(progress.uncommitted);
                if progress.retries.is_conflict_lasting() {
                    return Err(TableError::LastingConflict(error.to_string()));
                }
                return Err(error);
            };
            debug!(%error, "jetsink looks the batch up in the table again");
            sleep(backoff).await;
        }
    }

    async fn attempt(
        &self,
        table: &Table,
        progress: &mut Progress<'_>,
    ) -> Result<Option<Expiry>, TableError> {
        let storage = table.catalog.storage();
        // The first pass writes data files without the lock. A later pass commits them under the
        // lock, if they still hold exactly the missing messages.
        loop {
            let (view, committing) = match progress.first_view.take() {
                Some(view) => (view, None),
                None => {
                    let committing = self.committing.lock().await;
                    (table.load().await?, Some(committing))
                }
            };
            let lookup = &view.lookup;
            let missing = lookup.missing(&view.metadata, &progress.messages).await?;
            if missing.is_empty() {
                return Ok(None);
            }
            if committing.is_some()
                && let Some(files) = &progress.uncommitted
                && files.are_for(&missing, &view)
            {
                return commit(table, view, files, &mut progress.retries).await;
            }
            drop(committing);
            let files = match self.take_leftover(storage, &missing, &view).await {
                Some(files) => files,
                None => progress.write(storage, &view, missing).await?,
            };
            progress.uncommitted = Some(files);
        }
    }

    fn keep_leftover(&self, files: Option<Uncommitted>) {
        let mut leftovers = self.leftovers.lock();
        leftovers.extend(files);
        if leftovers.len() > MAX_LEFTOVERS {
            leftovers.pop_front();
        }
    }

    /// The files of an earlier write of the same messages, if the storage still has them.
    async fn take_leftover(
        &self,
        storage: &Storage,
        messages: &[Identity],
        view: &View,
    ) -> Option<Uncommitted> {
        let leftover = {
            let mut leftovers = self.leftovers.lock();
            let position = leftovers
                .iter()
                .position(|files| files.are_for(messages, view))?;
            leftovers.remove(position)?
        };
        for file in &leftover.files {
            storage.size(file.file_path()).await.ok()?;
        }
        Some(leftover)
    }
}

/// One attempt to commit the files on top of the view.
async fn commit(
    table: &Table,
    view: View,
    files: &Uncommitted,
    retries: &mut Retries,
) -> Result<Option<Expiry>, TableError> {
    let storage = table.catalog.storage();
    let commit = Commit::prepare(storage, &view, &files.files, retries.upkeep).await?;
    retries.note_commit(&view.metadata, !commit.expired.is_empty());
    jetsink_base::failpoint::hit("iceberg.before_commit");
    let response = table.catalog.commit(&commit.requirements, &commit.updates);
    let metadata = response.await?;
    jetsink_base::failpoint::hit("iceberg.after_commit");
    if metadata.snapshot_by_id(commit.snapshot_id).is_none() {
        return Err(TableError::NotApplied);
    }
    table.note_commit(commit.snapshot_id, files.messages.clone());
    if retries.was_expiry_refused {
        warn!(
            "the catalog refuses commits that expire snapshots; grant jetsink the permission to \
             remove snapshots, or set sink.iceberg.upkeep = false and expire them with another \
             tool"
        );
    }
    Ok((!commit.expired.is_empty()).then(|| Expiry {
        view: View { metadata, ..view },
        snapshots: commit.expired,
    }))
}

impl Expiry {
    /// The rows are stored, so a failure here only leaves files for the removal of orphans.
    pub(super) async fn clean_up(self, storage: &Storage) {
        let Self { view, snapshots } = self;
        let deleted = delete_unreferenced(storage, &view.lookup, &view.metadata, snapshots);
        let deleted = timeout(CLEANUP_TIMEOUT, Box::pin(deleted)).await;
        if let Err(error) = deleted.unwrap_or_else(|_| Err(TableError::Timeout(CLEANUP_TIMEOUT)))
            && !error.is_missing_file()
        {
            warn!(%error, "the manifests of expired snapshots remain as orphan files");
        }
    }
}

impl Uncommitted {
    fn are_for(&self, messages: &[Identity], view: &View) -> bool {
        self.messages == messages
            && self.layout.is_current(&view.metadata)
            && self.written_at.elapsed() < UNCOMMITTED_LIFETIME
    }
}

impl<'a> Progress<'a> {
    fn new(append: Append<'a>, expires: bool) -> Self {
        let mut messages: Vec<_> = append.messages.iter().map(|one| one.identity()).collect();
        messages.sort_unstable();
        messages.dedup();
        Self {
            records: append.messages,
            messages,
            encoded: Some((Arc::clone(&append.view.layout), append.partitions)),
            first_view: Some(append.view),
            uncommitted: None,
            retries: Retries::new(expires),
        }
    }

    /// Writes data files with exactly these messages.
    async fn write(
        &mut self,
        storage: &Storage,
        view: &View,
        messages: Vec<Identity>,
    ) -> Result<Uncommitted, TableError> {
        let written_at = Instant::now();
        let is_complete = messages.len() == self.records.len();
        let encoded = self.encoded.take();
        let encoded =
            encoded.filter(|(layout, _)| is_complete && layout.is_current(&view.metadata));
        let partitions = match encoded {
            Some((_, partitions)) => partitions,
            None => encode_again(&self.records, &messages, &view.layout).await?,
        };
        Ok(Uncommitted {
            files: write_files(storage, view, partitions).await?,
            layout: Arc::clone(&view.layout),
            messages,
            written_at,
        })
    }
}

/// One row for each of the sorted messages.
async fn encode_again(
    records: &[&Record],
    messages: &[Identity],
    layout: &Arc<Layout>,
) -> Result<Vec<Partition>, TableError> {
    let mut rows = Rows::new(layout);
    let mut is_encoded = vec![false; messages.len()];
    for record in records {
        let position = messages.binary_search(&record.identity()).ok();
        if let Some(is_encoded) = position.and_then(|position| is_encoded.get_mut(position))
            && !*is_encoded
        {
            *is_encoded = true;
            // The record was accepted before. The next write refuses it in the usual way.
            rows.add(record).map_err(|_| TableError::ColumnsChanged)?;
        }
        tokio::task::coop::consume_budget().await;
    }
    Ok(rows.into_partitions())
}
