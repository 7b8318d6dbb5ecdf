//! Finds messages in the rows of a snapshot.
//!
//! The bounds of the identity columns rule out whole manifests, then files, then row groups. New
//! messages are beyond all bounds, so a daemon that writes alone reads no data. Delete files are
//! ignored: a message whose row was deleted has been stored.

use std::sync::Arc;

use futures_util::future::try_join_all;
use iceberg::spec::{ManifestContentType, ManifestFile, Snapshot, TableMetadata};
use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use parking_lot::Mutex;
use rustc_hash::{FxHashMap, FxHashSet};

use super::cache::Cache;
use super::error::{FormatError, TableError};
use super::identities::{IdentityColumns, IdentityFile, Visitor};
use super::listing::{self, Entry};
use super::manifests;
use super::search::{Bounds, Search};
use super::storage::Storage;

/// Files that are read at once.
const CONCURRENT_READS: usize = 8;
/// A manifest above this size is read alone, since it takes far more memory once it is parsed.
const LARGE_MANIFEST_BYTES: i64 = 256 << 10;
/// A data file with more rows is read alone, and its rows are not cached.
const LARGE_FILE_ROWS: u64 = 100_000;

// The capacities of the caches. Each amounts to a few megabytes.
const CACHED_MANIFESTS: usize = 2_000;
const CACHED_FILES: usize = 10_000;
const CACHED_FOOTERS: usize = 100_000;
const CACHED_ROWS: usize = 400_000;

/// A live data file that can hold messages.
#[derive(Clone)]
struct ListedFile {
    location: Arc<str>,
    size: u64,
    rows: u64,
    is_parquet: bool,
    bounds: Bounds,
}

/// Looks for the messages of one stream in one table.
pub(super) struct Lookup {
    storage: Storage,
    stream: Arc<str>,
    pub(super) columns: IdentityColumns,
    /// The manifests of each manifest list.
    lists: Cache<ManifestFile>,
    /// The bounds of all files of each current manifest.
    manifest_bounds: Mutex<FxHashMap<String, Bounds>>,
    /// The files of each manifest.
    files: Cache<ListedFile>,
    /// The bounds of each file for which its manifest has none.
    footers: Cache<Bounds>,
    /// The messages of each small file.
    rows: Cache<Identity>,
}

impl Lookup {
    pub(super) fn new(storage: &Storage, stream: &Arc<str>, columns: IdentityColumns) -> Self {
        Self {
            storage: storage.clone(),
            stream: Arc::clone(stream),
            columns,
            lists: Cache::new(CACHED_MANIFESTS),
            manifest_bounds: Mutex::default(),
            files: Cache::new(CACHED_FILES),
            footers: Cache::new(CACHED_FOOTERS),
            rows: Cache::new(CACHED_ROWS),
        }
    }

    /// The manifests of the head of `main`.
    pub(super) async fn current_manifests(
        &self,
        metadata: &TableMetadata,
    ) -> Result<Arc<[ManifestFile]>, TableError> {
        match metadata.current_snapshot() {
            Some(head) => self.manifests(head).await,
            None => Ok(Vec::new().into()),
        }
    }

    pub(super) async fn manifests(
        &self,
        snapshot: &Snapshot,
    ) -> Result<Arc<[ManifestFile]>, TableError> {
        let location = snapshot.manifest_list();
        if let Some(manifests) = self.lists.get(location) {
            return Ok(manifests);
        }
        let manifests = manifests::read_list(&self.storage, location).await?;
        Ok(self.lists.insert(location, manifests))
    }

    /// Those of the sorted messages that the head of `main` has no row for.
    pub(super) async fn missing(
        &self,
        metadata: &TableMetadata,
        messages: &[Identity],
    ) -> Result<Vec<Identity>, TableError> {
        let mut stored = FxHashSet::default();
        let mut note = |message: Identity| {
            stored.insert(message);
        };
        self.search(metadata, Search::for_messages(messages), &mut note)
            .await?;
        let mut missing = messages.to_vec();
        missing.retain(|message| !stored.contains(message));
        Ok(missing)
    }

    /// Visits each row in the head of `main` that the search asks for. A file that the snapshot
    /// lists twice is visited twice, as a query would read it twice.
    pub(super) async fn search(
        &self,
        metadata: &TableMetadata,
        search: Search<'_>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), TableError> {
        let manifests = self.current_manifests(metadata).await?;
        let candidates = self.candidates(&manifests, search);
        let (large, small): (Vec<_>, Vec<_>) = candidates
            .into_iter()
            .partition(|manifest| manifest.manifest_length > LARGE_MANIFEST_BYTES);
        let mut groups: Vec<_> = small.chunks(CONCURRENT_READS).collect();
        groups.extend(large.chunks(1));
        for group in groups {
            let reads: Vec<_> = group.iter().map(|one| self.files_of(one)).collect();
            let mut files = Vec::new();
            for listed in try_join_all(reads).await? {
                let wanted = listed.iter().filter(|file| search.may_be_in(file.bounds));
                files.extend(wanted.cloned());
            }
            self.search_files(files, search, visit).await?;
        }
        Ok(())
    }

