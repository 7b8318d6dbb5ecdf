//! The client of the bucket. It lives as long as it works, since it caches the token of a cloud
//! identity.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _, PutPayload};
use parking_lot::Mutex;

use super::error::fault;
use super::provider;
use super::settings::ObjectStoreSettings;
use crate::disposition::Fault;
use crate::sinks::kit::bucket::{Checksums, demands_checksum};

pub(super) struct Store {
    pub(super) settings: ObjectStoreSettings,
    /// The directory of the URL.
    pub(super) root: Path,
    client: Mutex<Arc<dyn ObjectStore>>,
    /// Whether the store has demanded a checksum header. Other stores reject it, so it is off at
    /// first.
    needs_checksums: AtomicBool,
}

impl Store {
    /// # Errors
    /// A secret cannot be read, or the settings do not fit together.
    pub(super) fn open(settings: &ObjectStoreSettings) -> Result<Self, String> {
        let (client, root) = provider::open(settings, Checksums::Default)?;
        Ok(Self::new(settings, root, client))
    }

    pub(super) fn new(
        settings: &ObjectStoreSettings,
        root: Path,
        client: Arc<dyn ObjectStore>,
    ) -> Self {
        Self {
            settings: settings.clone(),
            root,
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
        let mut result = self.client().put(path, content.clone()).await;
        if result.as_ref().is_err_and(demands_checksum) {
            self.needs_checksums.store(true, Ordering::Relaxed);
            self.reopen();
            result = self.client().put(path, content).await;
        }
        result.map(drop).map_err(|error| fault(&error))
    }
}
