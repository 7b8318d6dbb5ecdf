//! The files of a table, by the locations that Iceberg's metadata has for them.

mod buckets;
mod grant;
mod local;
mod location;
mod policy;
mod settings;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use jetsink_diagnostics::Detail;
use jetsink_disposition::Fault;
use jetsink_sinks_kit::disk::FileFailure;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _};
use tokio::time::timeout;

pub(super) use self::buckets::Buckets;
pub(super) use self::grant::{Grant, Properties, ScopedProperties, Vendor};
pub(super) use self::location::Location;
pub(super) use self::settings::StorageSettings;

/// The deadline of one call. It must allow the upload of the largest batch.
const CALL_TIMEOUT: Duration = Duration::from_secs(300);
/// The object with which jetsink tries a bucket. Engines read only what the metadata lists.
const TRIAL_OBJECT: &str = ".jetsink-trial";

/// Why a file cannot be read or written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum StorageError {
    #[error("the file {0} does not exist")]
    NotFound(String),
    #[error("{0}")]
    Denied(String),
    #[error("{}", .0.detail())]
    Failed(Fault),
}

impl StorageError {
    fn down(detail: impl Into<Detail>) -> Self {
        Self::Failed(Fault::sink_down(detail))
    }

    /// No message is to blame for a file of the table, so the sink is either busy or down.
    pub(super) fn into_fault(self) -> Fault {
        match self {
            Self::Failed(fault) if fault.is_throttling() => fault,
            Self::Failed(fault) => Fault::sink_down(&fault),
            Self::NotFound(_) | Self::Denied(_) => Fault::sink_down(self.to_string()),
        }
    }
}

/// Reads and writes files in local directories and in buckets. Clones share their connections.
#[derive(Clone)]
pub(super) struct Storage {
    buckets: Arc<Buckets>,
}

impl Storage {
    pub(super) fn new(buckets: Buckets) -> Self {
        Self {
            buckets: Arc::new(buckets),
        }
    }

    /// From now on, uses what the catalog has said about the storage.
    pub(super) fn accept(&self, grant: Grant) {
        self.buckets.accept(grant);
    }

    pub(super) async fn get(&self, location: &str) -> Result<Bytes, StorageError> {
        let in_bucket = |store: Arc<dyn ObjectStore>, key: Path| async move {
            store.get(&key).await?.bytes().await
        };
        self.call(location, |path| local::get(&path), in_bucket)
            .await
    }

