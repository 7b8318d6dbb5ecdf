//! Back pressure: how fast jetsink sends requests to a destination, and how many at once
//! (docs/internals/guarantees.md#back-pressure).
//!
//! All writes of a sink share one [`Pacer`], which makes requests wait. `limits` adapts the rate
//! and the concurrency to the responses, and `shares` divides both among the sink's destinations,
//! such as its URLs or topics. This file has [`Pacing`], which the runner passes to the sink with
//! each write.

mod limits;
mod pacer;
mod rate_test;
mod shares;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub use limits::Feedback;
pub use pacer::{Pacer, Permit};
pub use shares::{CallRoute, DeferReason};

use super::{Destination, RetryClass};

/// The conditions under which a sink sends the requests of one write.
#[derive(Debug)]
pub struct Pacing {
    pub pacer: Arc<Pacer>,
    /// The deadline of each request.
    pub request_timeout: Duration,
    /// The time after which the write begins no more requests, and reports the rest as deferred. So
    /// the messages of a slow destination are acknowledged as they are stored. `None`: the caller
    /// cannot continue a write.
    pub slice: Option<Duration>,
    pub isolation: Isolation,
    /// Set by [`Self::use_request_deadlines`].
    has_request_deadlines: AtomicBool,
}

/// The facts and permissions with which a write keeps failing messages from delaying the others.
#[derive(Debug, Default)]
pub struct Isolation {
    /// The retry class of each record of the batch. Empty if all records are new.
    pub retry_classes: Vec<RetryClass>,
    /// Destinations that store nothing. Their responses say nothing about the rate of the sink.
    pub failing: Option<Arc<BTreeSet<Destination>>>,
    /// A request can be held back while later ones are sent.
    pub may_hold_back: bool,
    /// The write can end while slow requests are still in flight.
    pub may_leave_requests: bool,
    /// The write can also end while a whole batch for one destination is in flight. The caller then
    /// keeps the order by holding back that destination's later batches.
    pub may_leave_batches: bool,
    /// The caller keeps the order of each key. So no request is sent while an earlier message of the
    /// write for its destination is not stored.
    pub keeps_key_order: bool,
}

impl Pacing {
    /// Creates the pacing for a write that does not share its limits with other writes.
    pub fn standalone(request_timeout: Duration) -> Self {
        let pacer = Arc::new(Pacer::new(None));
        Self::new(pacer, request_timeout, None, Isolation::default())
    }

    pub const fn new(
        pacer: Arc<Pacer>,
        request_timeout: Duration,
        slice: Option<Duration>,
        isolation: Isolation,
    ) -> Self {
        Self {
            pacer,
            request_timeout,
            slice,
            isolation,
            has_request_deadlines: AtomicBool::new(false),
        }
    }

    /// Declares that the sink gives each request its own deadline, so the write as a whole needs
    /// none.
    pub fn use_request_deadlines(&self) {
        self.has_request_deadlines.store(true, Ordering::Relaxed);
    }

    /// Waits for `deadline`, and returns the text of the timeout error. Never returns if the sink
    /// gives each request its own deadline.
    pub async fn write_deadline(&self, deadline: Duration) -> String {
        tokio::time::sleep(deadline).await;
        if self.has_request_deadlines.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
        format!("the write did not end within {deadline:?}")
    }
}
