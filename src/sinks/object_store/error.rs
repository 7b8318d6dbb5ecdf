//! What a failed request means.

use std::error::Error as _;

use jetsink_disposition::Fault;
use jetsink_sinks_kit::disk::FileFailure;
use jetsink_sinks_web::bucket;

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
