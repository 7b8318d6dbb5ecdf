//! Finds where a path of `hash`, `mask` or `remove` must not match in another letter case, because
//! the rule itself tells the spellings apart.

use std::collections::BTreeMap;

use super::edit::{CaseExceptions, EditStep, folded, has_same_letters};
use super::settings::{FieldAssignment, Redaction, RedactionMethod, RuleSettings};
use super::target::EditTarget;

impl RuleSettings {
    /// The exceptions of each redaction, in their order.
    pub(super) fn case_exceptions(&self) -> Vec<CaseExceptions> {
        // Comparing all pairs is slow for a generated list, and needless for most rules.
        let rivals = if self.has_two_spellings() {
            self.redactions.as_slice()
        } else {
            &[]
        };
        let redactions = self.redactions.iter().enumerate();
        redactions
            .map(|(index, redaction)| self.exceptions_of(index, redaction, rivals))
            .collect()
    }

    /// Whether the paths of the redactions have one name in two letter cases.
    fn has_two_spellings(&self) -> bool {
        let mut spellings = BTreeMap::<String, &str>::new();
        let redactions = self.redactions.iter();
        redactions
            .flat_map(|redaction| redaction.target.plain_names())
            .any(|name| *spellings.entry(folded(name).collect()).or_insert(name) != name)
    }

    /// `rivals` are all redactions, or none if they spell each name alike.
    fn exceptions_of(
        &self,
        index: usize,
        redaction: &Redaction,
        rivals: &[Redaction],
    ) -> CaseExceptions {
        let target = &redaction.target;
        let mut exceptions = CaseExceptions::default();
        // No value may be hashed twice. So the first of two spellings gets all keys but the second.
        for (position, other) in rivals.iter().enumerate() {
            if position < index {
                let names = respelt_names(&other.target, target);
                exceptions.exact_names.extend(names);
            } else if position > index {
                let names = respelt_names(target, &other.target);
                exceptions.reserved_keys.extend(names);
            }
        }
        if redaction.method != RedactionMethod::Remove {
            return exceptions;
        }
        // A rename has not copied another spelling, and the result of `set` is meant to stay.
        if self.completes_rename(redaction) {
            let names = target.plain_names().map(str::to_owned);
            exceptions.exact_names.extend(names);
        }
        for assignment in &self.set {
            let names = respelt_names(target, &assigned_field(assignment));
            exceptions.reserved_keys.extend(names);
        }
        exceptions
    }
}

fn assigned_field(assignment: &FieldAssignment) -> EditTarget {
    let names = assignment.names.iter().cloned();
    EditTarget::Body(names.map(EditStep::Field).collect())
}

/// The names of `other` that `target` has in another letter case, if the two could meet that way.
fn respelt_names(target: &EditTarget, other: &EditTarget) -> Vec<String> {
    if !target.in_any_case().overlaps(other) {
        return Vec::new();
    }
    let is_respelt = |name: &&str| {
        let mut own_names = target.plain_names();
        own_names.any(|own| own != *name && has_same_letters(own, name))
    };
    let names = other.plain_names().filter(is_respelt);
    names.map(str::to_owned).collect()
}
