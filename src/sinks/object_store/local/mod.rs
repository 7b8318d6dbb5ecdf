//! A local directory in place of a bucket (docs/guides/object-storage.md#a-local-directory).
//!
//! As with the file sink, the directory belongs to one pipeline, and one process holds its lock.
//! The library's local store is not used, because query engines see its unfinished files.
//!
//! | file | what it does |
//! |---|---|
//! | `writer` | creates files that are whole and synced, and probes the disk |
//! | `listing` | finds the files |
//! | `client` | lets the rest of the sink list and read the files like objects |

mod client;
mod listing;
mod writer;

use std::io;
use std::path::Path;
use std::sync::Arc;

use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure, with_parents};

pub(super) use self::client::DirectoryClient;
pub(super) use self::writer::DirectoryWriter;

/// Runs `work` on the blocking pool. It finishes even if the caller stops waiting.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, FileFailure> + Send + 'static,
) -> Result<T, FileFailure> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|cause| {
        FileFailure::new("use", Path::new("the directory"), io::Error::other(cause))
    })?
}

/// Makes the names in a partition survive a power cut. Its parents are always synced too, because
/// the process that created them may have been killed before it synced them.
fn sync_names(base_dir: &Arc<DirectoryHandle>, partition: &str) -> Result<(), FileFailure> {
    with_parents(partition).try_for_each(|path| base_dir.partition(path)?.sync())?;
    base_dir.check_not_moved()
}

/// Splits the path of an object into its partition and its file name.
fn split(object: &object_store::path::Path) -> (&str, &str) {
    let path: &str = object.as_ref();
    path.rsplit_once('/').unwrap_or(("", path))
}
