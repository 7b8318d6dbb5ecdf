//! What a failed request means.

use std::error::Error as _;

use crate::disposition::Fault;
use crate::sinks::kit::bucket;
pub(super) use crate::sinks::kit::bucket::{is_archived, is_denied, one_line};
use crate::sinks::kit::disk::FileFailure;

/// Classifies an error of the client.
pub(super) fn fault(error: &object_store::Error) -> Fault {
    match error
        .source()
        .and_then(|cause| cause.downcast_ref::<FileFailure>())
    {
        Some(failure) => failure.fault(),
        None => bucket::fault(error, "sink.object_store.url"),
    }
}
