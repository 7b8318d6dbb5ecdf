//! The one definition of a *hidden* value (docs/guides/transform.md#masking). Dead letters, subjects
//! without a rule, exports and restores all use it.

use jetsink_base::subject::SubjectPattern;

use super::hiding::{HiddenValue, path_of_field, reads_own_field};
use super::settings::{
    FieldAssignment, Redaction, RedactionMethod, RuleSettings, TransformSettings,
};
use super::target::EditTarget;

/// A path whose values a rule hides.
#[derive(Clone, Debug)]
pub(super) struct HiddenPath {
    /// As the configuration has it.
    pub(super) path: String,
    pub(super) target: EditTarget,
    pub(super) method: HidingMethod,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HidingMethod {
    Remove,
    /// `hash`, `mask`, or a constant of `set`.
    Replace,
    /// `set` computes the field from its own value.
    Obscure,
}

impl RuleSettings {
    /// All that the rule hides, apart from the fields that `only` leaves out.
    pub(super) fn hidden_paths(&self) -> impl Iterator<Item = HiddenPath> {
        let redacted = self.hiding_redactions().map(|redaction| HiddenPath {
            path: redaction.path.clone(),
            target: redaction.target.clone(),
            method: match redaction.method {
                RedactionMethod::Remove => HidingMethod::Remove,
                RedactionMethod::Hash | RedactionMethod::Mask => HidingMethod::Replace,
            },
        });
        let replaced = self.set.iter().filter_map(|field| {
            Some(HiddenPath {
                method: hiding_method(field)?,
                path: path_of_field(field),
                target: EditTarget::of_fields(&field.names),
            })
        });
        redacted.chain(replaced)
    }

    pub(super) fn hidden_values(&self) -> impl Iterator<Item = HiddenValue> {
        let paths = self.hidden_paths().map(|hidden| match hidden.method {
            HidingMethod::Obscure => HiddenValue::Original(hidden.path),
            HidingMethod::Remove | HidingMethod::Replace => HiddenValue::Path(hidden.path),
        });
        paths.chain(self.only.is_some().then_some(HiddenValue::UnlistedFields))
    }

    /// The redactions, without a `remove` that only completes a rename.
    pub(super) fn hiding_redactions(&self) -> impl Iterator<Item = &Redaction> {
        let redactions = self.redactions.iter();
        redactions.filter(|redaction| !self.completes_rename(redaction))
    }

    /// Whether the redaction removes a field that `set` has copied to another name.
    pub(super) fn completes_rename(&self, redaction: &Redaction) -> bool {
        let renames = self
            .set
            .iter()
            .filter(|assignment| self.renames(assignment));
        let mut renamed = renames
            .filter_map(|assignment| assignment.value.as_path())
            .filter_map(|path| EditTarget::parse(&path.to_string()).ok());
        redaction.method == RedactionMethod::Remove
            && renamed.any(|source| source == redaction.target)
    }
}

impl TransformSettings {
    /// The subject and the condition of each rule, and whether it hides something.
    pub(crate) fn rule_scopes(&self) -> impl Iterator<Item = RuleScope<'_>> {
        self.rules.iter().map(|rule| RuleScope {
            subject: &rule.subject,
            has_condition: rule.when.is_some(),
            hides: rule.hidden_values().next().is_some(),
        })
    }
}

pub(crate) struct RuleScope<'a> {
    pub(crate) subject: &'a SubjectPattern,
    pub(crate) has_condition: bool,
    pub(crate) hides: bool,
}

fn hiding_method(field: &FieldAssignment) -> Option<HidingMethod> {
    if !reads_own_field(field) {
        None
    } else if field.value.reads_body() {
        field.value.obscures().then_some(HidingMethod::Obscure)
    } else {
        Some(HidingMethod::Replace)
    }
}
