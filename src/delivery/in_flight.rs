//! The records of a request that is still in flight after its write has ended.

use jetsink_disposition::{Destination, Fault};
use jetsink_message::envelope::Identity;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::admitted::{Admitted, WriteOutcome};
use super::batch::FaultContext;

/// The result of such a request for one of its records.
#[derive(Debug)]
pub struct LateResult {
    pub result: Result<(), Fault>,
    pub context: FaultContext,
}

/// A pending request with its records. Dropping this value cancels the request.
#[derive(Debug)]
#[must_use = "a delivery that is dropped comes back after the ack wait"]
pub struct InFlight {
    pub(super) records: Vec<Admitted>,
    pub(super) destination: Destination,
    /// When the write began that has sent the request.
    pub write_began: Instant,
    /// Yields a result for each record, in their order.
    pub(super) request: AbortOnDropHandle<Vec<LateResult>>,
}

impl InFlight {
    pub fn identities(&self) -> impl Iterator<Item = Identity> {
        self.records.iter().map(Admitted::identity)
    }

    pub fn records_mut(&mut self) -> impl Iterator<Item = &mut Admitted> {
        self.records.iter_mut()
    }

    /// Waits for the response. The request has its own deadline.
    pub async fn finish(self) -> WriteOutcome {
        let mut results = match self.request.await.map_err(|error| error.try_into_panic()) {
            Ok(results) => results.into_iter(),
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            Err(Err(_cancelled)) => Vec::new().into_iter(),
        };
        let mut outcome = WriteOutcome {
            committed: Vec::new(),
            failed: Vec::new(),
        };
        for record in self.records {
            let late = results.next().unwrap_or_else(|| LateResult {
                result: Err(Fault::transient("the request was cancelled")),
                context: FaultContext::default(),
            });
            match late.result {
                Ok(()) => outcome.add_committed(record, self.destination),
                Err(fault) => outcome.add_failed(record, self.destination, fault, late.context),
            }
        }
        outcome
    }
}
