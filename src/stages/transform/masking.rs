//! Finds the rule that gives a value the same text in every message.

use std::collections::BTreeSet;

use jetsink_base::subject::SubjectPattern;

use super::settings::{FieldAssignment, RedactionMethod, RuleSettings, TransformSettings};
use super::target::EditTarget;

impl TransformSettings {
    /// The index and the subject of each rule that masks the value at `path` on some of the `subjects`.
    pub fn rules_masking(
        &self,
        path: &str,
        subjects: &BTreeSet<SubjectPattern>,
    ) -> Vec<(usize, &SubjectPattern)> {
        let Ok(value) = EditTarget::parse(path) else {
            return Vec::new();
        };
        let mut masking = Vec::new();
        let mut taken: Vec<&SubjectPattern> = Vec::new();
        for (index, rule) in self.rules.iter().enumerate() {
            let own = BTreeSet::from([rule.subject.clone()]);
            let is_reached = SubjectPattern::intersections(subjects, &own)
                .iter()
                .any(|subject| !taken.iter().any(|earlier| earlier.covers(subject)));
            if is_reached && masks(rule, &value) {
                masking.push((index, &rule.subject));
            }
            if rule.when.is_none() {
                taken.push(&rule.subject);
            }
        }
        masking
    }
}

fn masks(rule: &RuleSettings, value: &EditTarget) -> bool {
    let has_mask = rule.redactions.iter().any(|redaction| {
        redaction.method == RedactionMethod::Mask && redaction.target.covers(value)
    });
    has_mask || rule.set.iter().any(|field| masks_by_text(field, value))
}

/// `set."payload.email?" = '"[removed]"'` is a mask with another text.
fn masks_by_text(field: &FieldAssignment, value: &EditTarget) -> bool {
    field.is_optional
        && field.value.paths().next().is_none()
        && EditTarget::of_fields(&field.names).covers(value)
}