    /// The manifests that are not known to lack the messages. Also forgets replaced manifests.
    fn candidates<'m>(
        &self,
        manifests: &'m [ManifestFile],
        search: Search<'_>,
    ) -> Vec<&'m ManifestFile> {
        let mut known = self.manifest_bounds.lock();
        if known.len() > 2 * manifests.len() {
            let paths = manifests.iter().map(|one| one.manifest_path.as_str());
            let current: FxHashSet<_> = paths.collect();
            known.retain(|path, _| current.contains(path.as_str()));
        }
        let candidates = manifests.iter().filter(|manifest| {
            let bounds = known.get(&manifest.manifest_path);
            manifest.content == ManifestContentType::Data
                && (manifest.has_added_files() || manifest.has_existing_files())
                && !self.columns.are_newer_than(manifest.sequence_number)
                && bounds.is_none_or(|bounds| search.may_be_in(*bounds))
        });
        candidates.collect()
    }

    async fn files_of(&self, manifest: &ManifestFile) -> Result<Arc<[ListedFile]>, TableError> {
        let location = &manifest.manifest_path;
        let files = match self.files.get(location) {
            Some(files) => files,
            None => {
                let files = self.read_files(manifest).await?;
                self.files.insert(location, files)
            }
        };
        let bounds = files.iter().map(|file| file.bounds);
        let bounds = bounds.fold(Bounds::EMPTY, Bounds::union);
        self.manifest_bounds.lock().insert(location.clone(), bounds);
        Ok(files)
    }

    async fn read_files(&self, manifest: &ManifestFile) -> Result<Vec<ListedFile>, TableError> {
        let entries = listing::read(&self.storage, manifest, self.columns).await?;
        let mut files = Vec::new();
        for group in entries.chunks(CONCURRENT_READS) {
            let reads: Vec<_> = group.iter().map(|entry| self.describe(entry)).collect();
            files.extend(try_join_all(reads).await?);
        }
        files.retain(|file: &ListedFile| file.bounds != Bounds::EMPTY);
        Ok(files)
    }

    async fn describe(&self, entry: &Entry) -> Result<ListedFile, TableError> {
        let mut file = ListedFile {
            location: entry.location.as_str().into(),
            size: entry.size,
            rows: entry.rows,
            is_parquet: entry.is_parquet,
            bounds: Bounds::EMPTY,
        };
        file.bounds = match entry.bounds {
            Some(bounds) => bounds,
            None => Box::pin(self.footer_bounds(&file)).await?,
        };
        Ok(file)
    }

    async fn footer_bounds(&self, file: &ListedFile) -> Result<Bounds, TableError> {
        let cached = self.footers.get(&file.location);
        if let Some(bounds) = cached.and_then(|cached| cached.first().copied()) {
            return Ok(bounds);
        }
        let bounds = self.open(file).await?.bounds();
        self.footers.insert(&file.location, vec![bounds]);
        Ok(bounds)
    }

    async fn search_files(
        &self,
        files: Vec<ListedFile>,
        search: Search<'_>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), TableError> {
        let (large, small): (Vec<_>, Vec<_>) = files
            .into_iter()
            .partition(|file| file.rows > LARGE_FILE_ROWS);
        for group in small.chunks(CONCURRENT_READS) {
            let reads: Vec<_> = group.iter().map(|file| self.rows_of(file)).collect();
            for rows in try_join_all(reads).await? {
                for message in rows.iter() {
                    if search.wants(*message) {
                        visit(*message);
                    }
                }
            }
        }
        for file in &large {
            let file = self.open(file).await?;
            file.scan(&self.stream, search, visit).await?;
        }
        Ok(())
    }

    async fn rows_of(&self, file: &ListedFile) -> Result<Arc<[Identity]>, TableError> {
        if let Some(rows) = self.rows.get(&file.location) {
            return Ok(rows);
        }
        let always = Timestamp(i64::MIN)..=Timestamp(i64::MAX);
        let everything = Search::within(&(0..=u64::MAX), &always);
        let mut rows = Vec::new();
        let mut note = |message: Identity| rows.push(message);
        let opened = self.open(file).await?;
        opened.scan(&self.stream, everything, &mut note).await?;
        Ok(self.rows.insert(&file.location, rows))
    }

    async fn open<'a>(&'a self, file: &'a ListedFile) -> Result<IdentityFile<'a>, TableError> {
        if !file.is_parquet {
            let cause = FormatError::NotParquet;
            return Err(TableError::unreadable(&file.location, cause));
        }
        IdentityFile::open(&self.storage, &file.location, file.size, self.columns).await
    }
}
