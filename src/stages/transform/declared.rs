//! Works out which fields of a Protobuf schema reach the sink, and with which types, after a rule
//! has set, removed and masked fields. `jetsink columns` proposes table columns from the result.

use jetsink_base::subject::SubjectPattern;
use jetsink_base::value::DataType;
use jetsink_message::proposal::declared::Declared;
use jetsink_message::record::PathStep;

use super::edit::EditStep;
use super::settings::{RedactionMethod, RuleSettings, TransformSettings};
use super::target::EditTarget;

impl TransformSettings {
    /// Reads the Protobuf schemas, and returns the type at `path` of the stored payload, with its
    /// fields up to `depth` levels deep. The result has an entry for each rule that overlaps the
    /// subject `filters` and declares that path. Empty `filters` stand for all subjects.
    pub fn declared_at(
        &self,
        filters: &[SubjectPattern],
        path: &[PathStep],
        depth: usize,
    ) -> Vec<Declared> {
        let steps: Vec<_> = path.iter().cloned().map(EditStep::from).collect();
        let rules = self.rules.iter().zip(self.outlines()).filter(|(rule, _)| {
            !rule.skips_all()
                && (filters.is_empty()
                    || filters.iter().any(|filter| filter.overlaps(&rule.subject)))
        });
        rules
            .filter_map(|(rule, outline)| {
                after_steps(rule, &steps, outline.result?.declared_at(path, depth)?)
            })
            .collect()
    }
}

/// Returns the type that the value at `path` has after the rule, given its `declared` type in the
/// schema. Returns `None` if the rule drops the value, or replaces it by a value of unknown type.
fn after_steps(rule: &RuleSettings, path: &[EditStep], declared: Declared) -> Option<Declared> {
    let target = EditTarget::Body(path.to_vec());
    let is_assigned = rule.set.iter().any(|assignment| {
        let names = assignment.names.iter().cloned().map(EditStep::Field);
        EditTarget::Body(names.collect()).covers(&target)
    });
    let hidden = rule
        .redactions
        .iter()
        .find(|redaction| redaction.target.in_any_case().covers(&target));
    if is_assigned
        || rule
            .only
            .as_ref()
            .is_some_and(|only| !only.can_keep(&target))
    {
        return None;
    }
    match (hidden.map(|redaction| redaction.method), declared) {
        (Some(RedactionMethod::Remove), _) => None,
        (Some(RedactionMethod::Hash | RedactionMethod::Mask), _) => {
            Some(Declared::Value(DataType::Text))
        }
        (None, Declared::Object(fields)) => {
            let fields = fields.into_iter().filter_map(|(name, field)| {
                let path = [path, &[EditStep::Field(name.clone())]].concat();
                Some((name, after_steps(rule, &path, field)?))
            });
            Some(Declared::Object(fields.collect()))
        }
        // A mask on the items of an array makes them text.
        (None, Declared::Value(DataType::Array(_)))
            if rule
                .redactions
                .iter()
                .any(|redaction| target.covers(&redaction.target)) =>
        {
            Some(Declared::Value(DataType::Array(Box::new(DataType::Text))))
        }
        (None, value @ Declared::Value(_)) => Some(value),
    }
}
