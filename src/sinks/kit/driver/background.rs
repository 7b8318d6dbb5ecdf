//! Lets a slow request of a sink continue in the background after the write of its batch has ended.
//!
//! The request still counts against the sink's concurrency, but no longer delays its batch: the
//! other messages are acknowledged, and the next batch begins.

use std::ops::Range;
use std::time::Duration;

use jetsink_delivery::LateResult;
use jetsink_disposition::Fault;
use jetsink_disposition::backpressure::Permit;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::call::{CallResults, Continuation};
use super::summary::CallSummary;

/// A request with one message moves to the background after this time, unless order must be kept.
pub(super) const SINGLE_RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// Any other request can move to the background after this time, so that other destinations
/// continue.
pub(super) const BATCH_RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Lets a request continue as a task, until its timeout. The task returns the `permit` to the rate
/// limiter, and yields a result for each of the positions.
pub(super) fn continue_in_background(
    continuation: Continuation,
    positions: Range<usize>,
    permit: Permit,
    started_at: Instant,
    request_timeout: Duration,
) -> AbortOnDropHandle<Vec<LateResult>> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        let response = timeout_at(started_at + request_timeout, continuation).await;
        let has_response = response.is_ok();
        let (results, shared_result) = match response {
            Ok((call, shared_result)) => (call.into_results(), shared_result),
            Err(_elapsed) => (CallResults::default(), Err(timed_out(request_timeout))),
        };
        let mut summary = CallSummary::default();
        let mut late_results = Vec::new();
        for (result, context) in results.for_each_position(positions, shared_result) {
            summary.add(&result, true);
            late_results.push(LateResult { result, context });
        }
        if has_response {
            permit.finish(summary.feedback_of_request(late_results.len() > 1));
        }
        late_results
    }))
}

/// Returns the fault of a request without a response.
pub(super) fn timed_out(request_timeout: Duration) -> Fault {
    Fault::transient(format!(
        "the write did not end within {request_timeout:?}; its outcome is unknown"
    ))
}
