//! Stores records without a transaction. Each one counts when the broker has confirmed it.

use std::sync::Arc;

use super::producer::{Lease, Until};
use super::request::{Request, shared_fault};
use crate::disposition::Fault;

pub(super) async fn store(request: &mut Request<'_>, lease: Lease<'_>) -> Result<(), Fault> {
    let (producer, reports) = (lease.producer(), Arc::default());
    request.send(request.pending(), producer, &reports);
    let stored = |position, _offset| request.report_stored(position);
    let mut failures = producer
        .wait_for(&reports, Until::Complete, request.limit, stored)
        .await?;
    request.retain(failures.iter().map(|(position, _)| *position).collect());
    request.leave_out_culprits(&failures)?;
    failures.retain(|(position, _)| request.pending().binary_search(position).is_ok());
    let result = if failures.is_empty() {
        Ok(())
    } else {
        Err(shared_fault(&failures, producer))
    };
    if !matches!(result, Err(Fault::SinkDown { .. })) {
        lease.keep();
    }
    result
}
