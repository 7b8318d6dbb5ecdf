//! The bucket or the local directory. The client of a bucket lives as long as it works, since it
//! caches the token of a cloud identity.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use jetsink_disposition::Fault;
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::{OpenError, ReadBackError};
use jetsink_sinks_kit::disk::DirectoryHandle;
use jetsink_sinks_kit::disk::walk::cannot_read;
use jetsink_sinks_web::bucket::{Checksums, demands_checksum};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _, PutPayload};
use parking_lot::Mutex;

use super::error::fault;
use super::local::{DirectoryClient, DirectoryWriter};
use super::provider;
use super::settings::ObjectStoreSettings;

pub(super) struct Store {
    pub(super) settings: ObjectStoreSettings,
    /// The directory of the URL.
    pub(super) root: Path,
    /// `None` unless the store is a local directory that is open for writing.
    pub(super) local: Option<Arc<DirectoryWriter>>,
    client: Mutex<Arc<dyn ObjectStore>>,
    /// Whether the store has demanded a checksum header. Other stores reject it, so it is off at
    /// first.
    needs_checksums: AtomicBool,
}

impl Store {
    /// # Errors
    /// A secret cannot be read, or the settings do not fit together.
    pub(super) fn open_bucket(settings: &ObjectStoreSettings) -> Result<Self, String> {
        let settings = settings.with_current_url()?;
        let (client, root) = provider::open(&settings, Checksums::Default)?;
        Ok(Self::new(&settings, root, client))
    }

    /// Creates and locks nothing.
    pub(super) fn open_to_read(settings: &ObjectStoreSettings) -> Result<Self, ReadBackError> {
        let Some(path) = &settings.directory else {
            return Self::open_bucket(settings).map_err(ReadBackError::Refused);
        };
        let base_dir = DirectoryHandle::open_path(path)
            .map_err(|failure| cannot_read(path, &failure.cause))?;
        let client = DirectoryClient {
            base_dir: Arc::new(base_dir),
            writer: None,
        };
        Ok(Self::new(settings, Path::default(), Arc::new(client)))
    }

    pub(super) async fn open_to_write(
        settings: &ObjectStoreSettings,
        source: &Arc<SourceNames>,
    ) -> Result<Self, OpenError> {
        let Some(path) = settings.directory.clone() else {
            return Self::open_bucket(settings).map_err(|error| OpenError::Refused(error.into()));
        };
        let owner = settings.owner(source);
        let source = Arc::clone(source);
        let opened =
            tokio::task::spawn_blocking(move || DirectoryWriter::open(&path, &source, &owner))
                .await;
        let writer = Arc::new(opened.map_err(|error| OpenError::Refused(error.into()))??);
        let client = DirectoryClient {
            base_dir: Arc::clone(writer.base_dir()),
            writer: Some(Arc::clone(&writer)),
        };
        Ok(Self {
            local: Some(writer),
            ..Self::new(settings, Path::default(), Arc::new(client))
        })
    }

    pub(super) fn new(
        settings: &ObjectStoreSettings,
        root: Path,
        client: Arc<dyn ObjectStore>,
    ) -> Self {
        Self {
            settings: settings.clone(),
            root,
            local: None,
            client: Mutex::new(client),
            needs_checksums: AtomicBool::new(false),
        }
    }

    pub(super) fn client(&self) -> Arc<dyn ObjectStore> {
        Arc::clone(&self.client.lock())
    }

    /// Reads keys and certificates again. If that fails, the present client stays.
    pub(super) fn reopen(&self) {
        let needs_checksums = self.needs_checksums.load(Ordering::Relaxed);
        let checksums = if needs_checksums {
            Checksums::Sha256
        } else {
            Checksums::Default
        };
        if let Ok((client, _root)) = provider::open(&self.settings, checksums) {
            *self.client.lock() = client;
        }
    }

    /// The directory with this path below the URL.
    pub(super) fn directory(&self, path: &str) -> Path {
        // The names have no characters that a path cannot have.
        Path::parse(format!("{}/{path}", self.root)).unwrap_or_else(|_| self.root.clone())
    }

    /// Uploads an object.
    pub(super) async fn put(&self, path: &Path, content: PutPayload) -> Result<(), Fault> {
        if let Some(local) = &self.local {
            return local
                .put(path, content)
                .await
                .map_err(|failure| failure.fault());
        }
        let mut result = self.client().put(path, content.clone()).await;
        if result.as_ref().is_err_and(demands_checksum) {
            self.needs_checksums.store(true, Ordering::Relaxed);
            self.reopen();
            result = self.client().put(path, content).await;
        }
        result.map(drop).map_err(|error| fault(&error))
    }
}
