//! Gives up on records that the sink has neither stored nor refused.
//!
//! Such a record becomes a dead letter when its attempts are exhausted, its destination has failed
//! for too long, or the operator asks for it. A write that seemed to fail may have stored the
//! record, so the sink is asked first where that is possible.

use std::sync::Arc;

use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
use jetsink_delivery::{Admitted, Committed, LookupResult, Rejection};
use jetsink_disposition::RetryHistory;
use tracing::warn;

use crate::context::RunnerContext;
use crate::dead_letters::{Parking, RejectionEvent};
use crate::writer::SinkWriter;

/// Rejects the records that jetsink gives up on, each with its reason code.
pub(crate) struct Verdicts {
    writer: Arc<SinkWriter>,
    parking: Arc<Parking>,
    context: Arc<RunnerContext>,
}

/// What has become of a record whose attempts are exhausted.
pub(crate) enum Exhaustion {
    Rejected,
    /// The sink has the record, although its writes seemed to fail.
    Stored(Committed),
    /// The sink did not say whether it has the record, so the record keeps waiting.
    Undecided(Admitted),
}

impl Verdicts {
    pub(crate) fn new(
        writer: &Arc<SinkWriter>,
        parking: &Arc<Parking>,
        context: &Arc<RunnerContext>,
    ) -> Self {
        Self {
            writer: Arc::clone(writer),
            parking: Arc::clone(parking),
            context: Arc::clone(context),
        }
    }

    /// Takes the record off the list of waiting messages, and returns its last error.
    pub(crate) fn take_error(&self, record: &Admitted) -> Arc<str> {
        let identity = record.identity();
        self.context.unacked.with_waiting(|waiting| {
            let error = waiting.error_of(&identity).unwrap_or_default();
            waiting.remove(&identity);
            error
        })
    }

    /// Rejects a record whose attempts are exhausted, unless the sink has it.
    pub(crate) async fn exhaust(
        &self,
        record: Admitted,
        history: &RetryHistory,
        error: &str,
    ) -> Exhaustion {
        let record = match self.writer.recall(record).await {
            LookupResult::Stored(committed) => return Exhaustion::Stored(committed),
            LookupResult::NoResponse(record) => return Exhaustion::Undecided(record),
            LookupResult::Absent(record) => record,
        };
        let detail = match self.context.settings.retry.limit {
            Some(limit) if history.limited_attempts >= limit => {
                format!("the attempts reached delivery.retry.limit = {limit}; the last: {error}")
            }
            Some(_) | None => format!(
                "{} attempts failed while the sink worked for others; the last: {error}",
                history.evidence.counted()
            ),
        };
        let rejected = record.reject(rejection(ReasonCode::AttemptsExhausted, detail));
        self.parking
            .log_and_reject(RejectionEvent::Exhausted, rejected);
        Exhaustion::Rejected
    }

    /// Rejects a record that failed just before a newer message of its key was stored, with the
    /// sequence `stored`. Returns the proof if the record needs no dead letter.
    pub(crate) async fn bypass(
        &self,
        record: Admitted,
        error: &str,
        stored: u64,
    ) -> Option<Committed> {
        let record = match record.accept_absence() {
            Ok(committed) => return Some(committed),
            Err(record) => match self.writer.recall(*record).await {
                LookupResult::Stored(committed) => return Some(committed),
                // The record cannot wait, since it must not be written after the newer message.
                LookupResult::Absent(record) | LookupResult::NoResponse(record) => record,
            },
        };
        let detail = format!(
            "it failed just before the sink stored message {stored} of the same key; the last error: {error}"
        );
        let rejected = record.reject(rejection(ReasonCode::AttemptsExhausted, detail));
        self.parking
            .reject_overtaken(RejectionEvent::Exhausted, rejected);
        None
    }

    /// Rejects a record whose wait for its destination has ended. The sink is not asked whether it
    /// has the record, since a destination that fails would not respond.
    pub(crate) fn destination_failed(&self, record: Admitted) {
        let error = self.take_error(&record);
        self.destination_failed_with(record, &error);
    }

    /// Rejects a record with the given error of its destination. The record may never have been
    /// sent.
    pub(crate) fn destination_failed_with(&self, record: Admitted, error: &str) {
        let detail = format!(
            "its destination kept failing for longer than delivery.give_up_after; the last error: {error}"
        );
        let rejected = record.reject(rejection(ReasonCode::DestinationFailed, detail));
        self.parking
            .log_and_reject(RejectionEvent::Rejected, rejected);
    }

    /// Gives up on a record that the operator has listed in `delivery.dead_letter_sequences`.
    /// Returns the proof if the sink has the record after all.
    pub(crate) async fn abandon(&self, record: Admitted) -> Option<Committed> {
        let record = match self.writer.recall(record).await {
            LookupResult::Stored(committed) => return Some(committed),
            // The operator has decided. At worst the message is in the sink too.
            LookupResult::Absent(record) | LookupResult::NoResponse(record) => record,
        };
        let error = self.take_error(&record);
        warn!(
            stream_sequence = record.identity().sequence,
            subject = record.envelope().subject,
            error = &*error,
            "the message is listed in delivery.dead_letter_sequences, so it needs a dead letter"
        );
        let detail = format!("listed in delivery.dead_letter_sequences; the last error: {error}");
        self.parking
            .reject(record.reject(rejection(ReasonCode::Abandoned, detail)));
        None
    }
}

const fn rejection(reason: ReasonCode, detail: String) -> Rejection {
    Rejection {
        stage: Stage::Delivery,
        reason,
        error_type: ErrorType::AttemptsExhausted,
        detail,
        quote: None,
        position: None,
    }
}