    /// S3 denies the read of a missing object to a client that may not list the bucket.
    pub(super) async fn get_if_present(
        &self,
        location: &str,
    ) -> Result<Option<Bytes>, StorageError> {
        match self.get(location).await {
            Ok(content) => Ok(Some(content)),
            Err(StorageError::NotFound(_) | StorageError::Denied(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Whether the directory has a file for each of these endings.
    pub(super) async fn has_files(
        &self,
        directory: &str,
        endings: &[&'static str],
    ) -> Result<bool, StorageError> {
        let wanted = endings.to_vec();
        let on_disk = move |path: PathBuf| local::has_files(&path, wanted);
        let in_bucket = |store: Arc<dyn ObjectStore>, key: Path| {
            let mut wanted = endings.to_vec();
            async move {
                let mut objects = store.list(Some(&key));
                while !wanted.is_empty()
                    && let Some(object) = objects.try_next().await?
                {
                    wanted.retain(|ending| !object.location.as_ref().ends_with(ending));
                }
                Ok(wanted.is_empty())
            }
        };
        match self.call(directory, on_disk, in_bucket).await {
            Err(StorageError::NotFound(_)) => Ok(false),
            result => result,
        }
    }

    /// Whether `other` is a different directory than `directory`, and also has the file `name`. A
    /// local directory can have several paths.
    pub(super) async fn has_copy(
        &self,
        name: &str,
        directory: &str,
        other: &str,
    ) -> Result<bool, StorageError> {
        let copy = format!("{other}/{name}");
        let is_same = match (Location::parse(directory)?, Location::parse(other)?) {
            (first, second) if first == second => true,
            (Location::Local(first), Location::Local(second)) => {
                on_blocking_pool(other, move || Ok(local::is_same(&first, &second))).await?
            }
            _ => false,
        };
        // The place for new tables need not be readable.
        Ok(!is_same && self.size(&copy).await.is_ok())
    }

    /// The catalog's settings for this location that jetsink does not apply.
    pub(super) fn ignored_properties(&self, location: &str) -> Vec<String> {
        self.buckets.policy(location).ignored
    }

    pub(super) async fn size(&self, location: &str) -> Result<u64, StorageError> {
        let in_bucket = |store: Arc<dyn ObjectStore>, key: Path| async move {
            store.head(&key).await.map(|object| object.size)
        };
        self.call(location, |path| local::size(&path), in_bucket)
            .await
    }

    /// Exactly these bytes. A file that is too short is an error.
    pub(super) async fn ranges(
        &self,
        location: &str,
        ranges: &[Range<u64>],
    ) -> Result<Vec<Bytes>, StorageError> {
        let wanted = ranges.to_vec();
        let on_disk = move |path: PathBuf| local::ranges(&path, &wanted);
        let in_bucket = |store: Arc<dyn ObjectStore>, key: Path| {
            let wanted = ranges.to_vec();
            async move { buckets::ranges(store, key, wanted).await }
        };
        self.call(location, on_disk, in_bucket).await
    }

    /// Creates or replaces a file in one step. The file is durable when this returns.
    pub(super) async fn put(&self, location: &str, content: Bytes) -> Result<(), StorageError> {
        let for_disk = content.clone();
        let on_disk = move |path: PathBuf| local::put(&path, &for_disk);
        let in_bucket = |store: Arc<dyn ObjectStore>, key: Path| {
            let content = content.clone();
            async move { store.put(&key, content.into()).await.map(drop) }
        };
        match self.call(location, on_disk, in_bucket).await {
            Err(StorageError::NotFound(_)) => Err(StorageError::down(format!(
                "cannot write {location}, since its bucket or directory does not exist; create it"
            ))),
            result => result,
        }
    }

    /// A missing file is no error. Where the catalog forbids deletes, the file stays.
    pub(super) async fn delete(&self, location: &str) -> Result<(), StorageError> {
        if !self.buckets.policy(location).allows_deletes {
            return Ok(());
        }
        let in_bucket =
            |store: Arc<dyn ObjectStore>, key: Path| async move { store.delete(&key).await };
        match self
            .call(location, |path| local::delete(&path), in_bucket)
            .await
        {
            Err(StorageError::NotFound(_)) => Ok(()),
            result => result,
        }
    }

    /// Checks that jetsink can write and read files in this directory. It creates no local
    /// directory.
    pub(super) async fn probe_directory(&self, directory: &str) -> Result<(), StorageError> {
        if let Location::Local(path) = Location::parse(directory)? {
            return on_blocking_pool(directory, move || local::check_access(&path)).await;
        }
        let trial = format!("{}/{TRIAL_OBJECT}", directory.trim_end_matches('/'));
        self.put(&trial, Bytes::new()).await?;
        let read = self.get(&trial).await;
        // Only the upkeep deletes, and the sink works without it.
        let _removed = self.delete(&trial).await;
        match read {
            // Another daemon can remove the object at any time.
            Ok(_) | Err(StorageError::NotFound(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn call<T, Response>(
        &self,
        location: &str,
        on_disk: impl FnOnce(PathBuf) -> Result<T, FileFailure> + Send + 'static,
        in_bucket: impl Fn(Arc<dyn ObjectStore>, Path) -> Response + Send + Sync,
    ) -> Result<T, StorageError>
    where
        T: Send + 'static,
        Response: Future<Output = object_store::Result<T>> + Send,
    {
        let result = match Location::parse(location)? {
            Location::Local(path) => {
                timeout(
                    CALL_TIMEOUT,
                    on_blocking_pool(location, move || on_disk(path)),
                )
                .await
            }
            Location::Object(bucket, key) => {
                let request = self.buckets.request(location, &bucket, &key, in_bucket);
                timeout(CALL_TIMEOUT, request).await
            }
        };
        result.unwrap_or_else(|_| {
            Err(StorageError::down(format!(
                "the storage of {location} did not respond within {CALL_TIMEOUT:?}"
            )))
        })
    }
}

async fn on_blocking_pool<T: Send + 'static>(
    location: &str,
    work: impl FnOnce() -> Result<T, FileFailure> + Send + 'static,
) -> Result<T, StorageError> {
    match tokio::task::spawn_blocking(work).await {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(failure)) if failure.cause.kind() == std::io::ErrorKind::NotFound => {
            Err(StorageError::NotFound(location.to_owned()))
        }
        Ok(Err(failure)) => Err(StorageError::down(failure.detail())),
        Err(_) => Err(StorageError::down(format!(
            "the access to {location} was interrupted"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use jetsink_sinks_kit::tls::TlsFiles;

    use super::*;

    #[tokio::test]
    async fn a_local_file_is_written_whole_and_read_exactly() {
        let directory = tempfile::tempdir().unwrap();
        let settings = StorageSettings::default();
        let storage = Storage::new(Buckets::new(
            &settings,
            &TlsFiles::default(),
            None,
            None,
            None,
        ));
        let table = format!("file://{}/a b/100%", directory.path().display());
        storage.probe_directory(&table).await.unwrap();
        assert!(!directory.path().join("a b").exists());

        let file = format!("{table}/data");
        storage.put(&file, Bytes::from("old")).await.unwrap();
        storage.put(&file, Bytes::from("0123456789")).await.unwrap();
        let names = std::fs::read_dir(directory.path().join("a b/100%")).unwrap();
        assert_eq!(names.count(), 1);
        assert_eq!(storage.get(&file).await.unwrap(), "0123456789");
        assert_eq!(storage.size(&file).await.unwrap(), 10);
        let parts = storage.ranges(&file, &[8..10, 0..1]).await.unwrap();
        assert_eq!(parts, ["89", "0"]);
        let too_far = storage.ranges(&file, &[0..1, 8..u64::MAX]).await;
        assert!(matches!(too_far, Err(StorageError::Failed(_))));

        storage.delete(&file).await.unwrap();
        storage.delete(&file).await.unwrap();
        assert_eq!(storage.get(&file).await, Err(StorageError::NotFound(file)));
    }
}
