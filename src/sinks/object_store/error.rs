//! What a failed request means.

use crate::disposition::Fault;
use crate::sinks::kit::bucket;
pub(super) use crate::sinks::kit::bucket::{is_archived, is_denied, one_line};

/// Classifies an error of the client.
pub(super) fn fault(error: &object_store::Error) -> Fault {
    bucket::fault(error, "sink.object_store.url")
}
