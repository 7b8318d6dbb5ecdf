//! A record whose request is still in flight after its write has ended.

use tokio_util::task::AbortOnDropHandle;

use super::admitted::{Admitted, WriteOutcome};
use super::batch::{FaultContext, Origin};
use crate::disposition::{Destination, Fault, Quote};
use crate::message::envelope::Identity;

/// The result of such a request.
#[derive(Debug)]
pub(crate) struct LateResult {
    pub(crate) result: Result<(), Fault>,
    /// How the destination explains a failure.
    pub(crate) quote: Option<Quote>,
}

/// A record with its pending request. Dropping this value cancels the request.
#[derive(Debug)]
#[must_use = "a delivery that is dropped comes back after the ack wait"]
pub(crate) struct InFlight {
    pub(super) record: Admitted,
    pub(super) destination: Destination,
    pub(super) request: AbortOnDropHandle<LateResult>,
}

impl InFlight {
    pub(crate) const fn identity(&self) -> Identity {
        self.record.identity()
    }

    pub(crate) const fn record(&self) -> &Admitted {
        &self.record
    }

    /// Waits for the response. The request has its own deadline.
    pub(crate) async fn finish(self) -> WriteOutcome {
        let late = match self.request.await.map_err(|error| error.try_into_panic()) {
            Ok(late) => late,
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            Err(Err(_cancelled)) => LateResult {
                result: Err(Fault::transient("the request was cancelled")),
                quote: None,
            },
        };
        let mut outcome = WriteOutcome {
            committed: Vec::new(),
            failed: Vec::new(),
        };
        match late.result {
            Ok(()) => outcome.add_committed(self.record, self.destination),
            Err(fault) => {
                let context = FaultContext {
                    is_individual: true,
                    quote: late.quote,
                    origin: Origin::Response,
                };
                outcome.add_failed(self.record, self.destination, fault, context);
            }
        }
        outcome
    }
}
