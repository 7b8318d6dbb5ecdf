//! Tests what the credentials (the access key) may do in the bucket. The sink can deduplicate only
//! if they may get and list objects.

use futures_util::StreamExt as _;
use jetsink_base::value::Url;
use jetsink_diagnostics::{Code, Finding};
use jetsink_disposition::Fault;
use jetsink_sinks_web::bucket::{is_denied, one_line};
use object_store::{Error, ObjectStore as _, ObjectStoreExt as _, PutPayload};

use super::error::fault;
use super::name::Name;
use super::store::Store;

/// The object with which jetsink tests whether it can write. It stays if the key may not delete.
/// Most tools for tables ignore a name that begins with a dot, and polars ignores an empty object.
const TEST_OBJECT: &str = ".jetsink-trial";
/// A directory that does not exist, so listing it is cheap.
const EMPTY_DIRECTORY: &str = ".jetsink-probe";
/// The objects of one response to a listing.
pub(super) const PAGE_SIZE: usize = 1000;

/// What the key may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// The key may put, get and list objects.
    ReadAndWrite,
    /// The key may not get objects, so jetsink cannot see which messages the bucket has.
    WriteOnly,
}

impl Access {
    /// Writes, reads and removes an object. A bucket with versions keeps each test object, so
    /// jetsink does this only at the start and after a failed upload.
    pub(super) async fn test_access(store: &Store) -> Result<Self, Fault> {
        if let Some(local) = &store.local {
            local.probe().await.map_err(|failure| failure.fault())?;
            return Ok(Self::ReadAndWrite);
        }
        let test_object = store.directory(TEST_OBJECT);
        store.put(&test_object, PutPayload::new()).await?;
        let client = store.client();
        let read = client.get(&test_object).await;
        // jetsink does not need the permission to remove objects.
        let _removed = client.delete(&test_object).await;
        match read {
            // Another daemon can remove the object at any time.
            Ok(_) | Err(Error::NotFound { .. }) => {}
            Err(Error::PermissionDenied { .. }) => return Ok(Self::WriteOnly),
            Err(error) => return Err(fault(&error)),
        }
        match list_empty_directory(store).await {
            Ok(()) => Ok(Self::ReadAndWrite),
            Err(error) if is_denied(&error) => Err(Fault::sink_down(format!(
                "jetsink cannot list objects: {}; check that the credentials may list the bucket",
                one_line(&error)
            ))),
            Err(error) => Err(fault(&error)),
        }
    }

    /// Checks without writing that the store still accepts a key with this access. Passes if the
    /// response does not tell.
    pub(super) async fn probe(self, store: &Store) -> Result<(), Fault> {
        let Err(error) = list_empty_directory(store).await else {
            return Ok(());
        };
        match (self, fault(&error)) {
            (Self::WriteOnly, _) if is_denied(&error) => Ok(()),
            (Self::ReadAndWrite, _) if is_denied(&error) => Err(Fault::sink_down(format!(
                "the store denies the request: {}; check the credentials and this machine's clock. \
                 If the get or list permission was revoked, grant it again, or restart jetsink \
                 with only the put permission to continue without deduplication",
                one_line(&error)
            ))),
            (_, down @ Fault::SinkDown { .. }) => Err(down),
            _ => Ok(()),
        }
    }

    /// Tells the operator which guarantee the bucket gives.
    pub(super) fn finding(self, url: &Url) -> Finding {
        match self {
            Self::ReadAndWrite => Finding::info(
                Code::SinkGuarantee,
                format!(
                    "jetsink can put, get and list objects in {url}, so it stores each message once, unless \
                     several daemons share the durable, and NATS crashes or the durable is reset during an upload"
                ),
            ),
            Self::WriteOnly => Finding::warning(
                Code::SinkGuarantee,
                format!(
                    "jetsink may not get objects from {url}, so it stores each message at least once: \
                     after a crash or a failed upload a message can be stored twice"
                ),
                "to store each message once, grant the get and list permissions, and restart \
                 jetsink",
            ),
        }
    }
}

async fn list_empty_directory(store: &Store) -> Result<(), Error> {
    store
        .client()
        .list(Some(&store.directory(EMPTY_DIRECTORY)))
        .next()
        .await
        .transpose()
        .map(drop)
}

/// Whether jetsink has written nothing below the URL yet, as far as the first thousand objects
/// show.
pub(super) async fn is_new(store: &Store) -> Result<bool, Fault> {
    let mut listed = store.client().list(Some(&store.root)).take(PAGE_SIZE);
    while let Some(object) = listed.next().await {
        let path = object.map_err(|error| fault(&error))?.location;
        if path.filename().and_then(Name::parse).is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}
