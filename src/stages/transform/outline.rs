//! Describes the transform rules for the search for misspelt paths and impossible comparisons.
//!
//! An [`Outline`] lists the field paths and comparisons in one expression. If a rule decodes
//! Protobuf, each outline is paired with the schema of the body that the expression sees, since
//! earlier steps of the rule can change the body.

use jetsink_message::expression::{Expression, Outline};
use jetsink_message::proposal::declared::Declared;
use jetsink_message::record::{PathStep, ValueType};

use super::decode::{MessageType, NotInSchema, PayloadDecoder};
use super::edit::{EditStep, has_same_letters};
use super::settings::{RedactionMethod, RuleSettings, TransformSettings};
use super::target::EditTarget;

/// The schema of a decoded Protobuf body, adjusted for the steps of the rule so far.
#[derive(Clone, Debug)]
pub(crate) struct BodySchema {
    message: MessageType,
    /// The path of the part of the message that the step `payload` has selected as the new body.
    root: Vec<PathStep>,
    /// The top-level fields that `set` has changed.
    assigned: Vec<String>,
    /// Whether `hash` or `mask` has replaced values by text.
    is_redacted: bool,
}

impl BodySchema {
    /// Returns the declared type at a path, with its fields up to `depth` levels deep. Ignores
    /// `set` and the later steps.
    pub(super) fn declared_at(&self, steps: &[PathStep], depth: usize) -> Option<Declared> {
        self.message
            .declared_at(&[self.root.as_slice(), steps].concat(), depth)
    }

    /// Returns the type of the value at a path, or `Unknown` if a step may have changed the type.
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

/// The expressions and schemas of one rule.
pub(crate) struct RuleOutline {
    /// The key of each expression, what it reads, and the body that it sees.
    pub(crate) expressions: Vec<(String, Outline, Option<BodySchema>)>,
    /// The key and the path of each value of `hash`, `mask` and `remove` that the schema lacks.
    pub(crate) hidden_outside_schema: Vec<(String, String, NotInSchema)>,
    /// The body that the sink gets.
    pub(crate) result: Option<BodySchema>,
}

impl TransformSettings {
    /// Reads the Protobuf schemas, and returns the outline of each rule. An unreadable schema
    /// counts as unknown here, because opening the stages reports that error.
    pub(crate) fn outlines(&self) -> Vec<RuleOutline> {
        let rules = self.rules.iter().enumerate();
        rules
            .map(|(index, rule)| outline(&format!("transform.rules[{index}]"), rule))
            .collect()
    }

    /// Whether the value of this header has no effect on a message with this subject, because each
    /// rule that can apply masks or removes it, and no expression reads it.
    pub fn discards_header(&self, subject: &str, name: &str) -> bool {
        let discards = |rule: &RuleSettings| {
            rule.redactions.iter().any(|redaction| {
                redaction.method != RedactionMethod::Hash
                    && matches!(&redaction.target, EditTarget::Header(own) if own.eq_ignore_ascii_case(name))
            })
        };
        let mut rules = self
            .rules
            .iter()
            .filter(|rule| rule.subject.matches(subject));
        // The search ends at a rule that keeps the header, or that takes all remaining messages.
        let last = rules.find(|rule| !discards(rule) || rule.when.is_none());
        last.is_some_and(discards) && !self.reads_header(name)
    }

    /// Whether an expression reads the header.
    pub fn reads_header(&self, name: &str) -> bool {
        let expressions = self.rules.iter().flat_map(RuleSettings::expressions);
        let mut paths = expressions.chain(&self.filter).flat_map(Expression::paths);
        paths.any(|path| path.reads_header(name))
    }

    /// Returns the outline of `transform.where`, if that is set.
    pub fn filter_outline(&self) -> Option<Outline> {
        Some(self.filter.as_ref()?.outline())
    }
}

/// Outlines the rule with the configuration key `key`, in the order in which its steps run.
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
        // The schema stays known only if `payload` is a plain path into the message.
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
        if let Some(nearest) = &missing.nearest
            && (redaction.target.plain_names())
                .any(|name| name != nearest && has_same_letters(name, nearest))
        {
            return None;
        }
        let key = format!("{key}.{}", redaction.method.key());
        Some((key, redaction.path.clone(), missing))
    });
    RuleOutline {
        expressions,
        hidden_outside_schema: hidden_outside_schema.collect(),
        result: schema,
    }
}

/// Returns the part of a path that a schema can check: the steps before the first `..name` or
/// `.~name`. Each array index becomes 0, since all items have the same type.
fn exact_steps(steps: &[EditStep]) -> Vec<PathStep> {
    let exact = steps.iter().map_while(|step| match step {
        EditStep::Field(name) => Some(PathStep::Field(name.clone())),
        EditStep::Item(_) | EditStep::EveryItem => Some(PathStep::Item(0)),
        EditStep::Search(_) => None,
    });
    exact.collect()
}
