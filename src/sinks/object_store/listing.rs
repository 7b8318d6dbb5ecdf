//! Lists objects in a way that all S3 servers understand.

use futures_util::stream::BoxStream;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore};

/// Lists the objects below `directory` that sort after `offset`.
///
/// The offset `state` sorts before the prefix `state/`, and so excludes nothing. SeaweedFS responds
/// to such an offset with no objects, or with those of other prefixes, so the offset is left out.
pub(super) fn list_after(
    store: &dyn ObjectStore,
    directory: &Path,
    offset: &Path,
) -> BoxStream<'static, object_store::Result<ObjectMeta>> {
    if offset <= directory {
        store.list(Some(directory))
    } else {
        store.list_with_offset(Some(directory), offset)
    }
}
