//! Supports the rules that turn a message into a *delete*, which removes the sink's row with the
//! message's key. `decode = "debezium"` does so for Debezium's delete events, and
//! `otherwise = "delete"` for messages whose `keep` condition is false.
//!
//! This file also finds the conditions that can leave an *outdated row*: if a message is stored and
//! a later message with the same key is skipped, the sink keeps the older values.

use bytes::Bytes;
use jetsink_base::subject::SubjectPattern;
use jetsink_message::envelope::Envelope;
use jetsink_message::expression::{Expression, Operand};
use jetsink_message::record::Record;
use schemars::JsonSchema;
use serde::Deserialize;

use super::decode::DecodeSettings;
use super::rule::expects_deletes;
use super::settings::{FieldAssignment, RuleSettings, TransformSettings};

/// The header with the `op` of a Debezium event, for expressions and for sinks without a key.
const OPERATION_HEADER: &str = "Debezium-Operation";

/// What happens to a message for which `keep` is false.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum Otherwise {
    /// It is skipped, and an older message of its key stays in the sink.
    Skip,
    /// It deletes the row or document of its key.
    Delete,
}

/// Returns a copy of the message whose [`OPERATION_HEADER`] is `operation`.
pub(super) fn with_operation(envelope: &Envelope, operation: &'static str) -> Record {
    let mut envelope = envelope.clone();
    while envelope.headers.remove_last(OPERATION_HEADER).is_some() {}
    envelope.headers.append(OPERATION_HEADER, operation);
    Record::new(envelope)
}

/// Returns whether a delete passes `condition`. A Debezium delete usually has only the key, and
/// made-up values in the other fields. So the delete is skipped only if the condition is false
/// whatever the payload is.
pub(super) fn keeps_delete(condition: &Expression, delete: &Envelope) -> bool {
    let is_whole_body = |operand: &Operand| matches!(operand, Operand::Message(path) if path.reads_body() && !path.is_within_payload());
    let mut reads = condition.outline().reads.into_iter();
    // The dummy payload below makes each read of a field fail, but not a read of the whole text.
    if reads.any(|read| is_whole_body(&read.operand)) {
        return true;
    }
    let without_row = Record::new(Envelope {
        payload: Bytes::from_static(b"not JSON"),
        ..delete.clone()
    });
    condition.holds(&without_row).unwrap_or(true)
}

impl RuleSettings {
    pub(super) fn decodes_debezium(&self) -> bool {
        self.decode
            .as_ref()
            .is_some_and(DecodeSettings::is_debezium)
    }

    /// Whether a step after `decode` computes with this top-level field, or writes into it. A plain
    /// copy to another field does neither.
    pub(super) fn needs_value_of(&self, field: &str) -> bool {
        let assignments = self
            .set
            .iter()
            .filter(|assignment| assignment.as_copy().is_none());
        let is_target = |assignment: &FieldAssignment| {
            assignment.names.first().is_some_and(|name| name == field)
        };
        let values = assignments.clone().map(|assignment| &assignment.value);
        let headers = self.set_headers.iter().map(|header| &header.value);
        let mut expressions = self.keep.iter().chain(values).chain(headers);
        assignments.clone().any(is_target)
            || expressions.any(|expression| depends_on_field(expression, field))
    }
}

pub(super) fn depends_on_field(expression: &Expression, field: &str) -> bool {
    expression.paths().any(|path| path.depends_on_field(field))
}

/// Whether the condition can hold for a message of a key, and not for a later message of that key.
fn can_change(condition: &Expression) -> bool {
    let varies = |operand: &Operand| match operand {
        Operand::Message(path) => !path.follows_from_subject(),
        Operand::Item(_) => true,
    };
    // The usual way to skip tombstones, which repeat a delete.
    let skips_tombstones = condition.to_string().trim() == r#"payload != """#;
    let reads = condition.outline().reads;
    !skips_tombstones && reads.iter().any(|read| varies(&read.operand))
}

impl TransformSettings {
    /// Whether a rule can mark a message as the delete of its key.
    pub fn makes_deletes(&self) -> bool {
        self.rules.iter().any(RuleSettings::decodes_debezium)
            || self.rules_deleting_skipped().next().is_some()
    }

    /// Whether a rule can give the delete of a key-value bucket a payload, and so a key.
    pub fn gives_deletes_a_payload(&self) -> bool {
        let mut payloads = self.rules.iter().filter_map(|rule| rule.payload.as_ref());
        payloads.any(expects_deletes)
    }

    /// The indexes of the rules with `otherwise = "delete"`.
    pub fn rules_deleting_skipped(&self) -> impl Iterator<Item = usize> {
        self.indexes_of(|rule| rule.otherwise == Some(Otherwise::Delete))
    }

    /// Returns the indexes of the rules whose `keep` can leave an outdated row, and that do not set
    /// `otherwise`.
    pub fn rules_leaving_old_rows(&self) -> impl Iterator<Item = usize> {
        self.indexes_of(|rule| {
            rule.otherwise.is_none() && rule.keep.as_ref().is_some_and(can_change)
        })
    }

    /// Whether a row can outlast newer messages of its key, on purpose or not.
    pub fn can_leave_old_rows(&self) -> bool {
        let skips_updates = |rule: &RuleSettings| {
            rule.otherwise != Some(Otherwise::Delete) && rule.keep.as_ref().is_some_and(can_change)
        };
        self.filter_leaves_old_rows() || self.rules.iter().any(skips_updates)
    }

    /// Whether `where` can leave an outdated row.
    pub fn filter_leaves_old_rows(&self) -> bool {
        self.filter.as_ref().is_some_and(can_change)
    }

    /// The subjects of the rules that decode Debezium's events, and do not skip them all.
    pub fn debezium_subjects(&self) -> impl Iterator<Item = &SubjectPattern> {
        let rules = self.rules.iter();
        let rules = rules.filter(|rule| rule.decodes_debezium() && !rule.skips_all());
        rules.map(|rule| &rule.subject)
    }

    fn indexes_of(&self, test: fn(&RuleSettings) -> bool) -> impl Iterator<Item = usize> {
        let rules = self.rules.iter().enumerate();
        rules.filter_map(move |(index, rule)| test(rule).then_some(index))
    }
}
