//! Turns the failure of a step into a rejection that names the rule and the step.

use std::fmt::Display;

use jetsink_base::position::Position;
use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
use jetsink_delivery::Rejection;
use jetsink_message::expression::Failure;
use jetsink_message::record::Record;

use super::RuleRun;
use crate::transform::edit::EditError;

impl RuleRun<'_> {
    /// Returns the rejection for a step whose expression could not be evaluated.
    pub(super) fn step_rejection(
        &self,
        step: impl Display,
        failure: &Failure,
        record: &Record,
    ) -> Box<Rejection> {
        expression_rejection(format_args!("{}.{step}", self.rule.key), failure, record)
    }

    /// Returns the rejection for a `when` that could not be evaluated, with advice for a missing
    /// field.
    pub(super) fn condition_rejection(&self, failure: &Failure, record: &Record) -> Box<Rejection> {
        let mut rejection = self.step_rejection("when", failure, record);
        if let Failure::Missing(path) = failure {
            rejection.detail += &format!("; if it is optional, write coalesce({path}, DEFAULT)");
        }
        rejection
    }

    /// Returns the rejection for a step that met a value of the wrong type, or made the body too
    /// large.
    pub(super) fn edit_rejection(&self, step: impl Display, error: EditError) -> Box<Rejection> {
        match error {
            EditError::Mismatch { .. } => self.rejection(step, ReasonCode::PathMismatch, error),
            EditError::TooLarge => {
                let limit = self.context.max_payload_bytes;
                let why =
                    format!("the new payload exceeds size_policy.max_payload_bytes ({limit})");
                self.rejection(step, ReasonCode::PayloadTooLarge, why)
            }
        }
    }

    pub(super) fn rejection(
        &self,
        step: impl Display,
        reason: ReasonCode,
        why: impl Display,
    ) -> Box<Rejection> {
        rejection(format_args!("{}.{step}", self.rule.key), reason, why)
    }
}

/// The rejection of a message for which the expression of the setting `key` has failed.
pub(in crate::transform) fn expression_rejection(
    key: impl Display,
    failure: &Failure,
    record: &Record,
) -> Box<Rejection> {
    if *failure == Failure::NotJson {
        let why = record.json_body().why_not_json();
        return rejection(key, ReasonCode::PayloadNotJson, format!("{failure}: {why}"))
            .at(record.json_body().fault_position());
    }
    let rejection = rejection(key, ReasonCode::ExpressionFailed, failure);
    if let Failure::Missing(path) = failure {
        return rejection.at(Position::Path(path.clone()));
    }
    rejection
}

fn rejection(key: impl Display, reason: ReasonCode, why: impl Display) -> Box<Rejection> {
    Box::new(Rejection {
        stage: Stage::Transform,
        reason,
        error_type: ErrorType::Transform,
        detail: format!("{key}: {why}"),
        quote: None,
        position: None,
    })
}
