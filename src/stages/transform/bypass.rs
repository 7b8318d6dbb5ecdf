//! Finds in the configuration how a hidden value would get past its mask: a step copies it, or a
//! rule in front applies instead. `rule/bypass.rs` finds the cases that only a message shows.

use jetsink_base::subject::SubjectPattern;
use jetsink_message::expression::{Expression, Flow, FlowForm, FlowStep};

use super::edit::EditStep;
use super::hidden::{HiddenPath, HidingMethod};
use super::hiding::HiddenValue;
use super::settings::{RuleSettings, TransformSettings};
use super::target::EditTarget;

/// A step that copies a hidden value to a place that its rule does not hide.
#[derive(Debug, PartialEq, Eq)]
pub struct CopiedValue<'a> {
    pub subject: &'a SubjectPattern,
    /// Such as `transform.rules[0].set.contact`.
    pub step: String,
    pub path: String,
}

/// What a later rule hides, and the rule in front of it does not. Each rule is given by its index
/// and its subject.
#[derive(Debug)]
pub struct SkippedMasks<'a> {
    pub first: (usize, &'a SubjectPattern),
    pub later: (usize, &'a SubjectPattern),
    pub values: Vec<HiddenValue>,
}

/// A hidden path that the step `payload` would take to a plain place, if the message has it before
/// that step.
#[derive(Debug)]
pub(super) struct MovedPath {
    pub(super) path: String,
    pub(super) steps: Vec<EditStep>,
    /// The part of it that `payload` reads.
    pub(super) source: Vec<EditStep>,
    pub(super) form: FlowForm,
}

impl TransformSettings {
    /// The copies in all rules.
    pub fn copied_values(&self) -> Vec<CopiedValue<'_>> {
        let rules = self.rules.iter().enumerate();
        let storing = rules.filter(|(_, rule)| !rule.skips_all());
        let copies = storing.flat_map(|(index, rule)| {
            let copies = rule.copies().into_iter();
            copies.map(move |(step, path)| CopiedValue {
                subject: &rule.subject,
                step: format!("transform.rules[{index}].{step}"),
                path,
            })
        });
        copies.collect()
    }

    /// The rules that store values which a later rule for overlapping subjects hides. It is easy to
    /// forget that only the first matching rule applies. A rule without steps is a written exemption.
    pub fn skipped_masks(&self) -> Vec<SkippedMasks<'_>> {
        let rules = self.rules.iter().enumerate();
        let mut skipped = Vec::new();
        for (index, rule) in rules.clone() {
            if rule.skips_all() || !rule.has_steps() {
                continue;
            }
            for (later_index, later) in rules.clone().skip(index + 1) {
                let values = rule.exposed_values(later);
                if later.subject.overlaps(&rule.subject) && !values.is_empty() {
                    skipped.push(SkippedMasks {
                        first: (index, &rule.subject),
                        later: (later_index, &later.subject),
                        values,
                    });
                }
            }
        }
        skipped
    }
}

impl RuleSettings {
    /// The hidden paths for which a message must be examined.
    pub(super) fn moved_paths(&self) -> Vec<MovedPath> {
        let flows = Vec::from_iter(self.payload.iter().flat_map(Expression::flows));
        let top = EditTarget::Body(Vec::new());
        let mut moved = Vec::new();
        for hidden in self.hidden_paths() {
            let EditTarget::Body(steps) = &hidden.target else {
                continue;
            };
            let carriers = flows.iter().filter_map(|flow| {
                let source = source_in_body(flow)?;
                let rest = hidden.target.rest_below(&source)?;
                let is_masked = self.hides_target(&destination(&top, flow, rest));
                let path = MovedPath {
                    path: hidden.path.clone(),
                    steps: steps.clone(),
                    source: [&source, rest].concat(),
                    form: flow.form,
                };
                Some((path, is_masked))
            });
            let (masked, plain): (Vec<_>, Vec<_>) = carriers.partition(|(_, is_masked)| *is_masked);
            // If the value itself reaches its mask, nothing is suspect about what is derived from it.
            let is_suspect = |path: &MovedPath| {
                path.form != FlowForm::Derived
                    || !masked.iter().any(|(other, _)| other.source == path.source)
            };
            moved.extend(plain.into_iter().map(|(path, _)| path).filter(is_suspect));
        }
        moved
    }

    /// The key of each step that copies a hidden value, with the hidden path.
    fn copies(&self) -> Vec<(String, String)> {
        let mut copies = Vec::new();
        for hidden in self.hidden_paths() {
            let fields = self.set.iter().map(|field| {
                let target = EditTarget::of_fields(&field.names);
                (format!("set.{}", field.key), &field.value, target)
            });
            let headers = self.set_headers.iter().map(|header| {
                let target = EditTarget::Header(header.name.to_ascii_lowercase());
                (
                    format!("set_headers.{}", header.name),
                    &header.value,
                    target,
                )
            });
            for (step, value, target) in fields.chain(headers) {
                if self.shows(&hidden, value, &target) {
                    copies.push((step, hidden.path.clone()));
                }
            }
            if self.payload_shows(&hidden) {
                copies.push(("payload".to_owned(), hidden.path));
            }
        }
        copies
    }

