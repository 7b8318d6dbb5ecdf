//! What the steps of the rules read, with the schema of the body at each step where it is known.

use super::decode::{MessageType, NotInSchema, PayloadDecoder};
use super::edit::EditStep;
use super::settings::{RuleSettings, TransformSettings};
use super::target::EditTarget;
use crate::message::expression::Outline;
use crate::message::proposal::declared::Declared;
use crate::message::record::{PathStep, ValueType};

/// The body that a Protobuf message gives, after the steps so far.
#[derive(Clone, Debug)]
pub(crate) struct BodySchema {
    message: MessageType,
    /// The way to the part of the message that `payload` has made the body.
    root: Vec<PathStep>,
    /// The top-level fields that `set` has changed.
    assigned: Vec<String>,
    /// Whether `hash` or `mask` has replaced values by text.
    is_redacted: bool,
}

impl BodySchema {
    /// What the schema declares at a path, before `set` and the later steps.
    pub(super) fn declared_at(&self, steps: &[PathStep], depth: usize) -> Option<Declared> {
        self.message
            .declared_at(&[self.root.as_slice(), steps].concat(), depth)
    }

    pub(crate) fn type_at(&self, steps: &[PathStep]) -> Result<ValueType, NotInSchema> {
        if matches!(steps.first(), Some(PathStep::Field(name)) if self.assigned.contains(name)) {
            return Ok(ValueType::Unknown);
        }
        let found = self
            .message
            .type_at(&[self.root.as_slice(), steps].concat())?;
        Ok(if self.is_redacted {
            ValueType::Unknown
        } else {
            found
        })
    }
}

/// One rule, for the search for mistakes.
pub(crate) struct RuleOutline {
    /// The key of each expression, what it reads, and the body that it sees.
    pub(crate) expressions: Vec<(String, Outline, Option<BodySchema>)>,
    /// The key and the path of each value of `hash`, `mask` and `remove` that the schema lacks.
    pub(crate) hidden_outside_schema: Vec<(String, String, NotInSchema)>,
    /// The body that the sink gets.
    pub(crate) result: Option<BodySchema>,
}

impl TransformSettings {
    /// Reads the Protobuf schemas. One that cannot be read counts as unknown: opening the stages
    /// reports it.
    pub(crate) fn outlines(&self) -> Vec<RuleOutline> {
        let rules = self.rules.iter().enumerate();
        rules
            .map(|(index, rule)| outline(&format!("transform.rules[{index}]"), rule))
            .collect()
    }

    /// What `where` reads.
    pub(crate) fn filter_outline(&self) -> Option<Outline> {
        Some(self.filter.as_ref()?.outline())
    }
}

fn outline(key: &str, rule: &RuleSettings) -> RuleOutline {
    let decoder = rule
        .decode
        .as_ref()
        .and_then(|decode| PayloadDecoder::open(decode).ok());
    let message = decoder.and_then(PayloadDecoder::into_message_type);
    let mut schema = message.map(|message| BodySchema {
        message,
        root: Vec::new(),
        assigned: Vec::new(),
        is_redacted: false,
    });
    let mut expressions = Vec::new();
    if let Some(when) = &rule.when {
        expressions.push((format!("{key}.when"), when.outline(), None));
    }
    if let Some(keep) = &rule.keep {
        expressions.push((format!("{key}.keep"), keep.outline(), schema.clone()));
    }
    if let Some(payload) = &rule.payload {
        expressions.push((format!("{key}.payload"), payload.outline(), schema.clone()));
        let root = payload.as_path().and_then(|path| path.payload_steps());
        schema = schema.zip(root).and_then(|(schema, root)| {
            schema.type_at(root).ok()?;
            let root = root.to_vec();
            Some(BodySchema { root, ..schema })
        });
    }
    for assignment in &rule.set {
        let key = format!("{key}.set.{}", assignment.key);
        expressions.push((key, assignment.outline(), schema.clone()));
    }
    if let Some(only) = &rule.only {
        expressions.push((format!("{key}.only"), only.outline(), schema.clone()));
    }
    for header in &rule.set_headers {
        let key = format!("{key}.set_headers.{}", header.name);
        expressions.push((key, header.value.outline(), schema.clone()));
    }
    if let Some(schema) = &mut schema {
        let names = rule
            .set
            .iter()
            .filter_map(|assignment| assignment.names.first());
        schema.assigned = names.cloned().collect();
        schema.is_redacted = rule.redacts_body();
    }
    let hidden_outside_schema = rule.redactions.iter().filter_map(|redaction| {
        let EditTarget::Body(steps) = &redaction.target else {
            return None;
        };
        let missing = schema.as_ref()?.type_at(&exact_steps(steps)).err()?;
        let key = format!("{key}.{}", redaction.method.key());
        Some((key, redaction.path.clone(), missing))
    });
    RuleOutline {
        expressions,
        hidden_outside_schema: hidden_outside_schema.collect(),
        result: schema,
    }
}

/// The steps before the first search. In a schema, every item is like the first.
fn exact_steps(steps: &[EditStep]) -> Vec<PathStep> {
    let exact = steps.iter().map_while(|step| match step {
        EditStep::Field(name) => Some(PathStep::Field(name.clone())),
        EditStep::Item(_) | EditStep::EveryItem => Some(PathStep::Item(0)),
        EditStep::Search(_) => None,
    });
    exact.collect()
}
