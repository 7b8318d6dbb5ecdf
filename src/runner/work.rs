//! The item that the runner's queues and batches hold: a new message, or a checked record that an
//! earlier *round* (an attempt to write a batch) did not store.

use std::time::Duration;

use jetsink_delivery::{Admitted, Received, Settlement};
use jetsink_disposition::RetryHistory;
use jetsink_message::envelope::Envelope;
use tokio::time::Instant;

/// A message on its way to the sink.
#[derive(Debug)]
pub(super) enum Work {
    /// The checks have not seen this message yet.
    New(Received),
    /// The message passed the checks, and an earlier round did not store it.
    /// Boxed, since the queues move far more new messages.
    Again(Box<PendingRetry>),
}

/// A record that waits for its next try.
#[derive(Debug)]
pub(super) struct PendingRetry {
    pub(super) record: Admitted,
    pub(super) history: RetryHistory,
    /// The earliest time of the next try.
    pub(super) due: Instant,
}

impl PendingRetry {
    /// Returns the time at which the record last failed; `None` if it has only failed together with
    /// others.
    pub(super) fn tried_alone_at(&self) -> Option<Instant> {
        let history = &self.history;
        let was_alone = history.max_batch_size == 1 || history.has_failed_alone();
        if !was_alone {
            return None;
        }
        history.last.map(|last| last.at)
    }
}

impl From<PendingRetry> for Work {
    fn from(retry: PendingRetry) -> Self {
        Self::Again(Box::new(retry))
    }
}

impl Work {
    /// Wraps a record that has passed the checks and has never failed.
    pub(super) fn untried(record: Admitted) -> Self {
        Self::from(PendingRetry {
            record,
            history: RetryHistory::default(),
            due: Instant::now(),
        })
    }

    pub(super) const fn envelope(&self) -> &Envelope {
        match self {
            Self::New(received) => received.envelope(),
            Self::Again(retry) => retry.record.envelope(),
        }
    }

    /// The record, if it has been in a round before.
    pub(super) fn as_retry(&self) -> Option<&PendingRetry> {
        match self {
            Self::New(_) => None,
            Self::Again(retry) => Some(retry),
        }
    }

    pub(super) fn as_retry_mut(&mut self) -> Option<&mut PendingRetry> {
        match self {
            Self::New(_) => None,
            Self::Again(retry) => Some(retry),
        }
    }

    /// Returns the record with its history, or `None` for a new message.
    pub(super) fn into_retry(self) -> Option<PendingRetry> {
        match self {
            Self::New(_) => None,
            Self::Again(retry) => Some(*retry),
        }
    }

    /// The largest batch in which the record can be written.
    pub(super) const fn max_batch_size(&self) -> usize {
        match self {
            Self::New(_) => usize::MAX,
            Self::Again(retry) => retry.history.max_batch_size,
        }
    }

    /// Gives the delivery back for redelivery after `delay`.
    pub(super) fn release(self, delay: Option<Duration>) -> Settlement {
        match self {
            Self::New(received) => received.release(delay),
            Self::Again(retry) => retry.record.release(delay),
        }
    }
}