    /// Whether `payload` puts a value both at the hidden path and at a plain place, or shows a
    /// hidden header.
    fn payload_shows(&self, hidden: &HiddenPath) -> bool {
        let Some(payload) = &self.payload else {
            return false;
        };
        let top = EditTarget::Body(Vec::new());
        if matches!(hidden.target, EditTarget::Header(_)) {
            return self.shows(hidden, payload, &top);
        }
        // Values that are the whole result exclude each other, as the branches of `?:` do.
        let flows = payload.flows().into_iter();
        let fields = flows.filter(|flow| !flow.place.is_empty());
        let mut origins = fields.filter_map(|flow| {
            let rest = hidden.target.rest_below(&edit_steps(&flow.place))?;
            let is_traceable = flow.form == FlowForm::Unchanged
                || (flow.form == FlowForm::Respelt && rest.is_empty());
            let source = source_in_body(&flow).filter(|_| is_traceable)?;
            Some(HiddenPath {
                target: EditTarget::Body([&source, rest].concat()),
                ..hidden.clone()
            })
        });
        origins.any(|origin| self.shows(&origin, payload, &top))
    }

    /// Whether `value` copies the hidden value, and it is not hidden again below `target`.
    fn shows(&self, hidden: &HiddenPath, value: &Expression, target: &EditTarget) -> bool {
        let flows = value.flows().into_iter();
        let mut copies = flows.filter(|flow| flow.form != FlowForm::Derived);
        copies.any(|flow| {
            let Some((rest, is_parent)) = part_of(&hidden.target, &flow) else {
                return false;
            };
            let is_moved_out = hidden.method == HidingMethod::Remove && !is_parent;
            !is_moved_out && !self.hides_target(&destination(target, &flow, rest))
        })
    }

    /// Whether the rule hides or removes all values there.
    fn hides_target(&self, target: &EditTarget) -> bool {
        let mut redactions = self.redactions.iter();
        redactions.any(|redaction| redaction.target.covers(target))
            || (self.hidden_paths()).any(|hidden| hidden.target.covers(target))
    }

    /// What `wider` hides, and this rule stores.
    fn exposed_values(&self, wider: &Self) -> Vec<HiddenValue> {
        // After another `payload`, the same value has another path.
        let has_same_body = self.payload == wider.payload;
        let is_exposed = |hidden: &HiddenPath| {
            (has_same_body || matches!(hidden.target, EditTarget::Header(_)))
                && (self.only.as_ref()).is_none_or(|only| only.can_keep(&hidden.target))
                && !self.hides_target(&hidden.target)
        };
        let exposed = wider.hidden_paths().filter(is_exposed);
        let lacks_only = has_same_body && wider.only.is_some() && self.only.is_none();
        exposed
            .map(|hidden| HiddenValue::Path(hidden.path))
            .chain(lacks_only.then_some(HiddenValue::UnlistedFields))
            .collect()
    }
}

/// If the flow certainly carries a value at `hidden`: the steps from the flow's value to it, and
/// whether the flow carries more than that value.
fn part_of<'a>(hidden: &'a EditTarget, flow: &Flow<'_>) -> Option<(&'a [EditStep], bool)> {
    let steps = match hidden {
        EditTarget::Body(steps) => steps,
        EditTarget::Header(name) => {
            let is_parent = flow.source.reads_all_headers();
            return flow.source.reads_header(name).then_some((&[], is_parent));
        }
    };
    let source = source_in_body(flow)?;
    let rest = hidden.rest_below(&source)?;
    // Any field could have a `..name` within it, which is no evidence that it does.
    let is_certain = rest.is_empty() || source.len() < steps.len();
    is_certain.then_some((rest, !rest.is_empty()))
}

fn source_in_body(flow: &Flow<'_>) -> Option<Vec<EditStep>> {
    let steps = flow.source.payload_steps().unwrap_or_default().iter();
    let steps = steps.cloned().map(EditStep::from);
    (flow.source.reads_body()).then(|| steps.chain(edit_steps(&flow.within)).collect())
}

/// Where the value at `rest` below the flow's value ends up, if the result is written to `target`.
fn destination(target: &EditTarget, flow: &Flow<'_>, rest: &[EditStep]) -> EditTarget {
    let EditTarget::Body(steps) = target else {
        return target.clone();
    };
    let rest = rest.iter().filter(|_| flow.form == FlowForm::Unchanged);
    let steps = steps.iter().cloned().chain(edit_steps(&flow.place));
    EditTarget::Body(steps.chain(rest.cloned()).collect())
}

fn edit_steps(steps: &[FlowStep]) -> Vec<EditStep> {
    let steps = steps.iter().map(|step| match step {
        FlowStep::Field(name) => EditStep::Field(name.clone()),
        FlowStep::AnyItem => EditStep::EveryItem,
    });
    steps.collect()
}
