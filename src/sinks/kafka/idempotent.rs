//! Stores records without a transaction. Each one counts when the broker has confirmed it.

use std::sync::Arc;

use super::producer::{Producer, Until};
use super::request::{Request, shared_fault};
use crate::disposition::Fault;

pub(super) async fn store(request: &mut Request<'_>, producer: &Producer) -> Result<(), Fault> {
    let reports = Arc::default();
    request.send(request.pending(), producer, &reports);
    let stored = |position, _offset| request.report_stored(position);
    let mut failures = request
        .wait_for(producer, &reports, Until::Complete, stored)
        .await?;
    request.retain(failures.iter().map(|(position, _)| *position).collect());
    request.leave_out_culprits(&failures)?;
    failures.retain(|(position, _)| request.pending().binary_search(position).is_ok());
    if failures.is_empty() {
        Ok(())
    } else {
        Err(shared_fault(&failures, producer))
    }
}
