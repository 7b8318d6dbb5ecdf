//! A request whose response the write need not wait for.
//!
//! A slow request then holds its own slot, and not its batch: the other messages are settled, and
//! the next batch begins.

use std::time::Duration;

use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::call::{Call, Exchange};
use super::summary::Summary;
use crate::delivery::LateResult;
use crate::disposition::Fault;
use crate::disposition::backpressure::Permit;

/// How long a write waits for such a response.
const WAIT_IN_WRITE: Duration = Duration::from_millis(500);

/// The response, if it comes before the write leaves the request alone.
pub(super) async fn early_response(
    exchange: &mut Exchange,
) -> Option<(Call<'static>, Result<(), Fault>)> {
    timeout(WAIT_IN_WRITE, exchange).await.ok()
}

/// Lets a request for one message continue as a task, until `limit` after it `began`.
pub(super) fn continue_alone(
    exchange: Exchange,
    permit: Permit,
    began: Instant,
    limit: Duration,
) -> AbortOnDropHandle<LateResult> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        let Ok((call, shared)) = timeout_at(began + limit, exchange).await else {
            return LateResult {
                result: Err(timed_out(limit)),
                quote: None,
            };
        };
        let mut results = call.into_results();
        let result = results.individual.pop().map_or(shared, |(_, own)| own);
        let mut summary = Summary::default();
        summary.add(&result, true);
        permit.finish(summary.feedback_of_request(false));
        LateResult {
            result,
            quote: results.quotes.pop_first().map(|(_, quote)| quote),
        }
    }))
}

/// The fault of a request without a response.
pub(super) fn timed_out(limit: Duration) -> Fault {
    Fault::transient(format!(
        "the write did not end within {limit:?}; its outcome is unknown"
    ))
}
