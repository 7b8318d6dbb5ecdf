//! Makes the dead letter that a [`Verdict`] permits, or that the operator asks for.
//!
//! A write that seemed to fail may have stored its record, so the sink is asked first where that is
//! possible.

use std::sync::Arc;

use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
use jetsink_delivery::{Admitted, Committed, LookupResult, Rejected, Rejection};
use jetsink_disposition::{Fault, Ground, Refusal, RetryHistory, Verdict};
use tracing::warn;

use super::wait_report::parent_setting;
use crate::context::RunnerContext;
use crate::dead_letters::{Parking, RejectionEvent};
use crate::writer::SinkWriter;

/// Rejects the records that jetsink gives up on, each with its reason code.
pub(crate) struct Verdicts {
    writer: Arc<SinkWriter>,
    parking: Arc<Parking>,
    context: Arc<RunnerContext>,
}

/// What has become of a record with a verdict.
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

    /// Returns the error with which the record waits.
    pub(crate) fn last_error(&self, record: &Admitted) -> Arc<str> {
        let unacked = &self.context.unacked;
        let error = unacked.with_waiting(|waiting| waiting.error_of(&record.identity()));
        error.unwrap_or_default()
    }

    /// As [`last_error`](Self::last_error), and takes the record off the list of waiting messages.
    pub(crate) fn take_error(&self, record: &Admitted) -> Arc<str> {
        let error = self.last_error(record);
        let unacked = &self.context.unacked;
        unacked.with_waiting(|waiting| waiting.remove(&record.identity()));
        error
    }

    /// Rejects a record that the sink has not refused, unless the sink has it.
    pub(crate) async fn carry_out(
        &self,
        record: Admitted,
        verdict: Verdict,
        history: &RetryHistory,
        error: &str,
    ) -> Exhaustion {
        let attempts = match verdict.ground() {
            // A destination that fails would not respond to the question.
            Ground::Destination | Ground::Busy => {
                self.destination_failed(record, verdict, error);
                return Exhaustion::Rejected;
            }
            Ground::Attempts => {
                let limit = history.limited_attempts;
                format!("the attempts reached delivery.retry.limit = {limit}")
            }
            Ground::Message
            | Ground::Orphan
            | Ground::BlockedKey
            | Ground::Refused
            | Ground::RefusedRun
            | Ground::MissingParent => {
                let counted = history.evidence.counted();
                format!("{counted} attempts failed while the sink worked for others")
            }
        };
        let record = match self.writer.recall(record).await {
            LookupResult::Stored(committed) => return Exhaustion::Stored(committed),
            LookupResult::NoResponse(record) => return Exhaustion::Undecided(record),
            LookupResult::Absent(record) => record,
        };
        let detail = format!("{attempts}; the last: {error}");
        let rejected = reject(record, ReasonCode::AttemptsExhausted, detail);
        self.parking
            .log_and_reject(RejectionEvent::Exhausted, rejected);
        Exhaustion::Rejected
    }

    /// Rejects a record that is refused or lacks its parent. `is_overtaken`: the sink may have
    /// stored a newer message of its key.
    pub(crate) fn refuse(
        &self,
        record: Admitted,
        _verdict: Verdict,
        fault: Fault,
        is_overtaken: bool,
    ) {
        let refusal = if let Fault::Refused(refusal) | Fault::RefusedSomewhere(refusal) = fault {
            refusal
        } else {
            let setting = parent_setting(self.context.settings.strict);
            Refusal::by_sink(format!("{}; {setting} has ended the wait", fault.detail()))
        };
        let rejected = record.refuse(refusal);
        if is_overtaken {
            self.parking
                .reject_overtaken(RejectionEvent::Refused, rejected);
        } else {
            self.parking
                .log_and_reject(RejectionEvent::Refused, rejected);
        }
    }

    /// Rejects a record that failed just before a newer message was stored, with the sequence
    /// `stored`. Returns the proof if the record needs no dead letter.
    pub(crate) async fn bypass(
        &self,
        record: Admitted,
        verdict: Verdict,
        fault: Fault,
        stored: u64,
    ) -> Option<Committed> {
        if fault.is_refusal() {
            let is_overtaken = true;
            self.refuse(record, verdict, fault, is_overtaken);
            return None;
        }
        let record = match record.accept_absence() {
            Ok(committed) => return Some(committed),
            Err(record) => match self.writer.recall(*record).await {
                LookupResult::Stored(committed) => return Some(committed),
                // The record cannot wait, since it must not be written after the newer message.
                LookupResult::Absent(record) | LookupResult::NoResponse(record) => record,
            },
        };
        let detail = format!(
            "it failed just before the sink stored message {stored}, which had waited behind it; the last error: {}",
            fault.detail()
        );
        let rejected = reject(record, ReasonCode::AttemptsExhausted, detail);
        self.parking
            .reject_overtaken(RejectionEvent::Exhausted, rejected);
        None
    }

    /// Rejects a record with the given error of its destination. The record may never have been
    /// sent.
    pub(crate) fn destination_failed(&self, record: Admitted, _verdict: Verdict, error: &str) {
        let detail = format!(
            "its destination kept failing for longer than delivery.give_up_after; the last error: {error}"
        );
        let rejected = reject(record, ReasonCode::DestinationFailed, detail);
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
            .reject(reject(record, ReasonCode::Abandoned, detail));
        None
    }
}

fn reject(record: Admitted, reason: ReasonCode, detail: String) -> Rejected {
    record.reject(Rejection {
        stage: Stage::Delivery,
        reason,
        error_type: ErrorType::AttemptsExhausted,
        detail,
        quote: None,
        position: None,
    })
}
