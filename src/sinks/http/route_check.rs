//! Tells a document that is gone from a gateway that has lost its route: both respond to a DELETE
//! with 404. Only the gateway also stops serving the health check.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use reqwest::{Method, StatusCode};
use tokio::sync::Mutex;

use super::HttpSink;
use crate::delivery::{SinkNotice, SinkNotices};
use crate::disposition::Fault;

#[derive(Default)]
pub(super) struct RouteCheck {
    /// Whether a probe has ever had a 2xx response. Otherwise its 404 proves nothing.
    has_passed: AtomicBool,
    /// Whether a request has had a 2xx response, or the operator knows that none has.
    is_route_settled: AtomicBool,
    pub(super) notices: SinkNotices,
    /// The number of probes that deletes have begun.
    begun: AtomicU64,
    /// The number and the result of the last such probe. The lock allows one probe at a time.
    latest: Mutex<Option<(u64, Result<(), Fault>)>>,
}

impl RouteCheck {
    pub(super) fn note_probe(&self, status: StatusCode) {
        self.has_passed
            .fetch_or(status.is_success(), Ordering::Relaxed);
    }

    pub(super) fn note_response(&self, status: StatusCode) {
        self.is_route_settled
            .fetch_or(status.is_success(), Ordering::Relaxed);
    }

    /// A wrong path or missing credentials give 404 too, and nothing has ruled them out yet.
    fn note_unproven_delete(&self, sequence: u64) {
        if !self.is_route_settled.swap(true, Ordering::Relaxed) {
            let detail = format!(
                "the delete of message {sequence} got status 404 and counts as done, but the endpoint has \
                 not accepted any request since the start. If the URL or the credentials are wrong, the \
                 document still exists: correct them, and send the messages from sequence {sequence} \
                 again with a new durable"
            );
            self.notices.add(SinkNotice::NeedsAttention { detail });
        }
    }
}

impl HttpSink {
    /// Fails unless the 404 that a DELETE has just got can be trusted. All deletes that had their
    /// response before a probe began share that probe.
    pub(super) async fn verify_route(&self, sequence: u64) -> Result<(), Fault> {
        let check = &self.route_check;
        if !check.has_passed.load(Ordering::Relaxed) {
            check.note_unproven_delete(sequence);
            return Ok(());
        }
        let begun_earlier = check.begun.load(Ordering::SeqCst);
        let mut latest = check.latest.lock().await;
        if let Some((number, result)) = &*latest
            && *number > begun_earlier
        {
            return result.clone();
        }
        let number = check.begun.fetch_add(1, Ordering::SeqCst) + 1;
        let probed = self.send_probe(Method::HEAD).await;
        let result = probed.and_then(|exchange| {
            require_route(exchange.map(|exchange| exchange.response.status()))
        });
        *latest = Some((number, result.clone()));
        result
    }
}

/// Judges the response to a probe that has passed before. A gateway whose route is just coming back
/// responds with 502 to 504, or not at all.
fn require_route(status: Option<StatusCode>) -> Result<(), Fault> {
    match status.map(|status| status.as_u16()) {
        None | Some(404 | 502..=504) => Err(Fault::MissingReference {
            detail: "the endpoint responds to DELETE with status 404, but its health check has begun to \
                     fail too, so the document may still exist"
                .into(),
        }),
        Some(_) => Ok(()),
    }
}
