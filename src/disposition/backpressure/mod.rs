//! Back pressure: how fast jetsink sends requests to a destination, and how many at once
//! (docs/internals/guarantees.md#back-pressure).

mod limits;
mod pacer;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub(crate) use limits::Feedback;
pub(crate) use pacer::Pacer;

/// The conditions under which a sink sends the requests of one write.
#[derive(Debug)]
pub(crate) struct Pacing {
    pub(crate) pacer: Arc<Pacer>,
    /// The deadline of each request.
    pub(crate) request_timeout: Duration,
    /// After this time the write begins no more requests, and reports the rest as deferred. So the messages of a slow
    /// destination are acknowledged as they are stored. `None`: the caller cannot continue a write.
    pub(crate) slice: Option<Duration>,
    /// Whether a throttled request slows the whole sink down. It must not if the messages are throttled while others pass.
    pub(crate) adapts: bool,
    has_request_deadlines: AtomicBool,
}

impl Pacing {
    /// For a write that shares its limits with no other.
    pub(crate) fn standalone(request_timeout: Duration) -> Self {
        Self::new(Arc::new(Pacer::new(None)), request_timeout, None, true)
    }

    pub(crate) const fn new(
        pacer: Arc<Pacer>,
        request_timeout: Duration,
        slice: Option<Duration>,
        adapts: bool,
    ) -> Self {
        Self {
            pacer,
            request_timeout,
            slice,
            adapts,
            has_request_deadlines: AtomicBool::new(false),
        }
    }

    /// Declares that the sink gives each request its own deadline, so the write as a whole needs none.
    pub(crate) fn use_request_deadlines(&self) {
        self.has_request_deadlines.store(true, Ordering::Relaxed);
    }

    /// Ends with a reason after `deadline`, unless the sink has deadlines for its requests.
    pub(crate) async fn write_deadline(&self, deadline: Duration) -> String {
        tokio::time::sleep(deadline).await;
        if self.has_request_deadlines.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
        format!("the write did not end within {deadline:?}")
    }
}
