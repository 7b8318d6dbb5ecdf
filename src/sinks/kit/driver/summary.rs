//! Counts the results of one call to a sink. The counts are the feedback for the rate limiter, and
//! decide whether the write continues.

use std::time::Duration;

use jetsink_disposition::Fault;
use jetsink_disposition::backpressure::Feedback;

/// The results of one call, counted.
#[derive(Default)]
pub(super) struct CallSummary {
    pub(super) stored: usize,
    refused: usize,
    throttled: usize,
    /// The longest pause that the destination asked for.
    retry_after: Option<Duration>,
    /// The first fault after which a message is neither stored nor refused.
    pub(super) first_failure: Option<Fault>,
}

impl CallSummary {
    /// Counts the result of one message. Throttling counts only if `concerns_rate` says that a
    /// lower rate can help.
    pub(super) fn add(&mut self, result: &Result<(), Fault>, concerns_rate: bool) {
        match result {
            Ok(()) => self.stored += 1,
            Err(Fault::Refused(_)) => self.refused += 1,
            Err(fault) => {
                if concerns_rate {
                    self.throttled += usize::from(fault.is_throttling());
                    self.retry_after = self.retry_after.max(fault.retry_after());
                }
                if self.first_failure.is_none() {
                    self.first_failure = Some(fault.clone());
                }
            }
        }
    }

    /// Returns the feedback for a pipelined call, in which each message counts as a request.
    pub(super) const fn feedback_of_pipeline(&self) -> Feedback {
        Feedback {
            accepted: self.stored + self.refused,
            throttled: self.throttled,
            retry_after: self.retry_after,
            is_batch: false,
        }
    }

    /// Returns the feedback for a call that is one request. `is_batch` says that it has several
    /// messages.
    pub(super) fn feedback_of_request(&self, is_batch: bool) -> Feedback {
        Feedback {
            accepted: (self.stored + self.refused).min(1),
            throttled: self.throttled.min(1),
            retry_after: self.retry_after,
            is_batch,
        }
    }
}
