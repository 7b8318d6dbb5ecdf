//! Tries what the key may do in the bucket. The guarantee of the sink follows from that.

use futures_util::StreamExt as _;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt as _};

use super::name::Name;
use super::provider::fault;
use crate::disposition::Fault;
use crate::preflight::{Code, Finding};
use crate::setting::Url;

/// The object with which jetsink tries whether it can write. Tools for tables ignore names that begin with a dot.
const TRIAL: &str = ".jetsink-trial";

/// What the key may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// The key may put, get and list objects.
    ReadAndWrite,
    /// The key may not get objects, so jetsink cannot see which messages the bucket has.
    WriteOnly,
}

impl Access {
    /// Writes, reads and removes an object below `root`.
    pub(super) async fn try_out(store: &dyn ObjectStore, root: &Path) -> Result<Self, Fault> {
        let trial = root.clone().join(TRIAL);
        store.put(&trial, TRIAL.into()).await.map_err(|error| fault(&error))?;
        let read = store.get(&trial).await;
        // jetsink does not need the permission to remove objects.
        let _removed = store.delete(&trial).await;
        match read {
            // Another daemon can remove the object at any time.
            Ok(_) | Err(Error::NotFound { .. }) => {}
            Err(Error::PermissionDenied { .. }) => return Ok(Self::WriteOnly),
            Err(error) => return Err(fault(&error)),
        }
        // The client gives a denied list the same type of error as an outage. So both stop the sink.
        if let Some(Err(error)) = store.list(Some(root)).next().await {
            return Err(Fault::sink_down(format!(
                "jetsink cannot list objects: {}; check that the key may list the bucket",
                fault(&error).detail()
            )));
        }
        Ok(Self::ReadAndWrite)
    }

    /// Tells the operator which guarantee the bucket gives.
    pub(super) fn finding(self, url: &Url) -> Finding {
        match self {
            Self::ReadAndWrite => Finding::info(
                Code::SinkGuarantee,
                format!("jetsink can put, get and list objects in {url}, so it stores each message once"),
            ),
            Self::WriteOnly => Finding::warning(
                Code::SinkGuarantee,
                format!(
                    "jetsink may not get objects from {url}, so it stores each message at least once: \
                     after a crash or a failed upload a message can be there twice"
                ),
                "to store each message once, let the key get and list objects, and restart jetsink",
            ),
        }
    }
}

/// Whether jetsink has written nothing below `root` yet, as far as the first thousand objects show.
pub(super) async fn is_new(store: &dyn ObjectStore, root: &Path) -> Result<bool, Fault> {
    let mut listed = store.list(Some(root)).take(1000);
    while let Some(object) = listed.next().await {
        let path = object.map_err(|error| fault(&error))?.location;
        if path.filename().and_then(Name::parse).is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}
